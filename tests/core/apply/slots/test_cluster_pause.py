"""A paused cluster starts no runs for slots, for events or after other jobs. After the pause, slots fire again."""

from __future__ import annotations

import pytest

from peercron.core.command_result import Refusal
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import PauseJob, ResumeJob
from peercron.core.commands.runs import RunJob
from peercron.core.limits import PAUSE_MS_MAX
from peercron.core.model.policies import Mode
from peercron.core.model.triggers import ManualTrigger
from peercron.core.reasons import words
from peercron.core.reconciler.slice_mode import plan_of
from tests.core.builders import (
    NOW,
    SECOND,
    cluster,
    done,
    entries,
    finished,
    fired,
    job,
    only_run,
    outcomes,
    put,
    refused,
)


def test_slots_of_a_pause_are_skipped_with_the_reason() -> None:
    state = cluster("a")
    put(state)
    done(state, PauseCluster())
    fired(state, NOW + SECOND)
    assert words(entries(state)[NOW + SECOND].reason) == "the cluster was paused"
    done(state, ResumeCluster(), NOW + 3 * SECOND)
    fired(state, NOW + 2 * SECOND, NOW + 3 * SECOND, now_ms=NOW + 3 * SECOND)
    assert set(outcomes(state).values()) == {"skipped"}
    fired(state, NOW + 4 * SECOND)
    assert only_run(state).slot_ms == NOW + 4 * SECOND


def test_a_paused_job_stays_paused_when_the_cluster_resumes() -> None:
    state = cluster("a")
    put(state)
    done(state, PauseJob("default/job"))
    done(state, PauseCluster())
    done(state, ResumeCluster())
    fired(state, NOW + SECOND)
    assert words(entries(state)[NOW + SECOND].reason) == "the job was paused"
    done(state, ResumeJob("default/job"), NOW + SECOND)
    fired(state, NOW + 2 * SECOND)
    assert only_run(state).slot_ms == NOW + 2 * SECOND


def test_manual_runs_and_live_runs_continue() -> None:
    state = cluster("a")
    put(state)
    fired(state, NOW + SECOND)
    done(state, PauseCluster())
    done(state, finished(only_run(state)))
    done(state, RunJob("default/job"))
    assert only_run(state).live_attempt is not None


def test_a_step_that_a_schedule_repeats_is_skipped_with_the_reason() -> None:
    state = cluster("a")
    put(state, "up")
    put(state, "down", trigger=ManualTrigger(), after=("default/up",))
    done(state, PauseCluster())
    done(state, RunJob("default/up"))
    done(state, finished(only_run(state, "up")))
    assert [words(entry.reason) for entry in entries(state, "down").values()] == ["the cluster was paused"]


def test_nodes_with_slices_are_notified_of_the_pause() -> None:
    state = cluster("a")
    put(state, mode=Mode.SLICE, slice_ms=10_000)
    state.changed_slices = {}
    done(state, PauseCluster())
    uid = job(state).uid
    assert list(state.changed_slices) == [uid]
    plan = plan_of(state, uid)
    assert plan is not None
    assert plan.job.paused
    done(state, ResumeCluster(), NOW + SECOND)
    plan = plan_of(state, uid)
    assert plan is not None
    assert (plan.job.paused, plan.cursor.paused_through_ms) == (False, NOW + SECOND)


@pytest.mark.parametrize("until_ms", [NOW - 1, NOW, NOW + PAUSE_MS_MAX + 1])
def test_a_pause_must_end_in_the_near_future(until_ms) -> None:
    state = cluster("a")
    assert refused(state, PauseCluster(until_ms=until_ms), NOW) is Refusal.INVALID
    assert not state.paused
