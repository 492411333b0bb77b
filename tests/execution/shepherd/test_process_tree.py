"""Processes that a job keeps in the background outlive its attempt and the node.

If all processes of peercron are killed at once, the kernel kills each process group of their attempts.
"""

from __future__ import annotations

import os
import signal
from collections import deque
from collections.abc import Iterator
from pathlib import Path

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import Background, CommandTask
from peercron.execution import host_processes
from peercron.execution.host_processes import Process, descendants, find_process, name_of, send_signal
from peercron.execution.shepherd.process_tree import stay_with_background
from peercron.system import linux
from tests.execution.conftest import Harness, is_dead
from tests.execution.selector_in_manual_time import ManualTime
from tests.execution.test_node_death import NodeProcess
from tests.polling import until

pytestmark = pytest.mark.processes

DAEMON = "(setsid sh -c 'echo $$ > away; while :; do echo tick; sleep 0.05; done' &) ; until test -s away; do :; done"
#: The pause is longer than the first searches for groups take. Nothing shows when the shepherd has found one.
WORK = "sh -c 'sleep 0.5; echo $$ >> pids; exec sleep 60'"
ESCAPES = [f"timeout 100 {WORK}; true", f"setsid {WORK} & wait", f"(setsid env -i {WORK} &); sleep 60"]


@pytest.fixture
def left_alive() -> Iterator[list[Process]]:
    """Return an empty list. After the test, all processes that the test has added to the list are killed."""
    found: list[Process] = []
    yield found
    for process in found:
        if not is_dead(process):
            os.killpg(process.pid, signal.SIGKILL)


async def test_a_process_that_exits_with_its_command_is_not_left_behind(node: Harness) -> None:
    result = await node.run("sleep 0.03 & exit 3")
    assert result.reason == "exit code 3"


@pytest.mark.parametrize("background", [Background.WAIT, Background.KEEP])
async def test_a_daemon_outlives_its_attempt_and_the_node(
    tmp_path: Path, left_alive: list[Process], background: Background
) -> None:
    harness = Harness(tmp_path)
    await harness.supervisor.start()
    harness.lease(60, 61)
    task = CommandTask(shell=DAEMON, cwd=str(tmp_path), background=background)
    result = await harness.run(task)
    daemon = await harness.process("away")
    left_alive.append(daemon)
    assert result.outcome is AttemptState.SUCCEEDED
    assert result.reason == ""
    assert (await harness.run("echo next")).output_tail == "next\n"
    await harness.supervisor.close(grace_s=0)
    again = harness.new_supervisor()
    await again.start()  # at its start, a node kills leftover processes, but not those that a job keeps
    await again.close(grace_s=0)
    assert not is_dead(daemon)


async def test_kept_processes_end_with_a_cancelled_attempt(node: Harness) -> None:
    task = CommandTask(shell=f"{DAEMON}; sleep 60", cwd=str(node.folder), background=Background.KEEP)
    key = node.launch(task, kill_grace_ms=200)
    daemon = await node.process("away")
    node.supervisor.stop(*key, "enough")
    assert (await node.result(key)).reason == "enough"
    await until(lambda: is_dead(daemon))


@pytest.mark.parametrize("writes", [False, True])
def test_the_shepherd_drops_the_output_of_kept_processes_until_the_last_one_exits(
    monkeypatch: pytest.MonkeyPatch, *, writes: bool
) -> None:
    """Time is manual, and no process is started."""
    time, calls = ManualTime(monkeypatch, bool), []
    exits, output = os.pipe2(os.O_NONBLOCK), os.pipe2(os.O_NONBLOCK)
    left, exited = {7, 8}, deque[int]()

    def wait_for_child(_pid: int, _options: int) -> tuple[int, int]:
        if not exited and not left:
            raise ChildProcessError
        return (exited.popleft(), 0) if exited else (0, 0)

    def exit_(pid: int) -> None:
        left.remove(pid)
        exited.append(pid)
        os.write(exits[1], b"!")

    monkeypatch.setattr(os, "waitpid", wait_for_child)
    monkeypatch.setattr(host_processes, "child_exit_pipe", lambda: exits[0])
    monkeypatch.setattr(linux, "close_all_but", lambda *kept: calls.append(kept))
    monkeypatch.setattr(linux, "set_name", calls.append)
    for at_s in (1.0, 2.0, 3.0):
        time.at(at_s, lambda: calls.append(os.write(output[1], b"x" * 65_536)) if writes else None)
    time.at(4.0, lambda: exit_(7))
    time.at(5.0, lambda: os.close(output[1]))
    time.at(6.0, lambda: exit_(8))
    pipes = output[:1] if writes else ()
    assert time.run(lambda: stay_with_background(*pipes), 90.0)
    assert time.now_s == 6.0
    assert calls == [(0, 1, 2, *pipes), "peercron-keep", *[65_536] * 3 * writes]
    for descriptor in (*exits, output[0]):
        os.close(descriptor)


@pytest.mark.parametrize("order", [1, -1], ids=["node_first", "shepherds_first"])
async def test_no_process_outlives_a_kill_of_node_guardian_and_shepherds(tmp_path: Path, order: int) -> None:
    node, pids = NodeProcess(tmp_path, 30, 31, *({"shell": shell} for shell in ESCAPES)), tmp_path / "pids"
    everything = []
    try:
        await until(lambda: pids.exists() and pids.read_text().count("\n") == len(ESCAPES))
        everything = descendants(node.process.pid)
        own = [find_process(node.process.pid), *(each for each in everything if name_of(each).startswith("peercron"))]
        for signum in (signal.SIGSTOP, signal.SIGKILL):  # so that none of them can react to the death of another
            for process in own[::order]:
                send_signal(process, signum)
        await until(lambda: all(map(is_dead, everything)), 5)
    finally:
        left = [name_of(each) for each in everything if not is_dead(each)]
        for process in everything:
            send_signal(process, signal.SIGKILL)
        node.end()
        assert left == []
