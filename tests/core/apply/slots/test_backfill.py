"""Backfills run a job for past slots. Without `force`, slots that have already succeeded are left out."""

from __future__ import annotations

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.runs import Backfill, PlaceRun
from peercron.core.limits import QUEUED_SLOTS_MAX
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.queries.runs.lookups import entries_of
from tests.core.builders import NOW, SECOND, cluster, done, finished, fired, job, only_run, place, put, refused
from tests.core.invariants import violations

PAST = tuple(NOW - n * SECOND for n in (3, 2, 1))


def run_all(state: ClusterState) -> list[int]:
    """Run all waiting runs one after another, and return their slots in that order."""
    ran = []
    while state.runs:
        for run_id in tuple(state.unplaced):
            apply(state, PlaceRun(run_id), NOW)
        (run,) = [run for run in state.runs.values() if run.state is RunState.RUNNING]
        ran.append(run.slot_ms)
        done(state, finished(run))
        assert violations(state) == []
    return ran


def test_slots_run_in_order_one_at_a_time() -> None:
    state = cluster("a", "b")
    put(state)
    verdict = done(state, Backfill("default/job", PAST))
    assert verdict.value == 3
    assert list(state.runs) == [f"{job(state).uid}/m{verdict.index}-{n}" for n in range(3)]
    assert all(run.manual for run in state.runs.values())
    assert run_all(state) == list(PAST)
    assert [(e.slot_ms, e.outcome.value) for e in entries_of(state, job(state).uid)] == [(s, "succeeded") for s in PAST]


def test_slots_that_succeeded_or_are_running_are_skipped() -> None:
    state = cluster("a")
    put(state)
    first, second, third = slots = tuple(NOW + n * SECOND for n in (1, 2, 3))
    fired(state, first)
    done(state, finished(only_run(state)), first)
    fired(state, second)
    done(state, finished(only_run(state), AttemptState.FAILED), second)
    assert done(state, Backfill("default/job", slots), third).value == 2
    assert done(state, Backfill("default/job", slots)).value == 0
    assert run_all(state) == [second, third]
    assert done(state, Backfill("default/job", slots, force=True)).value == 3


@pytest.mark.parametrize("slots", [(), (NOW + 1,), (NOW, NOW), (NOW, NOW - 1)])
def test_slots_must_be_past_and_ascending(slots: tuple[int, ...]) -> None:
    state = cluster("a")
    put(state)
    assert refused(state, Backfill("default/job", slots)) is Refusal.INVALID
    assert not state.runs


def test_too_many_slots_are_refused_as_a_whole() -> None:
    state = cluster("a")
    put(state)
    many = tuple(NOW - n for n in range(QUEUED_SLOTS_MAX, 0, -1))
    assert refused(state, Backfill("default/job", (NOW - 10**6, *many))) is Refusal.LIMIT
    done(state, Backfill("default/job", many[:60]))
    others = tuple(slot - SECOND for slot in many[:60])
    assert refused(state, Backfill("default/job", others)) is Refusal.LIMIT
    assert len(state.runs) == 60


def test_a_job_with_overlap_replace_or_mode_slice_cannot_be_backfilled() -> None:
    state = cluster("a")
    put(state, overlap=Overlap.REPLACE)
    assert refused(state, Backfill("default/job", PAST)) is Refusal.CONFLICT
    put(state, "alone", mode=Mode.SLICE, slice_ms=10_000)
    assert refused(state, Backfill("default/alone", PAST)) is Refusal.CONFLICT
    assert refused(state, Backfill("default/nobody", PAST)) is Refusal.NOT_FOUND


def test_a_backfill_can_fill_the_queue_of_the_job() -> None:
    state = cluster("a")
    put(state)
    for first, last in ((0, 60), (60, QUEUED_SLOTS_MAX + 1)):
        assert done(state, Backfill("default/job", tuple(range(first, last)))).value == last - first
    assert len(state.runs) == QUEUED_SLOTS_MAX + 1, "the first run is running, and all others wait"
    assert refused(state, Backfill("default/job", (NOW,))) is Refusal.LIMIT


def test_slots_that_were_taken_up_since_they_were_judged_get_no_second_run() -> None:
    state = cluster("a")
    put(state)
    request = Backfill("default/job", (1_000,), judged_index=state.index)
    assert done(state, request).value == 1
    assert done(state, request).value == 0
    place(state)
    done(state, finished(only_run(state)))
    assert done(state, request).value == 0
    assert done(state, Backfill("default/job", (1_000,), judged_index=state.index)).value == 1
