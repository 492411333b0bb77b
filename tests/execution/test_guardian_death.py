"""If the guardian dies or hangs, its attempts are reported as lost, and the node starts another guardian."""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import peercron
from peercron.clock import SystemClock
from peercron.core.model.runs import AttemptState
from peercron.execution import leftover_processes
from peercron.execution.constants import LEFTOVER_KILL_S, LINE_BYTES_MAX, RESTART_S_MAX, RESTART_S_MIN, RUNNING_MAX_MAX
from peercron.execution.guardian import guardian as guardians
from peercron.execution.guardian.protocol import Launch, LineBuffer, decode, encode
from peercron.execution.guardian_client import connection as guardian_connection
from peercron.execution.guardian_client import restart as guardian_restart
from peercron.execution.host_processes import _children, find_process
from peercron.execution.interfaces import ExecutionConfig
from peercron.execution.lease import SharedLease
from peercron.execution.shepherd.guardian_context import GuardianContext
from tests.execution.conftest import Harness, is_dead
from tests.polling import until

pytestmark = pytest.mark.processes

TREE = "(trap '' TERM; env -i setsid sh -c 'echo $$ > away; while :; do sleep 0.05; done' &); echo $$ > me; sleep 60"


async def test_attempts_of_a_killed_guardian_are_dead_before_they_are_reported(node: Harness) -> None:
    old = node.supervisor.guardian_pid
    key = node.launch(TREE, kill_grace_ms=200)
    family = [await node.process(name) for name in ("me", "away")]
    assert old is not None
    os.kill(old, signal.SIGKILL)
    # The shepherd must end the attempt. The node would kill the processes, too, but only after this timeout.
    result = await node.result(key, timeout_s=LEFTOVER_KILL_S / 2)
    assert all(map(is_dead, family))
    assert (result.outcome, result.reason) == (AttemptState.LOST, "the guardian of the node died")
    assert (await node.run("echo again")).output_tail == "again\n"
    assert node.supervisor.guardian_pid not in (None, old)


async def test_an_attempt_that_is_launched_without_a_guardian_waits_for_the_next_one(node: Harness) -> None:
    key = node.launch("echo $$ > me; trap '' TERM; sleep 60 & wait; wait", kill_grace_ms=300)
    await node.process("me")
    os.kill(node.supervisor.guardian_pid or 0, signal.SIGKILL)
    await until(lambda: node.supervisor.guardian_pid is None)
    later, stopped = node.launch("echo later"), node.launch("echo x > ran")
    node.supervisor.stop(*stopped, "not needed any more")
    assert set(node.supervisor.running) == {key, later, stopped}
    assert (await node.result(stopped)).outcome is AttemptState.CANCELLED
    assert (await node.result(key)).outcome is AttemptState.LOST
    assert (await node.result(later)).output_tail == "later\n"
    assert not (node.folder / "ran").exists()


async def test_kill_all_also_waits_for_attempts_of_a_dead_guardian(node: Harness) -> None:
    node.launch(TREE, kill_grace_ms=400)
    family = [await node.process(name) for name in ("me", "away")]
    os.kill(node.supervisor.guardian_pid or 0, signal.SIGKILL)
    await node.supervisor.kill_all("the session was lost")
    assert all(map(is_dead, family))
    assert not node.supervisor.running


async def test_nothing_is_left_if_guardian_and_shepherd_are_both_killed(node: Harness) -> None:
    """The node must find the processes by itself: by the attempt's record, and by the mark in their environment."""
    tree = "(trap '' TERM; setsid sh -c 'echo $$ > away; while :; do sleep 0.05; done' &); echo $$ > me; sleep 60"
    key = node.launch(tree)
    family = [await node.process(name) for name in ("me", "away")]
    guardian = node.supervisor.guardian_pid or 0
    os.kill(guardian, signal.SIGSTOP)  # otherwise it could see the shepherd die, and end the processes itself
    os.kill(family[0].parent, signal.SIGKILL)
    os.kill(guardian, signal.SIGKILL)
    assert (await node.result(key)).outcome is AttemptState.LOST
    assert all(map(is_dead, family))
    assert not list((node.data_dir / "attempts").iterdir())


async def test_a_guardian_that_hangs_is_replaced(node: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(guardian_restart, "PING_S", 0.05)
    await node.run("true")
    await until(lambda: node.supervisor._commands.guardian._ping_timer is None)  # an idle guardian gets no pings
    key = node.launch(TREE, kill_grace_ms=100)
    family = [await node.process(name) for name in ("me", "away")]
    hung = find_process(node.supervisor.guardian_pid or 0)
    assert hung is not None
    os.kill(hung.pid, signal.SIGSTOP)
    assert (await node.result(key)).outcome is AttemptState.LOST
    assert all(map(is_dead, [*family, hung]))
    assert (await node.run("echo again")).output_tail == "again\n"


async def test_the_pause_before_a_replacement_doubles_up_to_a_limit(tmp_path: Path) -> None:
    restarter = guardian_restart.GuardianRestarter(
        ExecutionConfig(tmp_path, "n"), on_message=print, on_dead=print, on_ready=print, is_needed=bool
    )
    restarter._started_at = math.inf
    pauses_s = [restarter._next_pause_s() for _ in range(9)]
    assert pauses_s == [min(RESTART_S_MIN * 2**n, RESTART_S_MAX) for n in range(9)]
    restarter._started_at = -math.inf  # the last guardian ran for a long time
    assert restarter._next_pause_s() == RESTART_S_MIN


async def test_the_pause_before_a_replacement_grows_while_guardians_die(node: Harness) -> None:
    for _ in range(4):
        pid = node.supervisor.guardian_pid
        assert pid is not None
        died_at = SystemClock().monotonic()
        os.kill(pid, signal.SIGKILL)
        await until(lambda pid=pid: node.supervisor.guardian_pid not in (None, pid))
    assert SystemClock().monotonic() - died_at > 8 * RESTART_S_MIN


async def test_close_works_while_there_is_no_guardian(node: Harness) -> None:
    key = node.launch(TREE, kill_grace_ms=300)
    await node.process("away")
    os.kill(node.supervisor.guardian_pid or 0, signal.SIGKILL)
    await until(lambda: node.supervisor.guardian_pid is None)
    waiting = node.launch("echo x > ran")
    async with asyncio.timeout(10):
        await node.supervisor.close(0.1)
    assert {node.results[key].outcome, node.results[waiting].outcome} == {AttemptState.LOST}
    assert not (node.folder / "ran").exists()


async def test_an_idle_guardian_gets_no_messages(node: Harness) -> None:
    """Without attempts, the node sends neither leases nor pings."""
    await node.run("true")
    guardian = node.supervisor.guardian_pid or 0
    await until(lambda: not _children(guardian))
    before = _context_switches(guardian)
    for _ in range(50):
        node.lease(10, 11)
        await asyncio.sleep(0.004)  # without pauses, many messages might wake the guardian only once
    assert _context_switches(guardian) < before + 10, "the kernel may wake it now and then"
    assert (await node.run("true")).outcome is AttemptState.SUCCEEDED, "the lease is sent with the launch"


def _context_switches(pid: int) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum(int(line.split()[1]) for line in lines if "ctxt_switches" in line)


class GuardianConnection:
    """Starts a guardian in the same way as a node does, and holds the node's end of the socket."""

    def __init__(self, folder: Path) -> None:
        for name in ("attempts", "output"):
            (folder / name).mkdir()
        self.socket, its = socket.socketpair()
        self.socket.settimeout(10)
        lock = leftover_processes.claim_guardian_lock(folder)
        self.process = guardian_connection._spawn(ExecutionConfig(folder, "test"), its, lock, {})
        its.close()
        os.close(lock)
        self._lines = LineBuffer()
        self._received: list[bytes] = []
        assert self.receive()["is"] == "ready"

    def send(self, line: object) -> None:
        self.socket.sendall(encode(line))

    def receive(self) -> dict[str, Any]:
        while not self._received:
            data = self.socket.recv(65_536)
            assert data, "the guardian has exited"
            self._received += self._lines.feed(data)
        return decode(self._received.pop(0))


@pytest.fixture
def guardian(tmp_path: Path) -> Iterator[GuardianConnection]:
    made = GuardianConnection(tmp_path)
    yield made
    made.socket.close()
    with contextlib.suppress(subprocess.TimeoutExpired):
        made.process.wait(5)
    made.process.kill()
    made.process.wait()


INVALID = [b"\xff\xfe", b"{", b"[]", b"null", b"{}", b'{"do":"dance"}', b'{"do":"launch","launch":{"key":"k"}}',
            b'{"do":"launch","launch":7}', b'{"do":"lease","stop_at":"x","kill_at":1}', b'{"do":"stop"}', b"[" * 90_000,
            b'{"do":"launch","launch":{"key":"../k","argv":["true"],"shell":"","env":[],"cwd":"","user":"",'
            b'"variables":{},"timeout_s":0,"grace_s":0,"keep":false,"held":false,'
            b'"until":[],"worker":false,"work":"","processes":9}}']  # fmt: skip


def test_an_invalid_message_is_logged_and_ignored(guardian: GuardianConnection) -> None:
    for line in INVALID:
        guardian.socket.sendall(line + b"\n")
        assert guardian.receive()["is"] == "log", line[:60]
        guardian.send({"do": "ping"})
        assert guardian.receive() == {"is": "alive"}, line[:60]


def test_a_message_without_a_line_end_counts_as_the_death_of_the_node(guardian: GuardianConnection) -> None:
    with contextlib.suppress(OSError):
        for _ in range(LINE_BYTES_MAX // 65_536 + 2):
            guardian.socket.sendall(b"x" * 65_536)
    assert guardian.process.wait(10) == 0


def test_a_launch_with_invalid_fields_fails_and_the_guardian_goes_on(guardian: GuardianConnection) -> None:
    order = {"key": "k", "argv": [7], "shell": "", "env": [["A"]], "cwd": "", "user": "", "variables": {}}
    flags = {"timeout_s": 0, "grace_s": 0, "keep": False, "held": False, "until": [], "worker": False, "work": ""}
    flags |= {"processes": 9}
    guardian.send({"do": "lease", "stop_at": math.inf, "kill_at": math.inf})
    guardian.send({"do": "launch", "launch": order | flags})
    assert guardian.receive()["outcome"] == "failed"
    guardian.send({"do": "ping"})
    assert guardian.receive() == {"is": "alive"}


def test_the_guardian_enforces_the_maximum_of_attempts_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    own, other = socket.socketpair()
    lease = SharedLease()
    lease.set(stop_at=math.inf, kill_at=math.inf)
    guardian = guardians.Guardian(own, GuardianContext("", "", "", 0, lease, None))
    order = Launch(key="k", until=[])  # type: ignore[typeddict-item]
    assert not guardian._refusal(order)
    attempts: dict[str, Any] = dict.fromkeys(map(str, range(RUNNING_MAX_MAX - 1)))
    guardian._attempts = attempts
    assert not guardian._refusal(order)
    guardian._orphans.attempts = [attempts["0"]]  # an attempt whose shepherd was killed counts, too
    assert str(RUNNING_MAX_MAX) in guardian._refusal(order)
    own.close()
    other.close()


def test_a_guardian_without_attempts_sleeps_until_it_gets_a_message() -> None:
    own, other = socket.socketpair()
    guardian = guardians.Guardian(own, GuardianContext("", "", "", 0, SharedLease(), None))
    assert guardian._wait_s() is None
    guardian._received.append(b"{}")
    assert guardian._wait_s() == 0
    own.close()
    other.close()


async def test_the_guardian_ignores_pythonpath_and_the_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "selectors.py").write_text("raise SystemExit('the wrong module was imported')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    harness = Harness(tmp_path)
    await harness.supervisor.start()
    harness.lease(60, 61)
    assert (await harness.run("echo $PYTHONPATH")).output_tail == "\n"
    await harness.supervisor.close(0)


def test_the_guardian_imports_only_light_modules() -> None:
    """The guardian must start fast, and each shepherd is a fork of it."""
    heavy = {"asyncio", "aiohttp", "msgpack", "pysyncobj", "croniter", "logging", "subprocess", "threading", "ssl"}
    root = str(Path(peercron.__file__).parents[1])
    program = f"import sys; sys.path.append({root!r}); import peercron.execution.guardian.guardian; print(*sys.modules)"
    result = subprocess.run([sys.executable, "-I", "-S", "-c", program], capture_output=True, text=True, check=True)
    assert heavy.isdisjoint(result.stdout.split())
