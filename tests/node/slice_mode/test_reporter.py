"""A node reports the results of its slices, and repeats a report that gets no answer."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from random import Random
from typing import Any

import pytest

from peercron.core.command_result import Done, Verdict
from peercron.core.commands.slice_mode import RecordSlices
from peercron.core.limits import SLICE_ENTRIES_PER_RECORD_MAX
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.errors import NoLeader
from peercron.node.slice_mode import reporter as reporting
from peercron.node.slice_mode.journal import SliceJournal
from peercron.node.slice_mode.reporter import SliceReporter
from tests.polling import until_idle
from tests.sim.simulated_disk import SimDisk

pytestmark = pytest.mark.usefixtures("idle_time")


class Stage:
    """A reporter. The test answers its reports."""

    def __init__(self) -> None:
        self.journal = SliceJournal(SimDisk(Random(1)))
        self.reports: list[tuple[str, list[int]]] = []
        self.answers: list[asyncio.Future[Verdict]] = []
        submit: Any = self.submit
        self.reporter = SliceReporter(lambda: "a", self.journal, submit, lambda: True)

    def submit(self, command: RecordSlices, _: float) -> asyncio.Future[Verdict]:
        self.reports.append((command.job_uid, [entry.slot_ms for entry in command.entries]))
        self.answers.append(asyncio.get_running_loop().create_future())
        return self.answers[-1]

    def add(self, uid: str, *slots: int) -> None:
        for slot_ms in slots:
            self.journal.end(uid, SliceEntry(slot_ms, RunState.SUCCEEDED))
        self.reporter.check()


async def some_turns() -> None:
    await until_idle()


@pytest.fixture
async def stage(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Stage]:
    monkeypatch.setattr(reporting, "REPORT_PAUSE_S", 3_600.0)
    found = Stage()
    yield found
    found.reporter.close()


async def test_a_result_that_is_added_with_the_last_answer_is_reported_too(stage: Stage) -> None:
    """No later event would remind the reporter of the new result."""
    stage.add("1", 1_000)
    await some_turns()
    stage.answers[0].set_result(Done(1))
    asyncio.get_running_loop().call_soon(stage.add, "1", 2_000)
    await some_turns()
    assert stage.reports == [("1", [1_000]), ("1", [2_000])]


async def test_results_that_the_cluster_has_meanwhile_are_not_reported(
    stage: Stage, caplog: pytest.LogCaptureFixture
) -> None:
    for uid in ("1", "2"):
        stage.add(uid, 1_000)
    await some_turns()
    stage.journal.reported("2", 1_000)
    stage.answers[0].set_result(Done(1))
    await some_turns()
    assert stage.reports == [("1", [1_000])]
    assert list(stage.journal.jobs()) == []
    assert caplog.records == []


async def test_only_the_results_of_its_own_job_wait_for_a_running_slot(stage: Stage) -> None:
    stage.journal.begin("1", 1_000)
    stage.add("1", 2_000)
    assert asyncio.all_tasks() == {asyncio.current_task()}, "there is nothing to report yet"
    stage.add("2", 1_000)
    await some_turns()
    assert stage.reports == [("2", [1_000])]


async def test_many_results_need_several_reports(stage: Stage) -> None:
    slots = list(range(SLICE_ENTRIES_PER_RECORD_MAX + 1))
    stage.add("1", *slots)
    for n in range(2):
        await some_turns()
        stage.answers[n].set_result(Done(n))
    await some_turns()
    assert stage.reports == [("1", slots[:-1]), ("1", slots[-1:])]


async def test_a_stopping_node_waits_a_limited_time_for_its_reports(stage: Stage) -> None:
    await stage.reporter.settle(3_600)
    stage.add("1", 1_000)
    async with asyncio.timeout(10):
        await stage.reporter.settle(0.01)
    settling = asyncio.ensure_future(stage.reporter.settle(3_600))
    await some_turns()
    assert not settling.done()
    stage.answers[0].set_result(Done(1))
    async with asyncio.timeout(10):
        await settling


async def test_a_report_without_an_answer_is_repeated_after_a_pause(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    stage.add("1", 1_000)
    await some_turns()
    stage.answers[0].set_exception(NoLeader())
    await some_turns()
    assert len(stage.reports) == 1
    stage.reporter.close()
    await some_turns()
    monkeypatch.setattr(reporting, "REPORT_PAUSE_S", 0.0)
    stage.reporter.check()
    await some_turns()
    stage.answers[1].set_exception(NoLeader())
    await some_turns()
    assert stage.reports == [("1", [1_000])] * 3
