"""After a rewind, each slot has one run: none is lost, and none runs twice."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.apply.restores.snapshot_restore import adopt
from peercron.core.apply.slots import ledger
from peercron.core.commands.alerts import ReportProblems, SetChannel
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import PauseJob, PutJob, ResumeJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.slice_mode import RecordSlices
from peercron.core.model.alerts import ChannelKind, NoticeKind
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.model.triggers import AtTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.alerts.stalled_jobs import stall_of
from tests.core import builders
from tests.core.apply.flows.nightly_cluster import DAY, MINUTE, MONDAY, NightlyCluster, scheduled, step
from tests.core.builders import HOUR, NOW, definition, done, info, outcomes, put
from tests.core.invariants import violations

HOURLY, START = scheduled("job", "0 * * * *"), MONDAY + 10 * MINUTE


def jump(cluster, by_ms, for_ms=0):
    cluster.settle()
    cluster.now_ms += by_ms
    cluster.run_until(cluster.now_ms + for_ms)
    cluster.now_ms -= by_ms


def rewind(cluster):
    cluster.must(RewindTime(cluster.state.now_ms, cluster.now_ms))
    cluster.planner = Planner(cluster.state)
    assert violations(cluster.state) == []


def hours(cluster, name="job"):
    return sorted((slot_ms - MONDAY) // HOUR for slot_ms, _ in cluster.runs(name))


@pytest.mark.parametrize("way", ["at once", "twice", "upgraded", "restored"])
@pytest.mark.parametrize("ahead", [5, 24 * 365])
def test_each_slot_runs_once_with_its_steps_and_joins(tmp_path, ahead, way):
    jobs = HOURLY, scheduled("other", "0 * * * *"), step("next", "job"), step("join", "next other")
    jobs = jobs if ahead == 5 else jobs[:1]
    cluster = NightlyCluster(tmp_path, *jobs, start_ms=START, level=5 if way == "upgraded" else 6)
    cluster.run_until(START + HOUR)
    jump(cluster, ahead * HOUR)
    if way == "upgraded":
        cluster.must(OpenSession(info("a"), 2))
    elif way == "restored":
        snapshot, cluster.state = cluster.state, NightlyCluster(None, start_ms=START).state
        adopt(cluster.state, snapshot)
    elif way == "twice":
        rewind(cluster)
        jump(cluster, ahead * HOUR)
    rewind(cluster)
    assert cluster.state.problems == {}
    cluster.run_until(START + 8 * HOUR)
    for each in jobs:
        assert hours(cluster, each.name) == sorted({*range(1, 9), ahead + 1}), each.name
        assert set(outcomes(cluster.state, each.name).values()) == {"succeeded"}
    assert cluster.lines() == []
    cluster.close()


@pytest.mark.parametrize("ahead", [9, 2_000])
def test_the_misfire_policy_decides_the_slots_since_the_jump(ahead):
    cluster = NightlyCluster(None, HOURLY, definition("once", trigger=AtTrigger(MONDAY + 2 * HOUR)), start_ms=START)
    jump(cluster, ahead * HOUR)
    cluster.now_ms += 2 * HOUR
    rewind(cluster)
    cluster.settle()
    assert (hours(cluster), hours(cluster, "once")) == ([2, ahead], [2])
    assert outcomes(cluster.state)[MONDAY + HOUR] == "missed"


@pytest.mark.parametrize(("level", "is_new"), [(6, False), (6, True), (5, False)])
def test_a_slot_does_not_run_twice_although_the_ledger_has_dropped_it(monkeypatch, level, is_new):
    monkeypatch.setattr(ledger, "LEDGER_KEPT_PER_JOB", 10)
    cluster = NightlyCluster(None, *[HOURLY][is_new:], start_ms=START, level=level)
    jump(cluster, 3 * DAY)
    done(cluster.state, PutJob(HOURLY), START + 3 * DAY)
    jump(cluster, 3 * DAY, for_ms=33 * HOUR)
    cluster.must(OpenSession(info("a"), 2))
    rewind(cluster)
    cluster.run_until(START + 110 * HOUR)
    assert [hour for hour in hours(cluster) if hour > 33] == list(range(34, 111))


@pytest.mark.parametrize("when", ["before", "during", "named", "resumed"])
@pytest.mark.parametrize(
    ("pause", "resume", "key"), [(PauseCluster, ResumeCluster, ()), (PauseJob, ResumeJob, ("default/job",))]
)
def test_a_pause_lasts_as_long_as_it_was_meant_to(pause, resume, key, when):
    cluster = NightlyCluster(None, HOURLY, start_ms=START)
    if when in ("before", "resumed"):
        cluster.must(pause(*key, for_ms=2 * HOUR if when == "before" else DAY))
    jump(cluster, 5 * HOUR)
    commands = {"during": pause(*key, for_ms=2 * HOUR), "named": pause(*key, until_ms=MONDAY + 7 * HOUR)}
    if when != "before":
        cluster.must(commands.get(when, resume(*key)))
    rewind(cluster)
    cluster.run_until(START + 7 * HOUR)
    assert hours(cluster) == {"named": [5, 7], "resumed": [*range(1, 8)]}.get(when, [*range(3, 8)])


@pytest.mark.parametrize("steps", [(), (step("next", "job"),)])
@pytest.mark.parametrize("outcome", [AttemptState.FAILED, None])
def test_the_next_success_closes_the_problem_of_a_slot_that_ran_early(outcome, steps):
    cluster = NightlyCluster(None, HOURLY, *steps, start_ms=START)
    cluster.outcome = lambda _: outcome
    jump(cluster, DAY)
    rewind(cluster)
    cluster.outcome = lambda run: AttemptState.FAILED if run.slot_ms == MONDAY + DAY else AttemptState.SUCCEEDED
    cluster.settle()
    assert cluster.state.problems
    cluster.run_until(START + HOUR)
    assert cluster.state.problems == {}


def test_slices_that_are_reported_after_the_rewind_do_not_stop_the_job():
    state = builders.cluster("a")
    uid = put(state, mode=Mode.SLICE, slice_ms=10_000).uid
    done(state, RewindTime(NOW + DAY, NOW), NOW + DAY)
    late = SliceEntry(NOW + 9_000, RunState.MISSED, "late"), SliceEntry(NOW + DAY, RunState.SUCCEEDED)
    done(state, RecordSlices("a", uid, late, NOW + DAY))
    done(state, RecordSlices("a", uid, (SliceEntry(NOW + 9_000, RunState.SUCCEEDED),), NOW + 9_000), NOW + 9_000)
    early, real = builders.entries(state).values()
    assert (early.token, real.outcome) == (NOW + DAY, RunState.SUCCEEDED)
    assert real.token > early.token
    assert state.cursors[uid].ran_early == ((NOW + DAY, NOW + DAY),)


def test_a_second_jump_does_not_forget_the_slots_that_ran_in_the_first():
    cluster = NightlyCluster(None, HOURLY, start_ms=START)
    for by_ms, for_ms in ((2 * DAY, DAY), (365 * DAY, 0)):
        jump(cluster, by_ms, for_ms)
        rewind(cluster)
    cluster.run_until(START + 80 * HOUR)
    assert hours(cluster)[:-1] == list(range(24, 81))


@pytest.mark.parametrize(("ahead", "trouble"), [(50, "none"), (30, "downtime"), (30, "overlap")])
def test_no_slot_runs_twice_after_a_clock_was_ahead_for_longer_than_it_had_jumped(monkeypatch, ahead, trouble):
    monkeypatch.setattr(ledger, "LEDGER_KEPT_PER_JOB", 20)
    cluster = NightlyCluster(None, HOURLY, start_ms=START)
    if trouble == "overlap":  # the oldest entry of the ledger is a skipped slot
        slow_ms = MONDAY + 43 * HOUR
        cluster.outcome = lambda run: (
            None if run.slot_ms == slow_ms and cluster.now_ms < slow_ms + HOUR else AttemptState.SUCCEEDED
        )
    jump(cluster, ahead * HOUR, (ahead + 2) * HOUR)
    if trouble == "downtime":
        cluster.now_ms += 2 * HOUR
        jump(cluster, ahead * HOUR)
    rewind(cluster)
    cluster.run_until(START + (2 * ahead + 5) * HOUR)
    assert hours(cluster) == list(range(ahead, 2 * ahead + 6))


def test_two_jumps_in_a_row_cost_no_slot():
    cluster = NightlyCluster(None, HOURLY, start_ms=START)
    cluster.run_until(START + HOUR)
    jump(cluster, 5 * HOUR)
    jump(cluster, 365 * DAY)
    rewind(cluster)
    cluster.run_until(START + 8 * HOUR)
    assert hours(cluster)[:-1] == list(range(1, 9))


@pytest.mark.parametrize("trouble", ["failure", "stall"])
def test_a_slot_that_ran_early_does_not_withhold_a_later_all_clear(trouble):
    cluster = NightlyCluster(None, HOURLY, start_ms=START)
    cluster.must(SetChannel("ops", ChannelKind.COMMAND, "true"))
    cluster.must(PutJob(replace(HOURLY, notify=replace(HOURLY.notify, to=("ops",)))))
    if trouble == "stall":
        cluster.outcome = lambda _: None
    jump(cluster, DAY)
    rewind(cluster)
    cluster.fail("job", MONDAY + HOUR)
    cluster.run_until(START + 5 * HOUR)
    if trouble == "stall":
        cluster.must(ReportProblems((stall_of(cluster.state, builders.job(cluster.state), cluster.now_ms),)))
        cluster.outcome = lambda _: AttemptState.SUCCEEDED
        cluster.run_until(START + 7 * HOUR)
    assert [each.kind for each in cluster.state.notices["ops"].values()] == [NoticeKind.OPENED, NoticeKind.RECOVERED]
