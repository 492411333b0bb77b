"""How the node starts a guardian and exchanges messages with it. Fakes take the place of the guardian."""

from __future__ import annotations

import asyncio
import json
import os
import socket
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

import peercron
from peercron.execution.constants import GUARDIAN_START_S
from peercron.execution.guardian import protocol as guardian_protocol
from peercron.execution.guardian_client import connection as guardian_connection
from peercron.execution.guardian_client.connection import GuardianProcess
from peercron.execution.interfaces import ExecutionConfig
from peercron.system.host.open_files_limit import SOFT_AT_START
from tests.manual_time_loop import call_at_once, run_in_manual_time

READY = b'{"is":"ready","pid":7}\n'


class FakeTransport(asyncio.Transport):
    """Keeps what is written."""

    def __init__(self) -> None:
        super().__init__()
        self.written: list[bytes] = []

    def write(self, data: Any) -> None:
        self.written.append(data)


class Connection:
    """A guardian process that has just been started, and what the node hears of it."""

    def __init__(self) -> None:
        self.messages: list[dict[str, Any]] = []
        self.events: list[str] = []
        self.pid = 7
        process: Any = self
        self.guardian = GuardianProcess(process, self.messages.append, lambda: self.events.append("exit"))
        self.transport = FakeTransport()
        self.guardian.connection_made(self.transport)

    def kill(self) -> None:
        self.events.append("kill")


async def test_the_messages_of_a_turn_are_sent_together(caplog: pytest.LogCaptureFixture) -> None:
    connection = Connection()
    connection.guardian.data_received(READY)
    for do in ("lease", "launch"):
        connection.guardian.send({"do": do})
    assert connection.transport.written == []
    await asyncio.sleep(0)
    assert connection.transport.written == [b'{"do":"lease"}\n{"do":"launch"}\n']
    connection.guardian.send({"do": "ping"})
    await asyncio.sleep(0)
    assert connection.transport.written[1:] == [b'{"do":"ping"}\n']
    connection.guardian.send({"do": "ping"})
    connection.guardian.connection_lost(None)
    await asyncio.sleep(0)
    assert (len(connection.transport.written), caplog.text) == (2, "")


async def test_invalid_messages_are_logged_and_others_are_passed_on(caplog: pytest.LogCaptureFixture) -> None:
    connection = Connection()
    connection.guardian.data_received(READY + b'[]\n{"is":"al')
    assert connection.guardian.ready.done()
    connection.guardian.data_received(b'ive"}\n' + READY)
    assert connection.messages == [{"is": "alive"}]
    assert caplog.text.count("ignored an invalid message of the guardian") == 1


async def test_a_guardian_that_sends_no_line_end_is_killed(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(guardian_protocol, "LINE_BYTES_MAX", 9)
    connection = Connection()
    connection.guardian.data_received(b"x" * 9)
    assert connection.events == []
    connection.guardian.data_received(b"x")
    assert connection.events == ["kill"]
    assert "replacing the guardian" in caplog.text


async def test_the_death_of_a_guardian_is_reported_only_after_its_start_has_succeeded() -> None:
    started, starting, given_up = Connection(), Connection(), Connection()
    started.guardian.data_received(READY)
    given_up.guardian.ready.cancel()
    for connection in (started, starting, given_up):
        connection.guardian.connection_lost(None)
        assert connection.guardian.disconnected.is_set()
    assert (started.events, starting.events, given_up.events) == (["exit"], [], [])
    with pytest.raises(OSError, match="died while it started"):
        await starting.guardian.ready


class SilentProcess:
    """A guardian process that never gets ready."""

    pid = 7

    def __init__(self, channel: socket.socket) -> None:
        self._channel = channel.dup()
        self.was_reaped = False

    def kill(self) -> None:
        self._channel.close()

    def wait(self) -> None:
        self.was_reaped = True


def test_a_guardian_that_does_not_get_ready_in_time_is_killed(monkeypatch: pytest.MonkeyPatch) -> None:
    started: list[SilentProcess] = []

    def spawn(_config: Any, channel: socket.socket, _lock: int, _options: Any) -> SilentProcess:
        started.append(SilentProcess(channel))
        return started[0]

    async def test() -> float:
        lock = os.open("/dev/null", os.O_RDONLY)
        with pytest.raises(TimeoutError):
            await GuardianProcess.start(ExecutionConfig(Path("/data"), "a"), Path("/data"), lock, print, print)
        return asyncio.get_running_loop().time()

    monkeypatch.setattr(guardian_connection, "_spawn", spawn)
    monkeypatch.setattr(asyncio, "to_thread", call_at_once)
    assert run_in_manual_time(test()) == GUARDIAN_START_S
    assert started[0].was_reaped


@pytest.mark.processes
def test_a_guardian_has_a_session_of_its_own_and_nothing_of_the_user_s_python(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    program = """
import json, os, sys
streams = [os.readlink(f"/proc/self/fd/{number}") for number in (0, 1)]
flags = [sys.flags.isolated, sys.flags.no_site, sys.flags.utf8_mode]
os.fstat(int(sys.argv[4]))
os.write(int(sys.argv[3]), json.dumps([os.getsid(0), streams, flags, sys.argv[1:]]).encode())
"""
    monkeypatch.setattr(guardian_connection, "_PROGRAM", program)
    own, guardians = socket.socketpair()
    with own, guardians, (tmp_path / "lock").open("w") as lock:
        process = guardian_connection._spawn(ExecutionConfig(tmp_path, "a"), guardians, lock.fileno(), {})
        assert process.wait() == 0
        session, streams, flags, arguments = json.loads(own.recv(9_999))
        assert (session, streams, flags) == (process.pid, ["/dev/null"] * 2, [1, 1, 1])
        root = Path(peercron.__file__).parents[1]
        numbers = [str(number) for number in (guardians.fileno(), lock.fileno(), SOFT_AT_START)]
        assert arguments == [str(root), str(tmp_path), *numbers, "{}", "guardian-of-a"]


async def test_the_last_messages_of_a_guardian_arrive_although_a_write_to_it_fails() -> None:
    own, guardians = socket.socketpair()
    messages, exits = [], []
    guardians.sendall(b'{"is": "ready"}\n')
    guardian = await GuardianProcess(Mock(), messages.append, lambda: exits.append(len(messages))).connect(own, 60)
    guardian.send({"do": "ping"})
    guardians.sendall(b'{"is": "ended"}\n')
    guardians.close()
    await guardian.disconnected.wait()
    assert (messages, exits) == ([{"is": "ended"}], [1])
