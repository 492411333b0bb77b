"""The last slots of a job: ended ones with their durations, and then a few live runs."""

from __future__ import annotations

import pytest

from peercron.core.commands.runs import AttemptStarted, CancelRun
from peercron.core.model.policies import Overlap
from peercron.overview.jobs import job_summaries as module
from peercron.overview.jobs.job_summaries import recent_slots
from peercron.views.json_rows import instant
from tests.core.builders import NOW, SECOND, attempt_of, cluster, done, finished, fired, only_run, put


def run_slot(state, slot_ms, took_ms):
    """Run the slot, which starts 100 ms late. Returns the id of the run."""
    fired(state, slot_ms)
    run, end_ms = only_run(state), slot_ms + 100 + took_ms
    done(state, AttemptStarted(run.id, attempt_of(run).token, slot_ms + 100), slot_ms + 100)
    done(state, finished(run, finished_ms=end_ms), end_ms)
    return run.id


def test_the_last_ended_slots_come_oldest_first_and_before_the_live_run():
    state = cluster("a")
    uid = put(state).uid
    assert recent_slots(state, uid, 3) == []
    ids = [run_slot(state, NOW + n * SECOND, 10 * n) for n in (1, 2, 3)]
    fired(state, NOW + 4 * SECOND)
    expected = [
        {"run": ids[1], "at": instant(NOW + 2 * SECOND), "outcome": "succeeded", "took_ms": 20},
        {"run": ids[2], "at": instant(NOW + 3 * SECOND), "outcome": "succeeded", "took_ms": 30},
        {"run": only_run(state).id, "at": instant(NOW + 4 * SECOND), "outcome": "running", "took_ms": None},
    ]
    assert recent_slots(state, uid, 3) == expected
    assert recent_slots(state, uid, 1) == expected[-1:]
    assert recent_slots(state, uid, 0) == []


def test_many_live_runs_do_not_hide_the_outcomes():
    state = cluster("a")
    uid = put(state, overlap=Overlap.ALLOW).uid
    run_slot(state, NOW + SECOND, 10)
    for n in range(2, 8):
        fired(state, NOW + n * SECOND)
    assert [slot["outcome"] for slot in recent_slots(state, uid, 5)] == ["succeeded", *["running"] * 3]


def test_a_slot_that_never_started_has_no_duration():
    state = cluster("a")
    uid = put(state, overlap=Overlap.FORBID, nodes=("absent",)).uid
    fired(state, NOW + SECOND)
    fired(state, NOW + 2 * SECOND)
    done(state, CancelRun(only_run(state).id), NOW + 3 * SECOND)
    assert {slot["outcome"]: slot["took_ms"] for slot in recent_slots(state, uid, 5)} == {
        "cancelled": None,
        "skipped": None,
    }


@pytest.mark.parametrize(("bytes_over", "took_ms"), [(0, 10), (1, 110)])
def test_the_duration_of_a_large_run_counts_from_its_creation(monkeypatch, bytes_over, took_ms):
    state = cluster("a")
    uid = put(state).uid
    run_slot(state, NOW + SECOND, 10)
    (packed,) = state.ended_runs[uid]
    monkeypatch.setattr(module, "UNPACKED_BYTES_MAX", len(packed) - bytes_over)
    assert [slot["took_ms"] for slot in recent_slots(state, uid, 1)] == [took_ms]
