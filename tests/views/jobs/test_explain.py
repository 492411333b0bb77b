"""Explain: every reason that can hold up a job is shown."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.jobs import PauseJob
from peercron.core.commands.members import DrainMember
from peercron.core.commands.message_queues import PutItem, ReceiveItems
from peercron.core.commands.namespaces import SetNamespace
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import Backfill, CancelRun, RunJob
from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, EndpointProbe, FileProbe
from peercron.core.model.policies import Concurrency, Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.snapshot_restore import Stage
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import (
    AtTrigger,
    ConditionTrigger,
    CronTrigger,
    EventTrigger,
    EveryTrigger,
    HookTrigger,
    ManualTrigger,
    ProbeTrigger,
    QueueTrigger,
    Trigger,
)
from peercron.views.jobs.explain import explain
from tests.core.builders import NOW, SECOND, cluster, done, finished, fired, job, only_run, place, put
from tests.core.test_application_jobs import declare, scheduler
from tests.core.worker_builders import with_workers


def why(state: ClusterState, name: str = "job") -> str:
    return "\n".join(explain(state, job(state, name))["why"])


def site(**changes: Any) -> ClusterState:
    state = cluster("a")
    put(state, **changes)
    return state


def test_the_live_run_and_the_next_slot_are_shown() -> None:
    state = site()
    assert why(state) == "the leader has not computed the next slot yet"
    fired(state, NOW + SECOND)
    explanation = explain(state, job(state))
    assert explanation["why"] == [
        f"run {only_run(state).id} has been running on a since 1970-01-01 00:16:41 UTC",
        "the next slot is 1970-01-01 00:16:42 UTC",
    ]
    assert explanation["nodes"] == [{"node": "a", "may_run": True, "why": ""}]
    done(state, finished(only_run(state), reason=""))
    assert "the last slot was 1970-01-01 00:16:41 UTC (succeeded)" in why(state)


def test_a_run_by_hand_is_not_called_a_slot() -> None:
    state = site()
    done(state, RunJob(job(state).key))
    done(state, finished(only_run(state), reason=""))
    assert "the last run, by hand, was 1970-01-01 00:16:40 UTC (succeeded)" in why(state)


def test_runs_that_wait_for_the_same_reason_share_a_sentence() -> None:
    state = site()
    done(state, Backfill("default/job", tuple(range(SECOND, 101 * SECOND, SECOND))))
    first, second, *_ = state.live_runs[job(state).uid]
    assert why(state).splitlines()[1:] == [
        f"run {second} is queued, like 98 more: waits for run {first}",
        "the leader has not computed the next slot yet",
    ]


def test_each_shard_of_a_parallel_run_is_shown() -> None:
    """The run itself has no attempt, because its shards do the work."""
    state = cluster("a", "b")
    put(state, mode=Mode.PARALLEL, order=("a", "b"))
    fired(state, NOW + SECOND)
    run_id = only_run(state).id
    assert explain(state, job(state))["why"][:2] == [
        f"run {run_id}#0 has been running on a since 1970-01-01 00:16:41 UTC",
        f"run {run_id}#1 is queued: waits for its turn",
    ]


def test_the_next_slot_of_a_paused_cluster_will_be_skipped() -> None:
    state = site()
    fired(state, NOW + SECOND)
    done(state, PauseCluster())
    assert "the next slot, which will be skipped, is 1970-01-01 00:16:42 UTC" in why(state)


def test_an_ended_shard_of_a_parallel_run_is_not_shown() -> None:
    state = cluster("a", "b")
    put(state, mode=Mode.PARALLEL, order=("a", "b"))
    fired(state, NOW + SECOND)
    run_id = only_run(state).id
    done(state, finished(state.runs[f"{run_id}#0"]))
    assert explain(state, job(state))["why"][0].startswith(f"run {run_id}#1 has been running")


def test_pauses_of_the_job_and_of_the_cluster_are_shown() -> None:
    state = site()
    done(state, PauseJob("default/job"))
    done(state, PauseCluster())
    assert "the cluster is paused" in why(state)
    assert "until `peercron job resume job`" in why(state)


def test_the_next_slot_is_in_the_zone_of_the_job_and_says_if_it_will_be_skipped() -> None:
    state = site(trigger=CronTrigger("0 2 * * *", "Asia/Tokyo"))
    fired(state, NOW + SECOND)
    cursor = state.cursors[job(state).uid]
    state.cursors[job(state).uid] = replace(cursor, next_ms=1_800_032_400_000)
    assert "the next slot is 2027-01-16 02:00:00 Asia/Tokyo" in why(state)
    done(state, PauseJob("default/job"))
    assert "the next slot, which will be skipped, is 2027-01-16 02:00:00 Asia/Tokyo" in why(state)
    done(state, PauseJob("default/job", for_ms=60_000))
    assert "the next slot is 2027-01-16 02:00:00 Asia/Tokyo" in why(state)


def test_a_node_that_is_busy_can_take_no_other_run() -> None:
    state = site(concurrency=Concurrency(per_node=1))
    fired(state, NOW + SECOND)
    assert "has been running on a" in why(state)
    assert "no node can take another run now: a: " in why(state)


def test_a_run_that_waits_for_a_node_is_not_called_another_one() -> None:
    state = site()
    done(state, DrainMember("id-a"))
    done(state, RunJob(job(state).key))
    assert "no node can run the job now: a: the node is drained" in why(state)


def test_a_node_that_cannot_run_the_job_is_shown_with_the_reason() -> None:
    state = site()
    done(state, DrainMember("id-a"))
    assert "no node can run the job now: a: the node is drained" in why(state)


def test_the_pool_and_a_run_that_waits_for_it_are_shown() -> None:
    state = site(pool="db", overlap=Overlap.ALLOW, trigger=ManualTrigger())
    assert "`peercron pool set db SIZE` creates it" in why(state)
    done(state, SetPool("db", 0))
    run_id = done(state, RunJob("default/job")).value
    assert f"run {run_id} is queued: pool db is full: 0 of 0 places" in why(state)
    assert "pool db: 0 of 0 places taken, 1 waiting" in why(state)
    assert "the job has no schedule" in why(state)


def test_upstream_jobs_that_have_not_ended_are_shown() -> None:
    state = cluster("a")
    for name in "xy":
        put(state, name, trigger=ManualTrigger())
    put(state, trigger=ManualTrigger(), after=("default/x", "default/y"))
    done(state, RunJob("default/x"))
    done(state, finished(only_run(state, "x")))
    assert why(state) == "the job runs after default/y; default/x succeeded already"
    assert explain(state, job(state))["heard"] == {"default/x": "succeeded"}


@pytest.mark.parametrize(
    ("trigger", "expected"),
    [
        (ConditionTrigger('state("stock") < 10'), 'whenever this condition becomes true: state("stock") < 10'),
        (HookTrigger(), "on each POST /v1/hooks/job"),
        (EventTrigger("default", "restocked"), "on each event default/restocked"),
        (QueueTrigger("default", "mail"), "whenever an item is put into queue default/mail"),
    ],
)
def test_the_trigger_of_a_job_without_a_schedule_is_shown(trigger: Trigger, expected: str) -> None:
    assert f"the job runs {expected}" in why(site(trigger=trigger))


def test_a_job_in_mode_slice_refers_to_the_list_of_its_slots() -> None:
    assert "share the slots of the job; `peercron job next job` shows the node of each" in why(
        site(mode=Mode.SLICE, slice_ms=5 * SECOND)
    )


def test_slots_in_the_guard_band_are_announced() -> None:
    explanation = why(site(mode=Mode.SLICE, slice_ms=5 * SECOND, trigger=EveryTrigger(2 * SECOND)))
    # The slices end at 5 s, 10 s and so on. The first two have slots at 0, 2, 4, 6 and 8 s. Those at 4 and 8 s are too
    # near the end of their slice. The next slices repeat this pattern.
    assert "8 of the next 20 slots will be missed; the first one: only 1000 ms of the slice will be left" in explanation
    assert "missed" not in why(site(mode=Mode.SLICE, slice_ms=5 * SECOND, trigger=EveryTrigger(5 * SECOND)))
    once = site(mode=Mode.SLICE, slice_ms=5 * SECOND, trigger=AtTrigger(NOW + 4 * SECOND))
    assert "the next slot will be missed" in why(once)


def test_a_job_that_consumes_a_queue_names_the_queue() -> None:
    assert "the job runs for each item of queue default/mail" in why(
        site(trigger=ManualTrigger(), queue="default/mail", concurrency=Concurrency(per_node=1))
    )


def test_a_step_says_what_it_waits_for_in_each_live_flow() -> None:
    state = cluster("a")
    put(state, "extract", overlap=Overlap.ALLOW)
    for name, after in (("clean_a", "extract"), ("clean_b", "extract"), ("load", "clean_a clean_b")):
        upstream = tuple(f"default/{key}" for key in after.split())
        put(state, name, trigger=ManualTrigger(), after=upstream, overlap=Overlap.QUEUE_ALL)
    done(state, RunJob("default/extract"))
    done(state, finished(only_run(state, "extract")))
    done(state, finished(only_run(state, "clean_a")))
    for _ in range(5):
        done(state, RunJob("default/extract"))
    slot = "1970-01-01 00:16:40 UTC"
    assert explain(state, job(state, "load"))["why"][:3] == [
        f"in the flow of extract with slot {slot}, the job waits for clean_b (queued)",
        f"in the flow of extract with slot {slot}, the job waits for clean_a (not started), clean_b (not started)",
        f"in the flow of extract with slot {slot}, the job waits for clean_a (not started), clean_b (not started)",
    ]
    assert "the job also waits in 1 newer flow" in why(state, "load")


def test_a_pause_names_its_end_its_author_and_its_reason() -> None:
    state = site(trigger=CronTrigger("0 2 * * *", "Asia/Tokyo"))
    done(state, PauseJob("default/job", SECOND, "new disks", "token ops"))
    assert why(state).startswith(
        "the job is paused by token ops (new disks): its slots are skipped until 1970-01-01 09:16:41 Asia/Tokyo"
    )


def test_a_restore_that_ends_all_runs_is_named_first() -> None:
    state = site()
    for ending in (False, True):
        state.stage = Stage("r", 1, 1, 1, 0, NOW, ending)
        assert why(state).startswith("a snapshot is being restored: nothing starts") is ending


def test_a_run_that_is_cancelled_or_waits_for_a_retry_says_so() -> None:
    state = site(retry=Retry(1, base_ms=SECOND, jitter=False), trigger=ManualTrigger())
    run_id = done(state, RunJob("default/job")).value
    done(state, finished(only_run(state), AttemptState.FAILED, reason="exit code 1"))
    assert why(state).splitlines()[0] == (
        f"run {run_id} is queued until 1970-01-01 00:16:41 UTC: exit code 1; attempt 2 follows after 1s"
    )
    state.now_ms = NOW + SECOND
    assert why(state).startswith(f"run {run_id} is queued: exit code 1")
    place(state)
    done(state, CancelRun(str(run_id)))
    assert why(state).splitlines()[0].endswith("; the run is being cancelled")


@pytest.mark.parametrize(
    ("next_ms", "sentence"),
    [
        (None, "the leader has not computed the next slot yet"),
        (-1, "the schedule has no more slots"),
        (NOW, "the next slot is 1970-01-01 00:16:40 UTC"),
        (INSTANT_MS_MAX, "the next slot is 9999-12-30 23:59:59 UTC"),
    ],
)
def test_the_next_slot_can_be_unknown_or_the_last_one_over(next_ms: int | None, sentence: str) -> None:
    state = site()
    state.cursors[job(state).uid] = replace(state.cursors[job(state).uid], next_ms=next_ms)
    assert explain(state, job(state))["why"] == [sentence]


@pytest.mark.parametrize(("well", "begins"), [(True, "pass"), (False, "fail")])
def test_a_probe_trigger_says_which_result_starts_the_job(well: bool, begins: str) -> None:
    state = site(trigger=ProbeTrigger(Check(TRIGGER_CHECK, EndpointProbe("db", 5432)), well))
    assert f"the job runs whenever its probe begins to {begins}" in why(state)


def test_a_file_trigger_names_its_file() -> None:
    state = site(trigger=ProbeTrigger(Check(TRIGGER_CHECK, FileProbe("/x")), well=True))
    assert "the job runs whenever the file /x has appeared or changed, and then stays the same" in why(state)


def test_the_items_of_a_queue_are_counted_by_what_they_wait_for() -> None:
    state = site(trigger=ManualTrigger(), queue="default/mail", concurrency=Concurrency(per_node=1))
    for delay_ms in (0, 0, 0, SECOND, SECOND):
        done(state, PutItem("default", "mail", b"1", delay_ms=delay_ms))
    done(state, ReceiveItems("default", "mail"))
    assert "queue default/mail: 2 ready, 2 delayed, 1 in flight" in why(state)


def test_the_last_slot_says_why_it_did_not_succeed() -> None:
    state = site()
    fired(state, NOW + SECOND)
    fired(state, NOW + 2 * SECOND)
    assert explain(state, job(state))["why"][-1] == (
        f"the last slot was 1970-01-01 00:16:42 UTC (skipped): run {only_run(state).id} was still running"
        " (overlap = forbid, live runs: 1)"
    )
    assert not any("no node" in line for line in explain(state, job(state))["why"])


def test_no_node_is_blamed_while_one_of_them_can_run_the_job() -> None:
    state = cluster("a", "b")
    put(state)
    done(state, DrainMember("id-a"))
    assert explain(state, job(state)) == {
        "job": "default/job",
        "why": ["the leader has not computed the next slot yet"],
        "topics": ["trigger"],
        "nodes": [
            {"node": "a", "may_run": False, "why": "the node is drained"},
            {"node": "b", "may_run": True, "why": ""},
        ],
        "heard": {},
    }


def test_a_class_is_named_only_if_a_node_lacks_it() -> None:
    state = site(task=ClassTask("acme.jobs:Report"))
    assert "missing" not in why(state)
    state.lacking = {"id-a": ("acme.jobs:Report",)}
    assert "class acme.jobs:Report is missing on a" in why(state)


def test_a_job_waits_only_in_flows_to_which_it_belongs() -> None:
    state = cluster("a")
    for name, after in (("x", ()), ("after_x", ("default/x",)), ("y", ()), ("after_y", ("default/y",))):
        put(state, name, trigger=ManualTrigger(), after=after)
    done(state, RunJob("default/x"))
    assert "in the flow of x" in why(state, "after_x")
    assert "in the flow" not in why(state, "after_y") + why(state, "x") + why(state, "y")
    assert "newer flows" not in why(state, "after_x")
    done(state, finished(only_run(state, "x")))
    assert "in the flow" not in why(state, "after_x"), "the run of after_x has started"


def test_an_application_job_is_explained_by_its_scheduler() -> None:
    state = cluster("a")
    declare(state, scheduler(state))
    row = job(state)
    runs = "a scheduler inside the application runs shop:report (hourly)"
    found = explain(state, row)
    assert (found["why"][0], found["topics"], found["nodes"]) == (runs, ["application"] * 2, [])
    assert found["why"][1].startswith("the next slot is 1970-01-01")
    state.cursors[row.uid] = replace(state.cursors[row.uid], next_ms=-1)
    state.schedulers.clear()
    assert explain(state, row)["why"] == [
        runs,
        "the job has no more slots, or the application has removed it",
        "no scheduler of the application is running",
    ]


def test_a_group_without_workers_is_named() -> None:
    state = with_workers()
    why = explain(state, put(state, workers=("web",)))["why"]
    assert "no node can run the job now: group web has no workers; see `peercron worker list`" in why


def test_a_run_of_a_team_says_who_creates_its_shared_pool() -> None:
    state = site(pool="db", trigger=ManualTrigger())
    done(state, SetNamespace("default", pools=("db",)))
    done(state, RunJob("default/job"))
    assert "there is no pool db; `peercron pool set db SIZE` creates it (ask an administrator)" in why(state)
