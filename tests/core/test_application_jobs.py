"""The cluster grants each slot of an application job once, and lets go of jobs that no process has."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from types import SimpleNamespace

import pytest

from peercron.background.local_tasks import delete_expired_jobs
from peercron.clock import ManualClock
from peercron.core.apply import apply
from peercron.core.apply.application_jobs import changes as change_numbers
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands.alerts import ReportProblems
from peercron.core.commands.application_jobs import ClaimRun, DeclareJob, FinishClaimedRun, OpenScheduler, WithdrawJob
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.members import OpenSession
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.runs import Backfill, CancelRun, RunJob
from peercron.core.model.application_jobs import ENDED, Timing
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Notify, Retry
from peercron.core.model.repairs import work_key
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.planner.job_problems import problems_of_jobs
from peercron.core.planner.planner import Planner
from peercron.formats.jobspec.parse import read_job
from peercron.formats.jobspec.render import render_job
from peercron.views.jobs import application_jobs as views
from tests.core.apply.restores.test_snapshot_restore import restored
from tests.core.builders import (
    HOUR,
    NOW,
    cluster,
    definition,
    done,
    finished,
    fired,
    info,
    internal_error,
    job,
    only_run,
    outcomes,
    place,
    put,
    refused,
    run_row,
)
from tests.core.invariants import History, violations
from tests.core.random_application_jobs import some_command_with_applications

KEY, DAY = "default/job", 24 * HOUR


def scheduler(state):
    return done(state, OpenScheduler("default", "web:7", 15_000)).value


def declare(state, session, name="job", **task):
    declared = Definition(name, ManualTrigger(), ApplicationTask("shop:report", "hourly", **task))
    done(state, DeclareJob(declared, session, NOW, Timing.KEEP))


def claim(state, session, slot_ms=NOW, due_ms=None):
    return done(state, ClaimRun(KEY, session, "", due_ms or slot_ms, slot_ms, slot_ms + 1_000), slot_ms).value


@pytest.fixture
def state():
    state = cluster("a")
    declare(state, scheduler(state))
    return state


@pytest.mark.parametrize(
    ("level", "next_ms", "lost_through_ms", "waits"),
    [(8, ENDED, 0, True), (7, ENDED, 0, False), (8, NOW + HOUR, 0, False), (8, ENDED, NOW, False)],
)
def test_only_the_last_slot_outlasts_a_pause_from_level_8_on(level, next_ms, lost_through_ms, waits):
    state = ClusterState()
    done(state, OpenSession(info("a", level=level), 1))
    declare(state, session := scheduler(state))
    done(state, PauseCluster())
    state.lost_through_ms = lost_through_ms
    command = ClaimRun(KEY, session, "", NOW, NOW, next_ms)
    assert done(state, command, NOW + 1).value == ("wait" if waits else "paused")
    done(state, ResumeCluster(), NOW + 2)
    assert done(state, command, NOW + 3).value == (f"{job(state).uid}/{NOW}" if waits else "taken")


def test_only_the_first_claim_wins_and_its_repeat_gets_the_same_run(state):
    (one,) = state.schedulers
    other = scheduler(state)
    run_id = claim(state, one)
    assert [claim(state, other), claim(state, other, NOW + 999)] == ["taken", "taken"]
    assert claim(state, one, NOW + 5_000, due_ms=NOW) == run_id
    done(state, FinishClaimedRun(run_id, one, AttemptState.SUCCEEDED))
    assert (claim(state, one), outcomes(state)) == ("taken", {NOW: "succeeded"})


def test_a_wrong_clock_does_not_move_the_cursor(state):
    assert done(state, ClaimRun(KEY, *state.schedulers, "", NOW, NOW + HOUR, NOW + DAY)).value == "wait"


def test_the_run_of_a_dead_process_is_lost_and_a_late_outcome_is_noted(state):
    (session,) = state.schedulers
    run_id = claim(state, session)
    done(state, ExpireLease(session))
    assert refused(state, FinishClaimedRun(run_id, session, AttemptState.SUCCEEDED)) is Refusal.STALE_TOKEN
    assert (outcomes(state), Planner(state).plan(NOW + HOUR)) == ({NOW: "lost"}, [])
    assert run_row(state, run_id).attempts[0].note


def test_a_restore_loses_claimed_runs(state):
    claim(state, *state.schedulers)
    target = cluster("b")
    restored(state, target)
    assert (outcomes(target), violations(target)) == ({NOW: "lost"}, [])


def test_an_operator_can_change_only_what_the_cluster_does(state):
    declared, run_id = job(state).definition, claim(state, *state.schedulers)
    wrong = (PutJob(replace(declared, retry=Retry(2))), PutJob(definition()), CancelRun(run_id))
    assert {refused(state, each) for each in (*wrong, RunJob(KEY), Backfill(KEY, (1,)))} == {Refusal.INVALID}
    edited = read_job(render_job(declared) | {"notify": {"to": ["ops"]}}).definition
    done(state, PutJob(edited))
    declare(state, *state.schedulers)
    assert job(state).definition == replace(declared, notify=Notify(("ops",)))


def reports(state, now_ms):
    return tuple(filter(None, problems_of_jobs(state, now_ms)))


def test_an_overdue_job_alerts_until_its_application_runs_without_it(state):
    assert reports(state, NOW + 59_000) == ()
    done(state, ExpireLease(*state.schedulers))
    done(state, ReportProblems(reports(state, NOW + 60_000)), NOW + 60_000)
    assert list(state.problems) == [f"stalled {KEY}"]
    assert len(reports(state, NOW + HOUR)) == 1
    scheduler(state)
    assert reports(state, NOW + HOUR) == ()


async def left_after(state, days):
    async def propose(command, _):
        return done(state, command, NOW + days * DAY)

    node = SimpleNamespace(name="a", leader=lambda: "a", state=state, propose=propose)
    await delete_expired_jobs(node, ManualClock(wall_ms=NOW + days * DAY))
    return {each.definition.name for each in state.jobs.values()}


@pytest.mark.parametrize("application_runs", [True, False])
async def test_jobs_that_no_process_has_are_deleted(state, application_runs):
    (session,) = state.schedulers
    declare(state, session, "stored", store="default", data="{}")
    for name, command in (("paused", PauseJob), ("removed", WithdrawJob)):
        declare(state, session, name)
        done(state, command(f"default/{name}"))
    done(state, ExpireLease(session))
    if application_runs:
        scheduler(state)
    assert len(await left_after(state, 0)) == 4
    assert await left_after(state, 1) == {"stored", "paused"} | (set() if application_runs else {"job"})
    assert await left_after(state, 7) == {"stored", "paused"}


@pytest.mark.parametrize("seed", range(5))
def test_a_reader_of_changes_ends_with_the_jobs_of_the_cluster(state, monkeypatch, seed):
    monkeypatch.setattr(views, "PAGE_JOBS_MAX", 2)
    monkeypatch.setattr(change_numbers, "DELETED_APPLICATION_JOBS_KEPT", 2)
    dice, known, position = Random(seed), set(), ""
    for _ in range(60):
        for name in dice.choices("abcdefg", k=dice.randrange(4)):
            if f"default/{name}" in state.job_uids:
                done(state, DeleteJob(f"default/{name}"))
            else:
                declare(state, 0, name)
        page = views.changes(state, "default", position=position, scheduler=0)
        known = (set() if page["reset"] else known - set(page["deleted"])) | {each["name"] for each in page["jobs"]}
        position = page["position"]
        assert page["more"] or known == {each.definition.name for each in state.jobs.values()}


@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(2, 40))])
def test_random_commands_keep_the_invariants(seed):
    dice, state, history, now_ms = Random(seed), cluster("a", "b"), History(), NOW
    for _ in range(300):
        now_ms += dice.choice((0, 100, 700))
        command = some_command_with_applications(dice, state)
        assert internal_error(state, apply(state, command, now_ms)) is None, command
        assert history.violations(state, command) == [], command
    place(state)
    assert violations(state) == []


def test_after_a_rewind_only_the_slot_that_ran_early_is_taken(state):
    (session,) = state.schedulers
    done(state, FinishClaimedRun(claim(state, session, NOW + HOUR), session, AttemptState.SUCCEEDED))
    done(state, RewindTime(NOW + HOUR, NOW))
    done(state, FinishClaimedRun(claim(state, session, NOW + 1_000), session, AttemptState.SUCCEEDED))
    assert claim(state, session, NOW + HOUR) == "taken"
    assert state.cursors[job(state).uid].next_ms == NOW + HOUR + 1_000


def test_a_slot_that_the_replaced_job_ran_early_is_taken():
    state = cluster("a")
    put(state, trigger=EveryTrigger(HOUR, NOW), owner="old")
    fired(state, NOW + HOUR)
    done(state, finished(only_run(state)))
    done(state, RewindTime(NOW + HOUR, NOW))
    session, declared = scheduler(state), Definition("job", ManualTrigger(), ApplicationTask("shop:report", "hourly"))
    done(state, DeclareJob(declared, session, NOW + HOUR, Timing.KEEP, replaces_owner="old"))
    assert claim(state, session, NOW + HOUR) == "taken"


def test_a_slot_that_has_succeeded_in_the_lost_time_is_taken(state):
    session, uid = next(iter(state.schedulers)), job(state).uid
    state.lost_successes[work_key(uid, NOW)] = f"{uid}/{NOW}"
    assert (claim(state, session), outcomes(state)) == ("taken", {NOW: "skipped"})
    assert claim(state, session, NOW + 1_000) == f"{uid}/{NOW + 1_000}"
