"""The leader deletes a one-off job that was left behind, but never one whose command runs."""

from __future__ import annotations

import pytest

from peercron.core.commands.jobs import DeleteJob, PutJob
from peercron.core.commands.members import ExpireSession, SetProcesses
from peercron.core.commands.runs import RunJob
from peercron.core.model.one_off_jobs import NAMESPACE, OWNER, RETRY_MS_MAX
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.planner.one_off_jobs import CHECK_MS, START_MS_MAX
from peercron.core.planner.planner import Planner
from tests.core.builders import NOW, cluster, definition, done, finished

KEY, DUE = f"{NAMESPACE}/job", NOW + START_MS_MAX
ONE_OFF = {"namespace": NAMESPACE, "owner": OWNER, "trigger": ManualTrigger(), "mode": Mode.PARALLEL}


def with_job(**changes):
    state = cluster("a")
    done(state, PutJob(definition(**ONE_OFF | changes)), NOW)
    return state


def deletions(planner, now_ms):
    return [plan for plan in planner.plan(now_ms) if isinstance(plan, DeleteJob)]


@pytest.mark.parametrize("has_waiting_run", [False, True])
def test_a_job_whose_run_does_not_begin_is_deleted(has_waiting_run):
    state = with_job(where='dc == "none"')
    if has_waiting_run:
        done(state, RunJob(KEY), NOW)
    planner = Planner(state)
    assert not deletions(planner, DUE - 1)
    assert planner.next_due_ms() == DUE
    (deletion,) = deletions(planner, DUE)
    assert not deletions(planner, DUE)
    assert deletions(planner, DUE + CHECK_MS) == [deletion], "the first proposal may be lost"
    done(state, deletion, DUE + CHECK_MS)
    assert not deletions(planner, DUE + 2 * CHECK_MS)
    assert (state.jobs, state.runs, planner.next_due_ms()) == ({}, {}, None)


def test_a_job_stays_while_its_run_goes_on():
    state = with_job()
    done(state, RunJob(KEY), NOW)
    assert not deletions(Planner(state), DUE + 1_000 * CHECK_MS)


@pytest.mark.parametrize("changes", [{"owner": "ops"}, {"namespace": "default"}, {"trigger": EveryTrigger(10**9)}])
def test_other_jobs_stay(changes):
    assert not deletions(Planner(with_job(**changes)), DUE)


def test_the_node_of_an_application_runs_the_command_once():
    state = with_job()
    done(state, SetProcesses("id-a", 1, 3), NOW)
    run_id = done(state, RunJob(KEY), NOW).value
    assert state.runs[run_id].shards == 1


def after_run(outcome, level=6):
    state = with_job()
    state.level = level
    run_id = done(state, RunJob(KEY), NOW).value
    done(state, finished(state.runs[f"{run_id}#0"], outcome), NOW)
    return state, run_id


def test_only_a_job_that_has_failed_stays_for_a_retry():
    state, _ = after_run(AttemptState.FAILED)
    assert not state.problems
    assert not deletions(Planner(state), NOW + RETRY_MS_MAX - 1)
    assert deletions(Planner(state), NOW + RETRY_MS_MAX + CHECK_MS)
    assert deletions(Planner(after_run(AttemptState.SUCCEEDED)[0]), DUE)


def test_a_retry_has_as_long_to_begin_as_the_first_run():
    state, run_id = after_run(AttemptState.FAILED)
    done(state, ExpireSession("id-a", 1), DUE)
    done(state, RunJob(KEY, again=run_id), DUE)
    assert not deletions(Planner(state), DUE + START_MS_MAX - 1)
    assert deletions(Planner(state), DUE + START_MS_MAX)
