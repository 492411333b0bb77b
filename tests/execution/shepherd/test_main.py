"""A new shepherd prepares its own process, and gets one attempt after another. These tests start no process."""

from __future__ import annotations

import gc
import json
import os
import socket
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from peercron.execution import host_processes
from peercron.execution.death_signal import DeathSignal
from peercron.execution.host_processes import Process
from peercron.execution.lease import SharedLease
from peercron.execution.shepherd import main as shepherd_main
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.shepherd import ShepherdContext
from peercron.system import linux

LOCK, CHILD_EXITS = 77, 78


class ShepherdProcess:
    """A new shepherd with fake attempts. Each attempt is only a name. After the attempt "dirty", the shepherd exits."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.guardian, self.channel = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        #: Calls that would change the process of the test. They are only recorded, as (function name, *arguments).
        self.calls: list[tuple[object, ...]] = []
        self.served: list[tuple[str, ShepherdContext]] = []
        monkeypatch.setattr(shepherd_main, "Shepherd", self._serve)
        monkeypatch.setattr(host_processes, "child_exit_pipe", lambda: CHILD_EXITS)
        monkeypatch.setattr(host_processes, "find_process", lambda pid: Process(pid, 1, 9, alive=True))
        monkeypatch.setattr(gc, "disable", bool)
        for module, name in (
            (linux, "close_all_but"),
            (linux, "become_subreaper"),
            (linux, "set_name"),
            (shepherd_main, "set_soft_limit"),
            (os, "_exit"),
        ):
            monkeypatch.setattr(module, name, lambda *given, name=name: self.calls.append((name, *given)))

    def run(self, first: str, *, open_files: int = 0, death_signal: DeathSignal | None = None) -> list[str]:
        """Run the shepherd. Returns all attempts that it has served."""
        launch: Any = first
        context = GuardianContext("", "", "", LOCK, SharedLease(), None, open_files=open_files)
        shepherd_main.run_shepherd(launch, self.channel, death_signal, context)
        return [launch for launch, _ in self.served]

    def _serve(self, launch: str, _: socket.socket, own: ShepherdContext) -> Any:
        self.served.append((launch, own))
        return _Attempt(launch)


class _Attempt:
    def __init__(self, launch: str) -> None:
        self._launch = launch

    def run(self) -> bool:
        if self._launch == "broken":
            raise RuntimeError("x" * 9_999)
        return self._launch != "dirty"


@pytest.fixture
def process(monkeypatch: pytest.MonkeyPatch) -> Iterator[ShepherdProcess]:
    made = ShepherdProcess(monkeypatch)
    yield made
    made.guardian.close()
    made.channel.close()


def test_a_shepherd_keeps_only_the_files_that_it_needs(process: ShepherdProcess) -> None:
    death_signal = DeathSignal()
    process.run("dirty", open_files=300, death_signal=death_signal)
    pipe = death_signal.read_end, death_signal.write_end
    death_signal.close()
    assert process.calls == [
        ("close_all_but", 0, 1, 2, process.channel.fileno(), LOCK, *pipe),
        ("become_subreaper",),
        ("set_name", "peercron-run"),
        ("set_soft_limit", 300),
        ("_exit", 0),
    ]
    ((_, own),) = process.served
    assert own[1:] == ((os.getpid(), 9), CHILD_EXITS, death_signal)


def test_a_shepherd_may_have_neither_a_death_signal_nor_a_limit_of_open_files(process: ShepherdProcess) -> None:
    process.run("dirty")
    assert process.calls[0] == ("close_all_but", 0, 1, 2, process.channel.fileno(), LOCK)
    assert [name for name, *_ in process.calls[1:]] == ["become_subreaper", "set_name", "_exit"]


def test_a_shepherd_serves_attempts_until_one_ends_badly(process: ShepherdProcess) -> None:
    for message in ({"go": True}, {"launch": "second"}, {"kill_at": 1.0}, {"launch": "dirty"}, {"launch": "late"}):
        process.guardian.send(json.dumps(message).encode())
    assert process.run("first") == ["first", "second", "dirty"]


def test_a_shepherd_waits_for_its_next_attempt(process: ShepherdProcess) -> None:
    process.channel.setblocking(False)  # an earlier attempt leaves the socket in this state
    guardian = threading.Timer(0.02, process.guardian.send, [b'{"launch":"dirty"}'])
    guardian.start()
    assert process.run("first") == ["first", "dirty"]
    guardian.join()


def test_a_shepherd_exits_when_the_guardian_closes_the_socket(process: ShepherdProcess) -> None:
    process.guardian.send(b'{"launch":"second"}')
    process.guardian.close()
    assert process.run("first") == ["first", "second"]
    assert process.calls[-1] == ("_exit", 0)


def test_the_guardian_gets_the_end_of_the_traceback_of_an_internal_error(process: ShepherdProcess) -> None:
    process.run("broken")
    assert json.loads(process.guardian.recv(65_536)) == {"broke": "x" * 4_095 + "\n"}
    assert process.calls[-1] == ("_exit", 0)
