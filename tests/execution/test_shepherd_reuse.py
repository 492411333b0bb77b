"""If a command exits by itself, its shepherd can run the next attempt, with the same result as a new shepherd."""

from __future__ import annotations

import errno
import os
import signal
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.execution.constants import IDLE_SHEPHERD_S, IDLE_SHEPHERDS_MAX
from peercron.execution.cpu_time_slice import SHORT_NS
from peercron.execution.guardian.shepherds import ShepherdProcess, Shepherds
from peercron.execution.host_processes import find_process
from peercron.execution.lease import SharedLease
from peercron.execution.shepherd.guardian_context import GuardianContext
from tests.execution.conftest import Harness, is_dead, until

pytestmark = pytest.mark.processes

#: Prints what a command inherits.
INHERITED = (
    "ulimit -a; umask; pwd; env | grep -v PEERCRON | sort; ls /proc/self/fd; readlink /proc/self/fd/0;"
    "grep -E '^(Sig(Blk|Ign)|Uid|Gid|Groups|NoNewPrivs|Seccomp)' /proc/self/status; cat /proc/self/oom_score_adj;"
    "grep slice /proc/self/sched;"
    "ps -o tty=,nice= -p $$; test $(ps -o sid= -p $$) = $$ && test $(ps -o pgid= -p $$) = $$ && echo leader"
)


async def test_the_next_command_has_the_same_shepherd(node: Harness) -> None:
    pids = [(await node.run("echo $PPID; exit 3")).output_tail for _ in range(3)]
    assert len(set(pids)) == 1
    assert (await node.run("echo $PPID", payload=b"x")).output_tail == pids[0]


async def test_a_command_inherits_the_same_whether_its_shepherd_forks_or_not(node: Harness) -> None:
    """The shepherd forks for a held attempt, which it prepares before the start, but not for a plain command."""
    spawned = await node.run(INHERITED)
    key = node.launch(INHERITED, held=True)
    await until(lambda: key in node.supervisor.ready)
    node.supervisor.release(*key)
    assert (await node.result(key)).output_tail == spawned.output_tail
    assert spawned.output_tail.endswith("leader\n")


@pytest.mark.parametrize("held", [False, True], ids=["without a fork", "from a fork"])
async def test_a_command_has_time_slices_of_the_usual_length(node: Harness, held: bool) -> None:
    """The shepherd has short time slices, and its commands must not inherit them."""
    key = node.launch("grep slice /proc/self/sched; grep slice /proc/$PPID/sched", held=held)
    await until(lambda: not held or key in node.supervisor.ready)
    node.supervisor.release(*key)
    slices = [int(line.split()[-1]) for line in (await node.result(key)).output_tail.splitlines()]
    if not slices:
        pytest.skip("this kernel does not show time slices")
    assert slices[0] > SHORT_NS
    assert slices[1:] == [SHORT_NS]


async def test_an_idle_shepherd_that_was_killed_is_replaced(node: Harness) -> None:
    idle = find_process(int((await node.run("echo $PPID")).output_tail))
    assert idle is not None
    os.kill(idle.pid, signal.SIGKILL)
    await until(lambda: is_dead(idle))
    assert int((await node.run("echo $PPID")).output_tail) != idle.pid


async def test_a_shepherd_that_had_to_end_its_attempt_exits(node: Harness) -> None:
    key = node.launch("echo $PPID; echo $$ > me; exec sleep 60")
    me = await node.process("me")
    node.supervisor.stop(*key, "enough")
    assert (await node.result(key)).outcome is AttemptState.CANCELLED
    assert int((await node.run("echo $PPID")).output_tail) != me.parent


async def test_a_launch_that_is_too_large_for_an_idle_shepherd_gets_a_new_one(node: Harness) -> None:
    idle = (await node.run("echo $PPID")).output_tail
    task = CommandTask(shell="echo $PPID", env=())
    result = await node.run(task, env={f"V{n}": "x" * 100_000 for n in range(5)})
    assert result.outcome is AttemptState.SUCCEEDED
    assert result.output_tail != idle


# Tests without processes.


@pytest.fixture
def shepherds() -> Iterator[Shepherds]:
    made = Shepherds(GuardianContext("", "", "", -1, SharedLease(), None))
    yield made
    made.end_idle(float("inf"))


def keep(shepherds: Shepherds, pid: int, now: float) -> socket.socket:
    """Add an idle shepherd, and return the shepherd's end of the socket."""
    own, its = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    its.setblocking(False)
    shepherds.keep(ShepherdProcess(pid, own), now)
    return its


def is_closed(its: socket.socket) -> bool:
    try:
        return its.recv(1) == b""
    except BlockingIOError:
        return False


def test_an_idle_shepherd_exits_after_a_while(shepherds: Shepherds) -> None:
    first, second = keep(shepherds, 1, 100.0), keep(shepherds, 2, 101.0)
    assert shepherds.end_idle_at == 100.0 + IDLE_SHEPHERD_S
    shepherds.end_idle(100.0 + IDLE_SHEPHERD_S)
    assert (is_closed(first), is_closed(second)) == (True, False)
    assert (shepherds.idle_count, shepherds.end_idle_at) == (1, 101.0 + IDLE_SHEPHERD_S)
    shepherds.end_idle(float("inf"))
    assert is_closed(second)
    first.close()
    second.close()


def test_the_number_of_idle_shepherds_is_limited(shepherds: Shepherds) -> None:
    sockets = [keep(shepherds, pid, 100.0) for pid in range(1, IDLE_SHEPHERDS_MAX + 2)]
    assert [is_closed(its) for its in sockets] == [False] * IDLE_SHEPHERDS_MAX + [True]
    for its in sockets:
        its.close()


@pytest.mark.parametrize("death_signals", [False, True])
def test_a_fork_that_fails_leaves_no_open_files(monkeypatch: pytest.MonkeyPatch, death_signals: bool) -> None:
    def fork() -> int:
        raise BlockingIOError(errno.EAGAIN, "too many processes")

    monkeypatch.setattr(os, "fork", fork)
    shepherds = Shepherds(GuardianContext("", "", "", -1, SharedLease(), None, death_signals=death_signals))
    launch: Any = {"key": "a-1", "worker": False}
    before = os.listdir("/proc/self/fd")
    with pytest.raises(BlockingIOError, match="too many processes"):
        shepherds.start(launch)
    assert os.listdir("/proc/self/fd") == before


@pytest.mark.parametrize("death_signals", [False, True])
def test_a_shepherd_needs_no_death_signal(monkeypatch: pytest.MonkeyPatch, death_signals: bool) -> None:
    """Some sandboxes do not support death signals; see `DeathSignal`."""
    monkeypatch.setattr(os, "fork", lambda: 7)
    shepherds = Shepherds(GuardianContext("", "", "", -1, SharedLease(), None, death_signals=death_signals))
    launch: Any = {"key": "a-1", "worker": False}
    before = os.listdir("/proc/self/fd")
    shepherd = shepherds.start(launch)
    assert shepherd.pid == 7
    assert not shepherd.channel.getblocking(), "a shepherd that hangs must not block the guardian"
    shepherds.on_exit(7)
    shepherd.channel.close()
    assert os.listdir("/proc/self/fd") == before
