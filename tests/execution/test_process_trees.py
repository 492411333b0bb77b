"""No process outlives a stop, or a command with `background = "kill"`, however it tries to escape."""

from __future__ import annotations

import asyncio
import os
import signal
import sys

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import Background, CommandTask
from peercron.execution.host_processes import Process
from tests.execution.conftest import Harness, is_dead
from tests.polling import until

pytestmark = pytest.mark.processes

PYTHON = sys.executable

#: Ways to leave a process tree. Each writes the pid of the escaped process to `away`; the command then sleeps.
ESCAPES = {
    "a new session": "setsid sh -c 'echo $$ > away; exec sleep 60' & sleep 60",
    "a double fork": "(setsid sh -c 'echo $$ > away; exec sleep 60' &) ; sleep 60",
    "no TERM": "(trap '' TERM HUP INT; setsid sh -c 'echo $$ > away; while :; do sleep 0.05; done' &) ; sleep 60",
    "an empty environment": "(env -i setsid sh -c 'echo $$ > away; exec sleep 60' &) ; sleep 60",
    "a stopped process": "(setsid sh -c 'echo $$ > away; kill -STOP $$; sleep 60' &) ; sleep 60",
    "a subreaper of its own": f"""(setsid {PYTHON} -I -S -c '
import ctypes, os, subprocess
ctypes.CDLL(None).prctl(36, 1)  # a subreaper inside the tree
subprocess.Popen(["sh", "-c", "(setsid sh -c \\"echo \\\\$\\\\$ > away; exec sleep 60\\" &)"]).wait()
os.waitpid(-1, 0)' &) ; sleep 60""",
}


@pytest.mark.parametrize("way", ESCAPES)
async def test_a_stop_reaches_the_whole_tree(node: Harness, way: str) -> None:
    key = node.launch(ESCAPES[way], kill_grace_ms=300)
    away = await node.process("away")
    node.supervisor.stop(*key, "enough")
    assert (await node.result(key)).outcome is AttemptState.CANCELLED
    assert is_dead(away)


@pytest.mark.parametrize("way", ESCAPES)
async def test_processes_that_a_command_leaves_behind_are_ended(node: Harness, way: str) -> None:
    leave = ESCAPES[way].removesuffix("sleep 60") + "while ! test -s away; do sleep 0.02; done; exit 4"
    key = node.launch(CommandTask(shell=leave, cwd=str(node.folder), background=Background.KILL), kill_grace_ms=300)
    await until(lambda: (node.folder / "away").exists() and (node.folder / "away").read_text().endswith("\n"))
    away = int((node.folder / "away").read_text())
    result = await node.result(key)
    assert (result.outcome, result.exit_code) == (AttemptState.FAILED, 4), "the result is that of the command itself"
    with pytest.raises(ProcessLookupError):
        os.kill(away, 0)


async def test_a_stopped_command_is_continued_to_handle_term(node: Harness) -> None:
    key = node.launch("trap 'echo bye; exit 0' TERM; echo $$ > me; kill -STOP $$; while :; do sleep 0.05; done")
    me = await node.process("me")
    await until(lambda: _state(me) == "T")
    node.supervisor.stop(*key, "enough")
    assert (await node.result(key)).output_tail == "bye\n"


async def test_a_process_that_cleans_up_after_term_gets_no_second_term(node: Harness) -> None:
    """After TERM, a command may start another process to clean up. That process must be able to finish."""
    clean = "for n in 1 2 3 4; do echo $n; sleep 0.05; done; echo clean"  # each line wakes the shepherd
    key = node.launch(f"trap 'sh -c \"{clean}\"; exit 0' TERM; echo $$ > me; while :; do sleep 0.05; done")
    await node.process("me")
    node.supervisor.stop(*key, "enough")
    assert (await node.result(key)).output_tail.endswith("clean\n")


async def test_a_process_that_forks_all_the_time_is_killed(node: Harness) -> None:
    """Each process of this chain lives for a few milliseconds, so a list of processes is outdated at once."""
    hop = "import os, time\nwhile True:\n    time.sleep(0.002)\n    if os.fork(): os._exit(0)\n    os.setsid()"
    key = node.launch(f"(trap '' TERM; setsid {PYTHON} -I -S -c '{hop}' &) ; echo $$ > me; sleep 60", kill_grace_ms=200)
    await node.process("me")
    node.supervisor.stop(*key, "enough")
    assert (await node.result(key)).outcome is AttemptState.CANCELLED


async def test_ending_one_attempt_does_not_affect_another(node: Harness) -> None:
    first, second = node.launch("echo $$ > one; sleep 60"), node.launch("echo $$ > two; sleep 60")
    one, two = await node.process("one"), await node.process("two")
    node.supervisor.stop(*first, "enough")
    await node.result(first)
    assert is_dead(one)
    assert not is_dead(two)
    assert list(node.supervisor.running) == [second]


async def test_if_a_shepherd_is_killed_its_processes_are_killed_too(node: Harness) -> None:
    other = node.launch("echo $$ > other; sleep 60")
    key = node.launch(
        "(setsid sh -c 'trap \"\" TERM; echo $$ > away; sleep 60 & wait; wait' &); echo $$ > me; sleep 60"
    )
    me, away = await node.process("me"), await node.process("away")
    os.kill(me.parent, signal.SIGKILL)
    result = await node.result(key)
    reason = "the peercron process that supervised the attempt was killed"
    assert (result.outcome, result.reason) == (AttemptState.LOST, reason)
    assert is_dead(me)
    assert is_dead(away)
    assert not is_dead(await node.process("other"))
    node.supervisor.stop(*other, "enough")
    assert (await node.result(other)).outcome is AttemptState.CANCELLED


async def test_the_kernel_kills_a_command_whose_shepherd_dies(node: Harness) -> None:
    """The kernel kills the whole process group of the command at once, even if the guardian hangs."""
    guardian = node.supervisor.guardian_pid or 0
    key = node.launch("sleep 60 & echo $! > child; echo $$ > me; exec sleep 60")
    me, child = await node.process("me"), await node.process("child")
    await until(lambda: key in node.started)
    os.kill(guardian, signal.SIGSTOP)
    os.kill(me.parent, signal.SIGKILL)
    await until(lambda: is_dead(me) and is_dead(child), timeout_s=2)
    os.kill(guardian, signal.SIGCONT)
    assert (await node.result(key)).outcome is AttemptState.LOST


async def test_a_command_has_an_empty_standard_input(node: Harness) -> None:
    async with asyncio.timeout(10):
        assert (await node.run(CommandTask(argv=("cat",)))).outcome is AttemptState.SUCCEEDED


def _state(process: Process) -> str:
    with open(f"/proc/{process.pid}/stat", encoding="utf-8") as stat:
        return stat.read().rpartition(") ")[2][0]
