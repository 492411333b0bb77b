"""An attempt with more than `processes_max` processes is ended with all of them. Other attempts are not affected."""

from __future__ import annotations

import math
import socket
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core.model.runs import AttemptState
from peercron.execution import host_processes
from peercron.execution.constants import PROCESS_COUNT_S, TASK_COUNT_S
from peercron.execution.guardian.attempt import CANCELLED, Attempt, ForcedEnd
from peercron.execution.guardian.process_limit import ProcessLimit
from peercron.execution.guardian.protocol import Launch
from peercron.execution.host_processes import Process, process_table
from tests.execution.conftest import Harness
from tests.execution.test_job_classes import JobClassHarness

#: A bounded fork bomb: `b N` starts at most 2^N processes that sleep for a minute, so a broken limit does no harm.
BOMB = "b() { [ $1 -gt 0 ] || exec sleep 60; b $(($1-1)) & b $(($1-1)) & wait; }"
LIMIT = 20


def left_processes(node: Harness) -> list[Process]:
    """Return the living processes that the test has started: those whose working directory is the test's folder."""
    return [process for process in process_table().values() if process.alive and _works_in(process, node.folder)]


def _works_in(process: Process, folder: Path) -> bool:
    try:
        return Path(f"/proc/{process.pid}/cwd").readlink() == folder
    except OSError:
        return False


@pytest.mark.processes
async def test_an_attempt_over_its_limit_is_ended_and_the_reason_has_the_count(node: Harness) -> None:
    result = await node.run(f"{BOMB}; b 7", processes_max=LIMIT)
    assert result.outcome is AttemptState.FAILED
    assert f"at most {LIMIT} are allowed (processes_max)" in result.reason
    assert int(result.reason.split()[0]) > LIMIT
    assert left_processes(node) == []


@pytest.mark.processes
async def test_a_command_that_leaves_too_many_processes_behind_fails(node: Harness) -> None:
    """The command itself succeeds, but leaves processes behind that ignore TERM."""
    result = await node.run(f"trap '' TERM; {BOMB}; (b 7) & exit 0", processes_max=LIMIT)
    assert result.outcome is AttemptState.FAILED
    assert "processes_max" in result.reason
    assert left_processes(node) == []


@pytest.mark.processes
async def test_an_attempt_below_its_limit_is_not_ended(node: Harness) -> None:
    few = node.launch(f"n=0; while [ $n -lt {LIMIT - 4} ]; do sleep 0.6 & n=$((n+1)); done; wait", processes_max=LIMIT)
    many = node.launch(f"{BOMB}; b 7", processes_max=LIMIT)
    assert (await node.result(many)).outcome is AttemptState.FAILED
    assert (await node.result(few)).outcome is AttemptState.SUCCEEDED


@pytest.mark.processes
async def test_a_job_class_has_the_same_limit(tmp_path: Path) -> None:
    harness = JobClassHarness(tmp_path)
    await harness.supervisor.start()
    harness.supervisor.set_lease(math.inf, math.inf)
    result = await harness.run_class("Multiplies", processes_max=LIMIT)
    await harness.supervisor.close(grace_s=0)
    assert result.outcome is AttemptState.FAILED
    assert "processes_max" in result.reason


class FakeHost:
    """A host whose attempts have as many processes as the test sets."""

    def __init__(self, *limits: int) -> None:
        self.attempts = [_attempt(n + 1, limit) for n, limit in enumerate(limits)]
        self.counts = [1] * len(limits)
        self.other_tasks = 1_000
        self.reports_tasks = True
        self.counts_made = 0
        self.limit = ProcessLimit(self.tasks, self.table)

    def tasks(self) -> int | None:
        return self.other_tasks + sum(self.counts) if self.reports_tasks else None

    def table(self) -> dict[int, Process]:
        self.counts_made += 1
        pids = (Process(100 * n + k, n, k, alive=True) for n, count in enumerate(self.counts, 1) for k in range(count))
        return {process.pid: process for process in pids}

    def exceeded(self, now: float) -> dict[str, int]:
        return {attempt.key: count for attempt, count in self.limit.exceeded(self.attempts, now)}


def _attempt(shepherd: int, limit: int) -> Attempt:
    fields: dict[str, Any] = {"key": str(shepherd), "timeout_s": 0, "grace_s": 5, "held": False, "processes": limit}
    channel = socket.socket()
    channel.close()
    return Attempt(Launch(**fields), shepherd, channel, now=0.0)  # type: ignore[typeddict-item]


def test_only_attempts_over_their_own_limit_are_returned() -> None:
    host = FakeHost(10, 50)
    host.counts = [10, 51]
    assert host.exceeded(0.0) == {"2": 51}


def test_an_attempt_that_is_being_ended_is_not_counted() -> None:
    host = FakeHost(10)
    host.counts = [99]
    host.attempts[0].forced_end = ForcedEnd(0.0, CANCELLED, "enough")
    assert host.exceeded(0.0) == {}
    assert host.counts_made == 0
    assert host.limit.check_at == TASK_COUNT_S, "the guardian sleeps until then"


def test_processes_are_counted_rarely_on_a_quiet_host_and_at_once_when_tasks_grow() -> None:
    host = FakeHost(50)
    now = 0.0
    while now < PROCESS_COUNT_S - TASK_COUNT_S:
        assert host.exceeded(now) == {}
        now += TASK_COUNT_S
    assert host.counts_made == 1
    host.counts = [51]
    assert host.exceeded(now) == {"1": 51}


def test_the_host_may_have_a_few_more_tasks_before_processes_are_counted_again() -> None:
    """The attempt may start 49 more processes.

    Its processes are counted again when the host has 25 new tasks, because 25 is more than half of 49.
    """
    host = FakeHost(50)
    for n, count in enumerate((1, 25, 26)):
        host.counts = [count]
        assert host.exceeded(n * 2 * TASK_COUNT_S) == {}
        assert host.counts_made == (1, 1, 2)[n]


def test_growth_hidden_by_other_exits_is_found_by_the_next_full_count() -> None:
    host = FakeHost(50)
    assert host.exceeded(0.0) == {}
    host.counts, host.other_tasks = [51], 900
    assert host.exceeded(PROCESS_COUNT_S / 2) == {}
    assert host.exceeded(PROCESS_COUNT_S) == {"1": 51}


def test_nothing_is_counted_if_the_host_has_fewer_tasks_than_the_limit() -> None:
    host = FakeHost(5_000)
    host.counts = [500]
    assert host.exceeded(0.0) == {}
    assert host.counts_made == 0


def test_processes_are_counted_regularly_if_the_kernel_reports_no_tasks() -> None:
    host = FakeHost(50)
    host.reports_tasks, host.counts = False, [51]
    assert host.exceeded(0.0) == {"1": 51}
    host.attempts = [_attempt(1, 50)]
    assert host.exceeded(PROCESS_COUNT_S / 2) == {}
    assert host.exceeded(PROCESS_COUNT_S) == {"1": 51}


@given(st.lists(st.integers(0, 40), min_size=1, max_size=40))
def test_an_exceeded_limit_is_found_at_once_while_other_tasks_do_not_change(grown: list[int]) -> None:
    """Between two checks, the attempt gets up to 40 more processes."""
    host, limit = FakeHost(100), 100
    for n, more in enumerate(grown):
        host.counts[0] += more
        found = host.exceeded(n * TASK_COUNT_S * 1.01)
        assert found == ({"1": host.counts[0]} if host.counts[0] > limit else {})
        if found:
            return


@pytest.mark.parametrize("text", ["", "0.0 0.0 0.0", "0.0 0.0 0.0 x/y 1"])
def test_an_unexpected_loadavg_gives_no_task_count(text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "loadavg").write_text(text)
    monkeypatch.setattr(host_processes, "open", lambda _, mode: (tmp_path / "loadavg").open(mode), raising=False)
    assert host_processes.task_count() is None


def test_this_kernel_reports_its_tasks() -> None:
    assert (host_processes.task_count() or 0) > 0
