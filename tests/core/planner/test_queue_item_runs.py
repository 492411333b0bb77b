"""QueuePlanner proposes one TakeItem for each item that a node of the job has room for."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused, Verdict
from peercron.core.commands.jobs import DeleteJob, PauseJob, ResumeJob
from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.commands.runs import AttemptFinished
from peercron.core.limits import PLANS_IN_FLIGHT_MAX, TAKEN_PER_JOB_MAX, TAKEN_PER_PLAN_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Concurrency
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.constants import REST_MS
from peercron.core.planner.planner import Planner
from peercron.core.planner.queue_item_runs import QueuePlanner
from peercron.core.row_copies import replace
from tests.core.builders import NOW, cluster, done, job
from tests.core.builders import put as put_job


def worker(state: ClusterState, name: str = "job", queue: str = "q", places: int = 2) -> Job:
    """Put a job that takes the items of this queue, `places` at a time on each node."""
    return put_job(
        state, name, trigger=ManualTrigger(), queue=f"default/{queue}" if queue else "", concurrency=Concurrency(places)
    )


def put(state: ClusterState, count: int = 1, queue: str = "q", **more: Any) -> None:
    for _ in range(count):
        done(state, PutItem("default", queue, b"1", **more))


def planner_of(state: ClusterState) -> QueuePlanner:
    """Return a planner that has examined all jobs."""
    planner = QueuePlanner(state)
    for uid in state.jobs:
        planner.examine(uid)
    return planner


def settle(planner: QueuePlanner, state: ClusterState, takes: list[TakeItem]) -> None:
    for command in takes:
        planner.settle(command, apply(state, command, NOW), NOW)
    planner.observe()


def test_items_are_proposed_for_the_free_places_and_only_once() -> None:
    state = cluster("a")
    take = TakeItem(worker(state, places=3).uid)
    put(state, 5)
    planner = planner_of(state)
    assert planner.plan(NOW, 2) == [take, take]
    assert len(planner) == 2
    planner.examine(job(state).uid)
    assert (planner.plan(NOW, 9), planner.next_ms()) == ([], None), "the results of the first commands are not known"
    planner.settle(take, apply(state, take, NOW), NOW)
    planner.observe()
    assert (planner.plan(NOW, 9), len(planner)) == ([], 1)
    settle(planner, state, [take])
    assert planner.plan(NOW, 9) == [take]
    settle(planner, state, [take])
    assert (planner.next_ms(), planner.plan(NOW, 9), len(planner)) == (None, [], 0), "all places are taken"


def test_one_plan_takes_a_limited_number_of_items_per_job_and_in_total() -> None:
    state = cluster("a")
    for n in range(10):
        worker(state, f"job-{n}", f"q{n}", places=TAKEN_PER_JOB_MAX + 1)
        put(state, TAKEN_PER_JOB_MAX + 1, f"q{n}")
    counts = Counter(take.job_uid for take in planner_of(state).plan(NOW, 999))
    assert sum(counts.values()) == TAKEN_PER_PLAN_MAX
    assert max(counts.values()) == TAKEN_PER_JOB_MAX


def test_a_delayed_item_is_proposed_when_it_is_due_beside_those_that_are_ready() -> None:
    state = cluster("a")
    take = TakeItem(worker(state, places=9).uid)
    put(state, 2, delay_ms=5_000)
    planner = planner_of(state)
    assert (planner.next_ms(), planner.plan(NOW + 4_999, 9)) == (NOW + 5_000, [])
    assert planner.plan(NOW + 5_000, 9) == [take], "the planner sees the second delayed item after the first is taken"
    put(state)
    assert planner_of(state).plan(NOW + 5_000, 9) == [take, take]
    assert planner_of(state).plan(NOW + 4_999, 9) == [take]


def test_a_new_item_wakes_the_jobs_of_its_queue() -> None:
    state = cluster("a")
    first, second = worker(state, "first"), worker(state, "second")
    worker(state, "other", "r")
    planner = planner_of(state)
    assert planner.next_ms() is None
    put(state)
    assert planner.next_ms() == NOW
    planner.observe()
    assert planner.plan(NOW, 9) == [TakeItem(first.uid), TakeItem(second.uid)]


def test_a_job_takes_items_only_from_its_current_queue() -> None:
    state = cluster("a")
    take = TakeItem(worker(state).uid)
    planner = planner_of(state)
    worker(state, queue="r")
    planner.examine(job(state).uid)
    put(state)
    planner.observe()
    assert planner.plan(NOW, 9) == []
    put(state, queue="r")
    planner.observe()
    assert planner.plan(NOW, 9) == [take]


def test_a_job_that_leaves_its_queue_is_no_longer_due() -> None:
    state = cluster("a")
    worker(state)
    put(state)
    planner = planner_of(state)
    planner.observe()
    assert planner.next_ms() is not None
    worker(state, queue="")
    planner.examine(job(state).uid)
    assert planner.next_ms() is None


@pytest.mark.parametrize("command", [PauseJob("default/job"), DeleteJob("default/job")])
def test_a_job_that_was_paused_or_deleted_takes_no_items(command: PauseJob | DeleteJob) -> None:
    state = cluster("a")
    uid = worker(state).uid
    put(state)
    planner = planner_of(state)
    done(state, command)
    assert planner.plan(NOW, 9) == [], "the planner has not examined the change yet"
    planner.examine(uid)
    planner.observe()
    assert planner.next_ms() is None


def test_a_job_takes_items_again_after_its_pause() -> None:
    state = cluster("a")
    take = TakeItem(worker(state).uid)
    put(state)
    planner = planner_of(state)
    done(state, PauseJob("default/job"))
    assert planner.plan(NOW, 9) == []
    done(state, ResumeJob("default/job"))
    planner.examine(take.job_uid)
    assert planner.plan(NOW, 9) == [take]


def test_a_result_that_arrives_twice_does_not_stop_the_job() -> None:
    state = cluster("a")
    take = TakeItem(worker(state).uid)
    put(state)
    planner = planner_of(state)
    assert planner.plan(NOW, 9) == [take]
    for _ in range(2):
        planner.settle(take, None, NOW)
    assert len(planner) == 0
    assert (planner.plan(NOW, 9), len(planner)) == ([take], 1)


@pytest.mark.parametrize(
    ("verdict", "rest_ms"),
    [
        (None, 0),
        (Refused(0, Refusal.NOT_READY, "a race"), 0),
        (Refused(0, Refusal.STALE_SESSION, "the leader has no session yet"), 100),
        (Refused(0, Refusal.NOT_FOUND, "a race"), 0),
        (Refused(0, Refusal.INTERNAL, "a bug"), REST_MS),
    ],
)
def test_only_a_refusal_that_would_come_again_delays_the_next_item(verdict: Verdict | None, rest_ms: int) -> None:
    state = cluster("a")
    take = TakeItem(worker(state).uid)
    put(state)
    planner = planner_of(state)
    planner.observe()
    assert planner.plan(NOW, 9) == [take]
    planner.settle(take, verdict, NOW)
    assert planner.plan(NOW + rest_ms - 1, 9) == ([] if rest_ms else [take])
    assert not rest_ms or planner.plan(NOW + rest_ms, 9) == [take]


def test_a_closed_planner_observes_no_changes() -> None:
    state = cluster("a")
    planner = QueuePlanner(state)
    put(state)
    assert state.changed_queues
    planner.close()
    assert state.changed_queues is None


@pytest.mark.parametrize("queue", ["", "other"])
def test_the_planner_forgets_a_queue_whose_items_no_job_takes(queue: str) -> None:
    state = cluster("a")
    worker(state)
    planner = planner_of(state)
    planner.examine(worker(state, queue=queue).uid)
    assert list(planner._jobs) == ([f"default/{queue}"] if queue else [])
    done(state, DeleteJob("default/job"))
    planner.examine(next(iter(planner._queue_of), ""))
    assert (planner._jobs, planner._queue_of) == ({}, {})


PUT = PutItem("default", "q", b"1")


def end_of(state: ClusterState, outcome: AttemptState = AttemptState.SUCCEEDED) -> AttemptFinished:
    run_id, token = next(iter(state.live_attempts["id-a"].items()))
    return AttemptFinished(run_id, token, outcome, NOW)


def test_a_take_follows_each_put_for_which_the_job_has_a_place() -> None:
    state = cluster("a")
    take = TakeItem(worker(state).uid)
    planner = planner_of(state)
    assert [planner.take_after(PUT) for _ in range(3)] == [take, take, None]
    put(state, 3)
    planner.observe()
    assert planner.plan(NOW, 9) == [], "the takes are under way"
    settle(planner, state, [take, take])
    assert (len(state.runs), planner.plan(NOW, 9), len(planner)) == (2, [], 0)


def test_a_take_follows_a_success_while_items_wait() -> None:
    state = cluster("a")
    take = TakeItem(worker(state).uid)
    put(state, 3)
    planner = planner_of(state)
    settle(planner, state, planner.plan(NOW, 9))
    assert planner.take_after(end_of(state, AttemptState.FAILED)) is None
    assert planner.take_after(AttemptFinished("unknown/1", 1, AttemptState.SUCCEEDED, NOW)) is None
    assert [planner.take_after(end_of(state)) for _ in range(2)] == [take, None], "only one item waits"


def test_the_planner_goes_on_after_a_take_that_was_a_wrong_guess() -> None:
    state = cluster("a")
    take = TakeItem(worker(state).uid)
    planner = planner_of(state)
    assert planner.take_after(PUT) == take
    settle(planner, state, [take])  # the put was refused
    put(state)
    planner.observe()
    assert (state.runs, planner.plan(NOW, 9)) == ({}, [take])


@pytest.mark.parametrize("more", [{"delay_ms": 1}, {"at_ms": NOW + 1}])
def test_no_take_follows_the_put_of_a_delayed_item(more: dict[str, Any]) -> None:
    state = cluster("a")
    worker(state)
    assert planner_of(state).take_after(PutItem("default", "q", b"1", **more)) is None


@pytest.mark.parametrize("obstacle", ["paused", "second job", "pool", "lock", "lock_per", "workers"])
@pytest.mark.parametrize("follows_end", [False, True])
def test_a_job_that_is_paused_or_takes_turns_with_others_waits_for_the_plan(obstacle: str, follows_end: bool) -> None:
    state = cluster("a")
    uid = worker(state, places=1).uid
    if follows_end:
        put(state, 2)
        done(state, TakeItem(uid))
    command = end_of(state) if follows_end else PUT
    assert planner_of(state).take_after(command) is not None
    if obstacle == "paused":
        state.jobs[uid] = replace(job(state), paused=True)
    elif obstacle == "second job":
        worker(state, "second")
    else:
        definition = replace(job(state).definition, **{obstacle: ("x",) if obstacle == "workers" else "x"})
        state.jobs[uid] = replace(job(state), definition=definition)
    assert planner_of(state).take_after(command) is None


def catch_up(planner: Planner, state: ClusterState) -> None:
    for command in planner.plan(NOW):
        planner.settle(command, done(state, command))
    assert planner.plan(NOW) == []


def test_a_take_passes_nothing_that_is_due() -> None:
    state = cluster("a")
    take = TakeItem(worker(state).uid)
    put_job(state, "each-second")
    planner = Planner(state)
    assert planner.plan_after(PUT, NOW) is None, "it has not seen the jobs yet"
    catch_up(planner, state)
    assert planner.plan_after(PUT, NOW + 1_000) is None
    assert planner.plan_after(PUT, NOW + 999) == take


def test_takes_that_follow_puts_stay_within_the_limits_of_a_plan() -> None:
    state = cluster("a")
    for n in range(10):
        worker(state, f"job-{n}", f"q{n}", places=TAKEN_PER_JOB_MAX + 1)
    planner = Planner(state)
    catch_up(planner, state)
    puts = [PutItem("default", f"q{n}", b"1") for n in range(10) for _ in range(TAKEN_PER_JOB_MAX + 1)]
    counts = Counter(take.job_uid for each in puts if (take := planner.plan_after(each, NOW)))
    assert (sum(counts.values()), max(counts.values())) == (PLANS_IN_FLIGHT_MAX, TAKEN_PER_JOB_MAX)
