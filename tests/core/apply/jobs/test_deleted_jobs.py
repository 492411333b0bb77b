"""A deleted job returns under its name and owner."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.apply.jobs import deleted_jobs
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.jobs import ApplyJobs, DeleteJob, PutJob
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.runs import RetryFlow, RunJob
from peercron.core.limits import RETURN_MS_MAX
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Mode, Move
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask, CommandTask
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, ManualTrigger
from peercron.core.planner.cursors import backlog_fire, next_fire
from peercron.core.row_copies import replace
from tests.core.builders import (
    HOUR,
    NOW,
    SECOND,
    cluster,
    definition,
    done,
    entries,
    finished,
    fired,
    job,
    only_run,
    outcomes,
    place,
    put,
)

JOB = definition(owner="shop")


@pytest.fixture
def state() -> ClusterState:
    return cluster("a")


def commit(state: ClusterState, *jobs: Definition, now_ms: int = NOW) -> None:
    done(state, ApplyJobs(jobs, "shop", is_file=True), now_ms)


def catch_up(state: ClusterState, now_ms: int) -> None:
    row = job(state)
    while (fire := next_fire(row, state.cursors[row.uid], now_ms=now_ms, calendars=state.calendars)).slots:
        done(state, fire, now_ms)


def test_the_slots_of_the_absence_are_missed(state: ClusterState) -> None:
    commit(state, JOB)
    fired(state, NOW + SECOND)
    done(state, finished(only_run(state)))
    commit(state)
    commit(state, JOB, now_ms=NOW + 3 * SECOND)
    catch_up(state, NOW + 4 * SECOND)
    assert list(outcomes(state).values()) == ["succeeded", "missed", "missed"]
    assert only_run(state).slot_ms == NOW + 4 * SECOND


def test_the_oldest_slots_of_a_long_absence_share_an_entry(state: ClusterState) -> None:
    commit(state, JOB)
    commit(state)
    commit(state, JOB, now_ms=NOW + HOUR)
    catch_up(state, NOW + HOUR)
    assert {"job_absent" in entry.reason for entry in entries(state).values()} == {True}


def test_a_single_slot_runs_late_and_only_once(state: ClusterState) -> None:
    once = replace(JOB, trigger=AtTrigger(NOW + SECOND))
    commit(state, once)
    for runs in (1, 0):
        commit(state)
        commit(state, once, now_ms=NOW + 5 * SECOND)
        catch_up(state, state.now_ms)
        assert len(state.runs) == runs
        for run in list(state.runs.values()):
            done(state, finished(run))


def test_a_slot_that_the_file_calls_done_does_not_run(state: ClusterState) -> None:
    once = replace(JOB, trigger=AtTrigger(NOW + SECOND))
    commit(state, once)
    commit(state)
    done(state, ApplyJobs((once,), statuses=((JOB.key, JobStatus(is_done=True)),), is_file=True), NOW + 5 * SECOND)
    catch_up(state, state.now_ms)
    assert not state.runs


def test_a_flow_returns_with_its_place_its_revisions_and_its_ended_flows(state: ClusterState) -> None:
    step = replace(JOB, name="step", trigger=ManualTrigger(), after=(JOB.key,))
    commit(state, replace(JOB, timeout_ms=HOUR), step)
    commit(state, JOB, step)
    put(state, "later")
    fired(state, NOW + SECOND)
    for name in ("job", "step"):
        done(state, finished(only_run(state, name)))
    before = list(state.jobs), dict(state.revisions), dict(state.ended_flows)
    commit(state)
    commit(state, step, JOB)
    assert (list(state.jobs), state.revisions, state.ended_flows) == before


def test_a_join_returns_with_the_ends_that_wait(state: ClusterState) -> None:
    other = replace(JOB, name="other")
    jobs = JOB, other, replace(JOB, name="join", trigger=ManualTrigger(), after=(JOB.key, other.key))
    commit(state, *jobs)
    fired(state, NOW + SECOND)
    done(state, finished(only_run(state)))
    ends = dict(state.upstream_ends)
    commit(state)
    commit(state, *jobs)
    assert state.upstream_ends == ends != {}


def test_a_run_that_is_still_ending_counts_for_overlap(state: ClusterState) -> None:
    commit(state, JOB)
    fired(state, NOW + SECOND)
    commit(state)
    done(state, PutJob(JOB))
    done(state, RunJob(JOB.key))
    assert [(run.cancel_requested, bool(run.attempts)) for run in state.runs.values()] == [(True, True), (False, False)]


@pytest.mark.parametrize(
    ("owner", "again", "after_ms", "returns"),
    [
        ("shop", "shop", RETURN_MS_MAX, True),
        ("shop", "shop", RETURN_MS_MAX + 1, False),
        ("shop", "crm", 0, False),
        ("", "", 0, False),
        ("apscheduler", "apscheduler", 0, False),
    ],
)
def test_only_the_same_owner_gets_the_job_back_in_time(
    state: ClusterState, owner: str, again: str, after_ms: int, returns: bool
) -> None:
    uid = put(state, owner=owner).uid
    done(state, DeleteJob(JOB.key))
    assert (put(state, owner=again, now_ms=NOW + after_ms).uid == uid) is returns
    done(state, DeleteJob(JOB.key))


@pytest.mark.parametrize(("limit", "most"), [("RETURNABLE_JOBS_MAX", 2), ("RETURNABLE_JOBS_BYTES", 2_500)])
def test_the_first_jobs_deleted_make_room(
    state: ClusterState, monkeypatch: pytest.MonkeyPatch, limit: str, most: int
) -> None:
    monkeypatch.setattr(deleted_jobs, limit, most)
    monkeypatch.setattr(ledger, "DELETED_JOBS_KEPT", 0)
    commit(state, *[replace(JOB, name=name) for name in "abcd"])
    commit(state)
    done(state, DeleteJob(put(state).key))
    assert list(state.deleted_jobs.values()) == ["default/c", "default/d"]


def test_a_calendar_that_changed_meanwhile_repeats_no_moved_slot(state: ClusterState) -> None:
    moved = replace(JOB, trigger=CronTrigger("0 12 * * sun"), exclude=("closed",), move=Move.PREVIOUS)
    done(state, SetCalendar("closed", ("sun",)))
    commit(state, moved)
    row = job(state)
    saturday_ms = next_fire(row, state.cursors[row.uid], now_ms=NOW, calendars=state.calendars).next_ms
    catch_up(state, saturday_ms)
    done(state, finished(only_run(state)))
    commit(state)
    done(state, SetCalendar("closed", ("wed",)))
    commit(state, moved)
    catch_up(state, saturday_ms + 24 * HOUR)
    assert not state.runs


def test_the_leader_records_the_absence_of_a_job_in_mode_slice(state: ClusterState) -> None:
    sliced = replace(JOB, mode=Mode.SLICE, slice_ms=60 * SECOND)
    commit(state, sliced)
    commit(state, now_ms=NOW + 5 * SECOND)
    commit(state, sliced, now_ms=NOW + 6 * SECOND)
    row = job(state)
    done(state, backlog_fire(row, state.cursors[row.uid], leading_since_ms=0, calendars={})[1])
    assert (list(outcomes(state).values()), state.cursors[row.uid].after_ms) == (["missed"], state.now_ms)
    commit(state)
    commit(state, JOB)
    assert job(state).uid != row.uid


def test_a_rewind_reaches_a_deleted_job(state: ClusterState) -> None:
    hourly = replace(JOB, trigger=EveryTrigger(HOUR))
    commit(state, hourly)
    catch_up(state, NOW + 5 * HOUR)
    done(state, finished(only_run(state)))
    commit(state)
    done(state, RewindTime(state.now_ms, NOW + SECOND))
    commit(state, hourly)
    catch_up(state, NOW + HOUR)
    assert (list(outcomes(state).values()), len(state.runs)) == (["succeeded"], 1)


def test_python_code_can_bring_a_job_back_paused_but_ends_no_pause() -> None:
    state, wanted = cluster("a"), definition("bill", owner="python")
    for given, is_paused in ((False, False), (True, True), (False, True)):
        done(state, ApplyJobs((wanted,), "python", paused=((wanted.key, given),)))
        assert job(state, "bill").paused == is_paused
        done(state, ApplyJobs((), "python"))


def test_a_flow_that_a_prune_has_cancelled_can_be_retried_with_its_params() -> None:
    state = cluster("a")
    both = ApplyJobs((JOB, definition("next", trigger=ManualTrigger(), after=(JOB.key,), owner="shop")), "shop")
    done(state, both)
    flow_id = done(state, RunJob(JOB.key, (("db", "staging"),))).value
    place(state)
    done(state, finished(state.runs[flow_id]))
    place(state)
    done(state, ApplyJobs((), "shop"))
    done(state, finished(*state.runs.values(), AttemptState.CANCELLED))
    done(state, both)
    done(state, RetryFlow(flow_id))
    assert [(run.job_key, run.params) for run in state.runs.values()] == [("default/next", (("db", "staging"),))]


@pytest.mark.parametrize(
    ("keys", "returns"),
    [
        ({"timeout_ms": HOUR}, True),
        ({"task": CommandTask(shell="first")}, True),
        ({"task": CommandTask(script="#!/bin/sh", script_name="second.sh")}, True),
        ({"task": CommandTask(shell="other")}, False),
        ({"params": (("customer", "bob"),)}, False),
    ],
)
def test_without_a_file_a_job_returns_only_with_a_task_that_it_has_had(
    state: ClusterState, keys: dict[str, Any], returns: bool
) -> None:
    for task in (CommandTask(shell="first"), CommandTask(script="#!/bin/sh"), JOB.task):
        done(state, PutJob(replace(JOB, task=task), paused=True))
    uid = done(state, DeleteJob(JOB.key)).value
    done(state, PutJob(replace(JOB, **keys)))
    assert (job(state).uid == uid, job(state).paused) == (returns, returns)


@pytest.mark.parametrize(("target", "returns"), [("shop:bill", True), ("shop:remind", False)])
def test_python_code_brings_a_job_back_only_with_its_function(state: ClusterState, target: str, returns: bool) -> None:
    done(state, ApplyJobs((replace(JOB, task=ClassTask("shop:bill")),), "shop", paused=((JOB.key, True),)))
    done(state, ApplyJobs((), "shop"))
    done(state, ApplyJobs((replace(JOB, task=ClassTask(target, cwd="/srv/v2"), params=(("vat", "19"),)),), "shop"))
    assert job(state).paused is returns


@pytest.mark.parametrize(("level", "is_file"), [(6, False), (7, True)])
def test_any_task_brings_a_job_back_through_a_file_or_at_level_6(level: int, is_file: bool) -> None:
    state, other = cluster("a"), replace(JOB, task=CommandTask(shell="other"))
    state.level = level
    commit(state, JOB)
    uid = done(state, DeleteJob(JOB.key)).value
    done(state, ApplyJobs((other,), "shop", is_file=True) if is_file else PutJob(other))
    assert job(state).uid == uid
