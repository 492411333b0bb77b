"""SlicePlanner assigns slices when the members change, and records the slots of nodes that left or never joined."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands import Command
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import DeleteJob, PauseJob, ResumeJob
from peercron.core.commands.slice_mode import ArrangeSlices, RecordSlices
from peercron.core.limits import ABSENCES_PER_PLAN_MAX, GAP_SLOTS_MAX, SLICE_ENTRIES_PER_RECORD_MAX
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger
from peercron.core.planner.constants import AT_ONCE, REST_MS
from peercron.core.planner.planner import Planner
from peercron.core.planner.slice_mode import SlicePlanner, missing_slots
from peercron.core.reasons import words
from peercron.core.schedule import slice_mode
from peercron.core.schedule.slice_mode import INSTANT_NEVER
from tests.core.builders import NOW, SECOND, done, job, put
from tests.core.schedule.test_slice_mode import SLICED, TEN_S, cluster_with_seats, seats

#: Settings of a job whose slots all belong to x, a node that has never joined.
OF_X = SLICED | {"nodes": ("x",), "trigger": EveryTrigger(TEN_S)}


def test_an_assignment_with_an_unknown_result_is_proposed_again() -> None:
    state = cluster_with_seats("a", "b")
    put(state, **SLICED)
    planner = Planner(state)
    assert planner.plan(NOW) == []
    configure(state, seats("a"))
    arrange = ArrangeSlices(state.roster_revision)
    assert (planner.next_due_ms(), planner.plan(NOW), planner.plan(NOW)) == (NOW, [arrange], [])
    planner.settle(arrange, None)
    assert planner.plan(NOW) == [arrange]
    planner.settle(arrange, done(state, arrange))
    assert planner.plan(NOW) == []


def test_a_report_is_repeated_until_its_result_is_known() -> None:
    state = cluster_with_seats("a")
    put(state, **OF_X)
    planner, now_ms = Planner(state), NOW + TEN_S
    (report,) = planner.plan(now_ms)
    assert isinstance(report, RecordSlices)
    assert planner.plan(now_ms) == []
    planner.settle(report, None)
    assert planner.plan(now_ms) == [report]
    planner.settle(report, Refused(9, Refusal.INTERNAL, "a bug"))
    assert (planner.next_due_ms(), planner.plan(NOW + REST_MS - 1)) == (NOW + REST_MS, [])
    assert len(planner.plan(NOW + REST_MS)) == 1


def test_a_report_names_each_slot_and_why_the_node_missed_it() -> None:
    state = cluster_with_seats("a")
    uid = put(state, **OF_X).uid
    first = NOW // TEN_S * TEN_S + TEN_S
    report, again_ms = missing_slots(state, job(state), first + TEN_S, {})
    assert (report, again_ms) == (
        RecordSlices("x", uid, tuple(report.entries) if report else (), first + TEN_S),
        first + TEN_S,
    )
    assert report is not None
    assert [(entry.slot_ms, entry.outcome, words(entry.reason)) for entry in report.entries] == [
        (first, RunState.MISSED, "there is no node x"),
        (first + TEN_S, RunState.MISSED, "there is no node x"),
    ]
    assert missing_slots(state, job(state), first - 1, {}) == (None, first)
    done(state, report, first + TEN_S)
    assert missing_slots(state, job(state), first + TEN_S, {}) == (None, first + 2 * TEN_S)


def test_the_slots_of_a_removed_node_are_lost_because_nobody_knows_whether_they_ran() -> None:
    state = cluster_with_seats("a", "b")
    put(state, trigger=EveryTrigger(TEN_S), **SLICED)
    configure(state, seats("a"))
    done(state, ArrangeSlices(state.roster_revision))
    report, _ = missing_slots(state, job(state), NOW + 2 * TEN_S, {})
    assert report is not None
    assert {(entry.outcome, words(entry.reason)) for entry in report.entries} == {
        (RunState.LOST, "node b was removed before it reported the result")
    }


@pytest.mark.parametrize(
    ("pause", "resume", "reason"),
    [
        (PauseJob("default/job"), ResumeJob("default/job"), "the job was paused"),
        (PauseCluster(), ResumeCluster(), "the cluster was paused"),
    ],
)
def test_the_slots_in_a_pause_are_skipped(pause: Command, resume: Command, reason: str) -> None:
    state = cluster_with_seats("a")
    put(state, **(OF_X | {"trigger": EveryTrigger(SECOND)}))
    done(state, pause)
    paused, _ = missing_slots(state, job(state), NOW + 2 * SECOND, {})
    done(state, resume, NOW + 2 * SECOND)
    resumed, _ = missing_slots(state, job(state), NOW + 3 * SECOND, {})
    assert paused is not None
    assert resumed is not None
    assert [entry.outcome for entry in paused.entries] == [RunState.SKIPPED] * 2
    assert [entry.outcome for entry in resumed.entries] == [RunState.SKIPPED, RunState.SKIPPED, RunState.MISSED]
    assert {words(entry.reason) for entry in (*paused.entries, *resumed.entries[:2])} == {reason}


def test_slots_after_the_end_of_a_pause_are_missed_even_if_no_leader_has_resumed_the_job() -> None:
    state = cluster_with_seats("a")
    put(state, **(OF_X | {"trigger": EveryTrigger(SECOND)}))
    done(state, PauseJob("default/job", for_ms=2 * SECOND))
    report, _ = missing_slots(state, job(state), NOW + 3 * SECOND, {})
    assert report is not None
    assert [entry.outcome for entry in report.entries] == [RunState.SKIPPED, RunState.SKIPPED, RunState.MISSED]


@pytest.mark.parametrize(("slots", "summed"), [(GAP_SLOTS_MAX - 1, False), (GAP_SLOTS_MAX, True)])
def test_a_long_absence_is_reported_in_parts_and_may_begin_with_a_summary(slots: int, summed: bool) -> None:
    state = cluster_with_seats("a")
    put(state, **(OF_X | {"trigger": EveryTrigger(SECOND)}))
    report, _ = missing_slots(state, job(state), NOW + slots * SECOND, {})
    assert report is not None
    assert len(report.entries) == SLICE_ENTRIES_PER_RECORD_MAX
    assert report.through_ms == report.entries[-1].slot_ms == NOW + SLICE_ENTRIES_PER_RECORD_MAX * SECOND
    texts = ["stands for all slots" in words(entry.reason) for entry in report.entries]
    assert texts == [summed] + [False] * (SLICE_ENTRIES_PER_RECORD_MAX - 1)


def test_a_job_without_further_slots_is_not_examined_again() -> None:
    state = cluster_with_seats("a")
    put(state, **(OF_X | {"trigger": AtTrigger(NOW + SECOND)}))
    (report,) = Planner(state).plan(NOW + SECOND)
    assert isinstance(report, RecordSlices)
    assert [type(entry) for entry in report.entries] == [SliceEntry]
    done(state, report, NOW + SECOND)
    assert missing_slots(state, job(state), NOW + SECOND, {}) == (None, INSTANT_NEVER)
    planner = Planner(state)
    assert (planner.plan(NOW + SECOND), planner.next_due_ms()) == ([], None)


def planner_of(state: ClusterState) -> SlicePlanner:
    """Return a planner that will examine each job with slices."""
    planner = SlicePlanner(state)
    for uid in state.slices:
        planner.examine(uid)
    return planner


def test_a_node_that_owns_no_slot_is_searched_for_slots_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """With three nodes and slices of 5 s, a slot every 60 s always falls into a slice of the same node."""
    state = cluster_with_seats("a")
    put(state, **(SLICED | {"nodes": ("a", "x", "y"), "trigger": EveryTrigger(60 * SECOND), "slice_ms": 5 * SECOND}))
    put(state, "other", **OF_X)
    planner, examined = planner_of(state), 0
    latest_slots = slice_mode.latest_slots

    def counted(*asked: Any) -> Any:
        nonlocal examined
        examined += 1
        return latest_slots(*asked)

    monkeypatch.setattr(slice_mode, "latest_slots", counted)
    now_ms = NOW + 100 * 60 * SECOND
    assert planner.plan(now_ms) == []
    assert examined >= 100
    assert planner.next_ms() == AT_ONCE, "the other job waits for the next plan"
    (report,) = planner.plan(now_ms)
    assert isinstance(report, RecordSlices)
    examined = 0
    for minutes in range(1, 61):
        planner.examine(job(state).uid)
        assert planner.plan(now_ms + minutes * 60 * SECOND) == []
    assert 60 <= examined <= 4 * 60


def test_the_planner_looks_at_slices_after_each_change_of_members() -> None:
    state = cluster_with_seats("a")
    assert SlicePlanner(state).next_ms() is None
    put(state, **OF_X)
    planner = SlicePlanner(state)
    assert planner.next_ms() == NOW
    (report,) = planner.plan(NOW + TEN_S)
    planner.examine(job(state).uid)
    assert (planner.next_ms(), planner.plan(NOW + TEN_S)) == (None, []), "the result of the report is not known yet"
    planner.settle(report, 0)
    configure(state, seats("a", "b"))
    assert planner.next_ms() == state.now_ms


def test_one_plan_examines_a_limited_number_of_jobs() -> None:
    state = cluster_with_seats("a")
    for n in range(ABSENCES_PER_PLAN_MAX + 1):
        put(state, f"job-{n}", **OF_X)
    planner = planner_of(state)
    assert [len(planner.plan(NOW + TEN_S)) for _ in range(3)] == [ABSENCES_PER_PLAN_MAX, 1, 0]


def test_a_deleted_job_and_an_unreadable_trigger_do_not_stop_the_others() -> None:
    state = cluster_with_seats("a")
    for name in ("deleted", "unreadable", "other"):
        put(state, name, **OF_X)
    planner = planner_of(state)
    put(state, "unreadable", **(OF_X | {"trigger": CronTrigger("0 0 * * *", "Mars/Olympus")}))
    done(state, DeleteJob("default/deleted"))
    (report,) = planner.plan(NOW + TEN_S)
    assert isinstance(report, RecordSlices)
    assert report.job_uid == job(state, "other").uid
    assert planner.next_ms() == NOW + TEN_S + REST_MS
