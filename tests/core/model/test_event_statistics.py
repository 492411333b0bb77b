"""Statistics: each event of a run, a slot or a lease is counted once, under the right label."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.apply.restores.snapshot_restore import adopt
from peercron.core.apply.slots.ledger import CLUSTER_PAUSED, PAUSED
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.jobs import DeleteJob, MoveJob, PauseJob, ResumeJob
from peercron.core.commands.leases import CloseClient, ExpireLease, OpenClient
from peercron.core.commands.members import ExpireSession
from peercron.core.commands.runs import PlaceRun, RunJob
from peercron.core.limits import COUNTED_JOBS_MAX
from peercron.core.model import event_statistics
from peercron.core.model.event_statistics import OTHER, REASON_OTHER, Statistics, label_for
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Mode, Overlap, Retry
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.queries.runs.packed_runs import unpack_entry
from peercron.core.reasons import coded
from tests.core.builders import HOUR, NOW, SECOND, cluster, done, finished, fired, put, started
from tests.core.random_commands import some_command

JOB = ("default", "job")


def counted(*nodes: str) -> tuple[ClusterState, Statistics]:
    state = cluster(*(nodes or ("n1",)))
    state.statistics = Statistics()
    return state, state.statistics


def fire(state: ClusterState, job: Job, slot_ms: int, now_ms: int) -> str:
    fired(state, slot_ms, name=job.definition.name, now_ms=now_ms)
    return f"{job.uid}/{slot_ms}"


def start(state: ClusterState, run_id: str, started_ms: int) -> None:
    done(state, replace(started(state.runs[run_id]), started_ms=started_ms))


def finish(state: ClusterState, run_id: str, outcome: AttemptState, at_ms: int) -> None:
    done(state, finished(state.runs[run_id], outcome, finished_ms=at_ms))


def test_a_run_is_counted_when_created_started_and_ended() -> None:
    state, statistics = counted()
    job = put(state)
    run_id = fire(state, job, NOW + SECOND, NOW + SECOND)
    start(state, run_id, NOW + SECOND + 40)
    finish(state, run_id, AttemptState.SUCCEEDED, NOW + 3 * SECOND)
    assert dict(statistics.created) == {"schedule": 1}
    assert statistics.runs == {JOB: {"succeeded": 1}}
    assert dict(statistics.attempts) == {"succeeded": 1}
    assert (statistics.lateness_ms.count, statistics.lateness_ms.sum) == (1, 40)
    assert (statistics.duration_ms.count, statistics.duration_ms.sum) == (1, 1_960)


def test_only_first_attempts_of_scheduled_runs_can_be_late() -> None:
    state, statistics = counted()
    job = put(state, retry=Retry(max=1, base_ms=1))
    done(state, RunJob(job.key))
    by_hand = next(iter(state.runs))
    start(state, by_hand, NOW + HOUR)
    finish(state, by_hand, AttemptState.SUCCEEDED, NOW + HOUR)
    assert statistics.lateness_ms.count == 0
    run_id = fire(state, job, NOW + SECOND, NOW + SECOND)
    start(state, run_id, NOW + SECOND)
    finish(state, run_id, AttemptState.FAILED, NOW + 2 * SECOND)
    assert dict(statistics.retries) == {"failed": 1}
    assert statistics.lateness_ms.count == 1
    assert dict(statistics.created) == {"hand": 1, "schedule": 1}


def test_jitter_is_not_lateness() -> None:
    state, statistics = counted()
    job = put(state, jitter_ms=10 * SECOND)
    run_id = fire(state, job, NOW + SECOND, NOW + SECOND)
    due_ms = state.runs[run_id].not_before_ms
    assert due_ms > NOW + SECOND
    done(state, PlaceRun(run_id), due_ms)
    start(state, run_id, due_ms + 5)
    assert (statistics.lateness_ms.count, statistics.lateness_ms.sum) == (1, 5)


def test_a_lost_attempt_is_counted() -> None:
    state, statistics = counted("n1", "n2")
    job = put(state)
    run_id = fire(state, job, NOW + SECOND, NOW + SECOND)
    member = state.runs[run_id].attempts[-1].member
    done(state, ExpireSession(member, 1))
    assert statistics.attempts["lost"] == 1
    assert statistics.retries["lost"] == 1


@pytest.mark.parametrize("command", [PauseJob("default/job"), PauseCluster()], ids=["job", "cluster"])
def test_a_slot_without_a_run_is_counted_by_its_reason(command: Command) -> None:
    state, statistics = counted()
    job = put(state)
    done(state, command)
    fire(state, job, NOW + SECOND, NOW + SECOND)
    reason = "job_paused" if isinstance(command, PauseJob) else "cluster_paused"
    assert dict(statistics.slots_without_run) == {("skipped", reason): 1}
    assert statistics.runs == {}


def test_a_slot_skipped_because_of_an_overlap_is_counted_with_this_reason() -> None:
    state, statistics = counted()
    job = put(state, overlap=Overlap.FORBID)
    fire(state, job, NOW + SECOND, NOW + SECOND)
    fire(state, job, NOW + 2 * SECOND, NOW + 2 * SECOND)
    assert dict(statistics.slots_without_run) == {("skipped", "overlap"): 1}


def test_shards_are_not_counted_as_runs() -> None:
    state, statistics = counted("n1", "n2")
    job = put(state, mode=Mode.PARALLEL)
    run_id = fire(state, job, NOW + SECOND, NOW + SECOND)
    shards = [run for run in state.runs.values() if run.parent == run_id]
    assert len(shards) == 2
    for shard in shards:
        if state.runs[shard.id].live_attempt is None:
            done(state, PlaceRun(shard.id), NOW + SECOND)
        finish(state, shard.id, AttemptState.SUCCEEDED, NOW + SECOND)
    assert statistics.runs == {JOB: {"succeeded": 1}}
    assert dict(statistics.created) == {"schedule": 1}
    assert dict(statistics.attempts) == {"succeeded": 2}


def test_a_slot_that_is_too_old_is_counted_as_missed() -> None:
    state, statistics = counted()
    job = put(state)
    fire(state, job, NOW + SECOND, NOW + 3 * HOUR)
    assert dict(statistics.slots_without_run) == {("missed", "misfire"): 1}


def test_reasons_have_a_fixed_set_of_labels() -> None:
    assert label_for(PAUSED) == "job_paused"
    assert label_for(coded("and", CLUSTER_PAUSED, "event a/b")) == "cluster_paused"
    assert label_for("default/a failed (require all_succeeded)") == "upstream"
    assert label_for("2026-12-24 is a day of calendar holidays, which is excluded") == "calendar"
    assert label_for("something else") == REASON_OTHER


def test_each_skipped_step_behind_a_failure_is_counted_as_upstream() -> None:
    state, statistics = counted()
    put(state, "a", trigger=ManualTrigger())
    for before, name in ("ab", "bc", "cd"):
        put(state, name, trigger=ManualTrigger(), after=(f"default/{before}",))
    run_id = str(done(state, RunJob("default/a")).value)
    finish(state, run_id, AttemptState.FAILED, NOW)
    assert dict(statistics.slots_without_run) == {("skipped", "upstream"): 3}


def test_a_moved_job_takes_its_statistics_along() -> None:
    """The old name of an imported job may show a password."""
    state, statistics = counted()
    done(state, RunJob(put(state, "old").key))
    finish(state, next(iter(state.runs)), AttemptState.SUCCEEDED, NOW)
    done(state, PauseJob("default/old"))
    done(state, MoveJob("default/old", "default", "new"))
    assert (statistics.runs, [*statistics.paused]) == ({("default", "new"): {"succeeded": 1}}, ["default/new"])


def test_jobs_beyond_the_limit_are_counted_together_and_a_deleted_one_makes_room() -> None:
    state, statistics = counted()
    for n in range(COUNTED_JOBS_MAX + 2):
        job = put(state, f"job-{n}")
        done(state, RunJob(job.key))
        finish(state, next(iter(state.runs)), AttemptState.SUCCEEDED, NOW)
    assert len(statistics.runs) == COUNTED_JOBS_MAX + 1
    assert statistics.runs[OTHER] == {"succeeded": 2}
    done(state, DeleteJob("default/job-0"))
    assert ("default", "job-0") not in statistics.runs
    fire(state, put(state, "new"), NOW + SECOND, NOW + SECOND)
    finish(state, next(iter(state.runs)), AttemptState.SUCCEEDED, NOW + SECOND)
    assert statistics.runs["default", "new"] == {"succeeded": 1}


def test_the_numbers_of_paused_jobs_and_client_sessions_match_the_state() -> None:
    state, statistics = counted()
    put(state, "a")
    put(state, "b")
    done(state, PauseJob("default/a"))
    done(state, PauseJob("default/b"))
    first = done(state, OpenClient("c", 10 * SECOND)).value
    second = done(state, OpenClient("d", 10 * SECOND)).value
    assert (len(statistics.paused), statistics.leases["client"]) == (2, 2)
    done(state, ResumeJob("default/a"))
    done(state, DeleteJob("default/b"))
    done(state, CloseClient(first))
    done(state, ExpireLease(second))
    assert (len(statistics.paused), statistics.leases["client"], statistics.events["client", "lost"]) == (0, 0, 1)
    restored = cluster("n1")
    put(restored, "z")
    done(restored, PauseJob("default/z"))
    done(restored, OpenClient("e", 10 * SECOND))
    adopt(state, restored)
    assert (list(statistics.paused), statistics.leases["client"]) == (["default/z"], 1)


def test_statistics_do_not_change_the_state() -> None:
    state, _ = counted()
    plain = cluster("n1")
    for each in (state, plain):
        job = put(each, trigger=EveryTrigger(SECOND))
        fire(each, job, NOW + SECOND, NOW + SECOND)
    assert state == plain


def decided(state: ClusterState) -> Counter[str]:
    """Return outcome -> number of ledger entries of all jobs."""
    return Counter(
        unpack_entry(uid, packed).outcome.value for uid, entries in state.ledger.items() for packed in entries
    )


@pytest.mark.parametrize("seed", range(6))
def test_counters_match_the_ledger(seed: int) -> None:
    dice, now_ms = Random(seed), 1_000_000
    state = ClusterState(statistics=Statistics())
    statistics = state.statistics
    assert statistics is not None
    for _ in range(400):
        now_ms += dice.choice((0, 1, 1_000, 5_000))
        before, counted_before, generation = decided(state), outcomes_of(statistics), state.generation
        deleted = statistics.events["job", "deleted"]
        apply(state, some_command(dice, state), now_ms)
        twin = Statistics()
        twin.recount(state.jobs.values(), state.leases.values())
        assert (statistics.paused.keys(), +statistics.leases) == (twin.paused.keys(), +twin.leases)
        # A snapshot brings runs that were not counted here, and the deletion of a job drops the job's counters. Compare
        # only if neither has happened.
        if (state.generation, statistics.events["job", "deleted"]) == (generation, deleted):
            assert outcomes_of(statistics) - counted_before == decided(state) - before


def outcomes_of(statistics: Statistics) -> Counter[str]:
    """Return outcome -> number of slots and runs that the statistics have counted."""
    counted_runs = Counter[str]()
    for outcomes in statistics.runs.values():
        counted_runs += outcomes
    for (outcome, _), n in statistics.slots_without_run.items():
        counted_runs[outcome] += n
    return counted_runs


RUN = Run("1/5", "1", "default/job", 5, False, RunState.RUNNING, NOW)
FIRST = Attempt(1, "id-a", 1, 1, AttemptState.SUCCEEDED, NOW, started_ms=NOW + 30, finished_ms=NOW + 90)


@pytest.mark.parametrize(
    ("run", "attempt", "lateness_ms"),
    [
        ({}, {}, 30),
        ({}, {"started_ms": NOW - 5}, 0),
        ({}, {"n": 2}, None),
        ({}, {"started_ms": None}, None),
        ({"id": "1/e7"}, {}, None),
        ({"id": "1/m7", "manual": True}, {}, None),
        ({"manual": True}, {}, None),
    ],
)
def test_only_the_first_start_of_a_scheduled_run_is_measured(
    run: dict[str, Any], attempt: dict[str, Any], lateness_ms: int | None
) -> None:
    numbers = Statistics()
    numbers.started(replace(RUN, **run), replace(FIRST, **attempt), NOW)
    assert (numbers.lateness_ms.count, numbers.lateness_ms.sum) == (0 if lateness_ms is None else 1, lateness_ms or 0)


def test_an_attempt_that_started_and_ended_has_a_duration() -> None:
    numbers = Statistics()
    for changes in ({}, {"finished_ms": None}, {"started_ms": None}, {"finished_ms": NOW}):
        numbers.ended(replace(FIRST, **changes))
    assert (numbers.duration_ms.count, numbers.duration_ms.sum, numbers.attempts) == (2, 60, {"succeeded": 4})


def test_a_deleted_job_leaves_no_statistics_but_a_resumed_one_does(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(event_statistics, "COUNTED_JOBS_MAX", 1)
    numbers = Statistics()

    def run(name: str, what: str) -> None:
        numbers.count_event("run", what, f"default/{name}", {"run": "1/1"})

    run("x", "succeeded")
    run("y", "succeeded")
    run("x", "failed")
    assert numbers.runs == {("default", "x"): {"succeeded": 1, "failed": 1}, OTHER: {"succeeded": 1}}
    for what in ("paused", "resumed", "changed"):
        numbers.count_event("job", what, "default/x", {})
    assert (("default", "x") in numbers.runs, numbers.paused) == (True, {})
    numbers.count_event("job", "paused", "default/x", {})
    numbers.count_event("job", "changed", "default/x", {})
    assert numbers.paused == {"default/x": None}
    numbers.count_event("member", "deleted", "default/x", {})
    assert ("default", "x") in numbers.runs
    numbers.count_event("job", "deleted", "default/x", {})
    assert (numbers.runs, numbers.paused) == ({OTHER: {"succeeded": 1}}, {})


def test_the_buckets_of_the_histograms_are_those_of_release_0_2_0() -> None:
    """Users have written these buckets into their queries."""
    numbers = Statistics()
    assert numbers.lateness_ms.bounds == (
        10,
        25,
        50,
        100,
        250,
        500,
        1_000,
        2_500,
        5_000,
        10_000,
        30_000,
        60_000,
        300_000,
        3_600_000,
    )
    assert numbers.duration_ms.bounds == (
        50,
        250,
        1_000,
        5_000,
        15_000,
        60_000,
        300_000,
        900_000,
        3_600_000,
        14_400_000,
    )
