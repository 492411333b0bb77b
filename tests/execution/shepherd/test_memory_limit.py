"""`memory_max` limits the memory that all processes of an attempt really use together."""

from __future__ import annotations

import math
import sys
from typing import Any

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.execution.constants import MEMORY_COUNT_S, MEMORY_COUNT_SHARE
from peercron.execution.shepherd import memory_limit
from peercron.execution.shepherd.memory_limit import MemoryLimit
from tests.execution.conftest import Harness

USE = "import mmap, os, time; kept = [bytearray(n << 20) for n in ({own},)]; {more}"


def python(own: int, more: str = "time.sleep(0.5)") -> tuple[str, ...]:
    """Return a command that allocates `own` MiB and then runs the Python code in `more`."""
    return sys.executable, "-I", "-S", "-c", USE.format(own=own, more=more)


def limited(argv: tuple[str, ...], mebibytes: int) -> CommandTask:
    return CommandTask(argv, memory_max_bytes=mebibytes << 20)


@pytest.mark.processes
async def test_an_attempt_over_its_limit_is_ended_and_the_reason_says_so(node: Harness) -> None:
    result = await node.run(limited(python(150), 100))
    assert (result.outcome, result.exit_code) == (AttemptState.FAILED, None)
    assert result.reason == "needed more than 100 MiB of memory (memory_max)"


@pytest.mark.processes
async def test_all_processes_count_together(node: Harness) -> None:
    child = f"{sys.executable} -I -S -c 'import time; kept = bytearray(40 << 20); time.sleep(9)'"
    result = await node.run(CommandTask(shell=f"{child} & {child} & {child} & wait", memory_max_bytes=100 << 20))
    assert (result.outcome, "memory_max" in result.reason) == (AttemptState.FAILED, True)


@pytest.mark.processes
async def test_reserved_memory_does_not_count_and_shared_memory_counts_once(node: Harness) -> None:
    """Node.js and Java reserve far more address space than they use. Their jobs must not fail because of that."""
    reserve = "space = mmap.mmap(-1, 8 << 30, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | 0x4000)"
    forks = "[os.fork() or (time.sleep(0.5), os._exit(0)) for _ in range(3)]; [os.wait() for _ in range(3)]"
    result = await node.run(limited(python(60, f"{reserve}; {forks}"), 150))
    assert (result.outcome, result.reason) == (AttemptState.SUCCEEDED, "")


# Tests without processes.


class FakeGroup:
    """Takes the place of a cgroup, and records what is done with it."""

    def __init__(self, *given: object) -> None:
        self.log: list[object] = [given]

    def was_exceeded(self) -> bool:
        self.log.append("asked")
        return True

    def lift(self) -> None:
        self.log.append("lifted")

    def remove(self) -> None:
        self.log.append("removed")


def test_the_kernel_limits_the_memory_if_the_node_may_create_groups(monkeypatch: pytest.MonkeyPatch) -> None:
    groups: list[FakeGroup] = []
    monkeypatch.setattr(memory_limit, "MemoryGroup", lambda *given: groups.append(FakeGroup(*given)) or groups[-1])
    limit = MemoryLimit(7, "/group")
    limit.start(42)
    assert (limit.check_at, limit.end()) == (math.inf, True)
    assert [group.log for group in groups] == [[("/group", 7, 42), "asked", "lifted", "removed"]]


@pytest.mark.parametrize(
    ("limit", "cgroups", "check_at"), [(7, "", -math.inf), (7, "/no/such/folder", -math.inf), (0, "/group", math.inf)]
)
def test_without_a_group_the_shepherd_adds_up_the_memory(limit: int, cgroups: str, check_at: float) -> None:
    made = MemoryLimit(limit, cgroups)
    made.start(42)
    assert (made.check_at, made.end()) == (check_at, False)


def test_adding_up_the_memory_takes_a_small_share_of_the_time(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = [10.0]

    def exceed(_: Any, limit: int) -> bool:
        now_s[0] += 1.0
        return limit == 7

    monkeypatch.setattr(memory_limit, "now", lambda: now_s[0])
    monkeypatch.setattr(memory_limit, "descendants", lambda _: [])
    monkeypatch.setattr(memory_limit.memory_usage, "exceed", exceed)
    limit = MemoryLimit(7, "")
    limit.start(42)
    assert limit.is_exceeded(10.0)
    assert limit.check_at == 11.0 + 1.0 / MEMORY_COUNT_SHARE
    assert not limit.is_exceeded(limit.check_at - 0.1)
    assert limit.is_exceeded(limit.check_at)
    assert limit.check_at == now_s[0] + MEMORY_COUNT_S


@pytest.mark.processes
async def test_a_filter_that_exceeds_the_limit_after_its_command_fails_the_run(node: Harness) -> None:
    code = "import sys, time; sys.stdin.read(); kept = b'x' * (200 << 20); time.sleep(60)"
    argv = ("bash", "-c", 'exec > >("$0" -c "$1"); echo rows', sys.executable, code)
    result = await node.run(CommandTask(argv=argv, memory_max_bytes=64 << 20))
    assert (result.outcome, result.reason) == (AttemptState.FAILED, "needed more than 64 MiB of memory (memory_max)")
