"""No run gets a place in a pool while an earlier one could use it."""

from __future__ import annotations

from random import Random

import pytest

from peercron.core import placement
from peercron.core.apply import apply
from peercron.core.apply.pools import pool_order
from peercron.core.apply.restores.snapshot_restore import adopt
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.locks import AcquireLock, ReleaseLock
from peercron.core.commands.members import OpenSession
from peercron.core.commands.message_queues import CancelItem, PutItem, RescheduleItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import Backfill, PlaceRun, RunJob
from peercron.core.model.locks import Claim
from peercron.core.model.policies import Concurrency, FlowPolicy, Mode, Overlap, Require
from peercron.core.model.triggers import EveryTrigger
from peercron.core.queries.pools.queues import pool_queue
from tests.core.builders import (
    HOUR,
    NOW,
    SECOND,
    cluster,
    complaint,
    definition,
    done,
    finished,
    info,
    outcomes,
)
from tests.core.invariants import violations
from tests.core.planner.test_progress import Leader
from tests.core.pool_scenes import Scene
from tests.core.random_pools import some_pool_command
from tests.core.random_waits import first_commands

PARTS = {"mode": Mode.PARALLEL, "overlap": Overlap.QUEUE_ALL}


def item(number, **keys):
    return PutItem("default", "q", b"%d" % number, key=str(number), **keys)


def test_priority_comes_before_arrival_and_repairs_come_last():
    scene = Scene()
    for name, priority in {"low": -1, "usual": 0, "alike": 0, "high": 5, "repair": 9}.items():
        scene.job(name, priority=priority)
    scene.run("low", "low", "usual", "alike", "usual")
    scene.do(Backfill("default/repair", (1,)))
    scene.run("high")
    assert scene.work_off() == ["low", "high", "usual", "alike", "usual", "low", "repair"]


@pytest.mark.parametrize(
    "limit", [{"lock": "default/m"}, {"concurrency": Concurrency(per_job=1)}, {"concurrency": Concurrency(per_node=1)}]
)
def test_a_run_that_waits_for_something_else_blocks_nobody_and_keeps_its_rank(limit):
    scene = Scene(0)
    scene.job("low")
    scene.job("high", priority=1, **limit)
    scene.run("low", "low", "high", "high")
    scene.do(SetPool("api", 2))
    assert scene.running == ["high", "low"]
    done(scene.state, finished(scene.live[0]))
    for run_id in list(pool_queue(scene.state, "api")):
        apply(scene.state, PlaceRun(run_id), NOW)
    assert scene.running == ["low", "high"]


@pytest.mark.parametrize("keys", [{}, PARTS])
def test_an_urgent_run_passes_parts_that_have_places_and_wait_for_the_node(keys):
    scene = Scene(10, runs_max=1)
    scene.job("part", shards=20, **PARTS)
    scene.job("urgent", priority=1, **keys)
    scene.run("part", "urgent")
    assert scene.work_off() == ["part", "urgent", *["part"] * 19]


@pytest.mark.parametrize("keys", [{}, PARTS])
def test_a_new_run_does_not_take_the_place_of_one_whose_lock_has_just_become_free(keys):
    scene = Scene()
    scene.job("old", lock="default/m")
    scene.job("new", **keys)
    token = done(scene.state, AcquireLock("default", "m", Claim("client", HOUR, "q"))).index
    scene.run("old")
    done(scene.state, ReleaseLock("default", "m", token))
    scene.run("new")
    assert scene.work_off() == ["old", "new"]


@pytest.mark.parametrize("runs_max", [1, 9])
@pytest.mark.parametrize("keys", [{"overlap": Overlap.QUEUE_ALL}, {}, {"shards": 1, **PARTS}])
def test_followers_get_their_ranks_before_the_free_place_is_given_away(keys, runs_max):
    scene = Scene(1 if runs_max > 1 else 5, runs_max=runs_max)
    scene.job("first", **keys)
    scene.job("sooner", after=("default/first",), priority=1)
    scene.job("soonest", after=("default/first",), priority=2)
    scene.run("first", "first")
    assert scene.work_off() == ["first", "soonest", "sooner"] * 2


def test_a_run_that_an_edit_puts_behind_another_flow_does_not_block_its_pool():
    scene = Scene(0)
    scene.job("job")
    scene.run("job", n="1")
    scene.job("job", flow=FlowPolicy(Overlap.QUEUE_ALL))
    scene.run("job", n="2")
    scene.job("next", after=("default/job",))
    scene.do(SetPool("api", 1))
    assert sorted(scene.work_off()) == ["job 1", "job 2", "next 1", "next 2"]


def test_the_parts_of_a_repair_come_last_until_they_hold_up_a_run_of_their_own_job():
    scene = Scene()
    scene.job("part", shards=2, priority=1, **PARTS)
    scene.job("other")
    scene.do(Backfill("default/part", (1,)))
    scene.run("other", "other")
    scene.do(finished(scene.live[0]))
    scene.run("part")
    assert scene.work_off() == ["other", "part", "part", "part", "other"]


def test_a_run_that_loses_its_turn_to_the_run_of_an_item_does_not_block_its_pool():
    scene = Scene()
    scene.job("job", queue="default/q", concurrency=Concurrency(2), flow=FlowPolicy(Overlap.QUEUE_ALL))
    scene.job("next", after=("default/job",), pool="")
    scene.do(item(1), item(2), SetPool("api", 0))
    scene.do(finished(scene.live[0]))
    scene.job("job", overlap=Overlap.QUEUE_ALL)
    scene.run("job")
    scene.do(finished(scene.live[0]), SetPool("api", 2))
    assert sorted(scene.work_off()) == ["2", "job", "next", "next"]


def test_a_run_of_an_earlier_mode_joins_the_pool_when_the_run_before_it_is_replaced():
    scene, posting = Scene(0), {"mode": Mode.QUEUE, "queue": "default/q", "concurrency": Concurrency(1)}
    runs = []
    for keys in (posting, {"overlap": Overlap.QUEUE_ALL}, posting | {"overlap": Overlap.REPLACE}):
        scene.job("job", **keys)
        runs.append(scene.run("job"))
    assert list(pool_queue(scene.state, "api")) == [runs[1]]


def test_of_slots_that_are_due_together_the_most_urgent_gets_the_place():
    scene = Scene()
    scene.job("low", trigger=EveryTrigger(SECOND))
    scene.job("high", trigger=EveryTrigger(SECOND), priority=1)
    scene.wait(SECOND)
    assert scene.running == ["high"]


def test_an_edit_of_the_priority_applies_to_waiting_runs_which_keep_their_arrival():
    scene = Scene(0)
    scene.job("x")
    scene.job("y", priority=1)
    scene.run("y", "x", "y")
    scene.job("x", priority=1)
    scene.do(SetPool("api", 1))
    assert scene.work_off() == ["y", "x", "y"]


def test_the_parts_of_a_run_count_in_the_pool_that_their_job_has_now():
    scene = Scene()
    scene.do(SetPool("closed", 0))
    scene.job("part", shards=3, pool="closed", **PARTS)
    scene.run("part")
    scene.job("part", shards=3, **PARTS)
    assert scene.running == ["part"]


@pytest.mark.parametrize("per_node", [1, 2, 8])
def test_an_urgent_item_passes_all_unstarted_ones_and_these_can_be_cancelled(per_node):
    scene = Scene()
    scene.job("consumer", queue="default/q", concurrency=Concurrency(per_node))
    scene.job("on-failure", after=("default/consumer",), require=Require.ANY_FAILED)
    scene.do(*map(item, range(8)))
    assert len(scene.state.runs) <= 2
    scene.do(item(99, priority=1))
    assert [bool(scene.do(CancelItem("default", "q", key=key))) for key in "0123"] == [False, True, True, True]
    assert scene.work_off() == ["0", "99", "4", "5", "6", "7"]
    assert not scene.state.problems


def test_an_item_that_keeps_the_turn_of_its_job_can_be_rescheduled():
    scene = Scene()
    scene.job("consumer", queue="default/q", concurrency=Concurrency(8))
    scene.do(*map(item, range(3)), RescheduleItem("default", "q", key="1", delay_ms=SECOND))
    assert scene.work_off() == ["0", "2"]
    scene.wait(SECOND)
    assert [(each.key, each.attempts) for each in scene.state.items["default/q"].values()] == [("1", 1)]


def test_a_waiting_run_of_mode_queue_ends_with_its_cancelled_item():
    scene = Scene(0)
    scene.job("job", mode=Mode.QUEUE, queue="default/q", concurrency=Concurrency(8))
    assert scene.do(CancelItem("default", "q", key=scene.run("job")))
    assert list(outcomes(scene.state).values()) == ["cancelled"]


@pytest.mark.parametrize("delay_ms", [0, SECOND])
def test_an_urgent_item_does_not_starve_behind_a_usual_one_of_its_job(delay_ms):
    scene = Scene()
    scene.job("busy", priority=5)
    scene.job("consumer", queue="default/q", concurrency=Concurrency(1), priority=3)
    scene.run("busy", "busy")
    scene.do(item(1), item(2), item(99, priority=3, delay_ms=delay_ms))
    scene.wait(delay_ms)
    assert scene.work_off() == ["busy", "99", "busy", "1", "2"]


def test_the_items_of_an_urgent_job_get_all_places_that_become_free_together():
    scene = Scene(0)
    scene.job("low")
    scene.job("consumer", queue="default/q", concurrency=Concurrency(8), priority=1)
    scene.run("low", "low")
    scene.do(*map(item, range(5)), SetPool("api", 3))
    assert scene.running == ["0", "1", "2"]


def old_scene():
    scene = Scene(level=5)
    for name in "xyz":
        scene.job(name)
    scene.job("consumer", queue="default/q", concurrency=Concurrency(8))
    scene.run("x")
    scene.do(Backfill("default/x", (1,)))
    scene.run("z", "y")
    scene.do(*map(item, range(3)))
    assert (len(scene.state.deliveries), scene.state.pool_ranks) == (3, {})
    return scene


def test_the_queue_of_level_5_keeps_its_order_in_an_upgrade_and_a_restore():
    scene, other = old_scene(), cluster("a")
    before = list(scene.state.pool_lines["api"])
    adopt(other, old_scene().state)
    assert [run_id for run_id in pool_queue(other, "api") if run_id in before][:5] == before[:5]
    scene.do(SetPool("api", 0), finished(scene.live[0]), OpenSession(info("a"), 2), SetPool("api", 1))
    assert scene.state.pool_ranks
    assert scene.work_off() == list("zy012x")


@pytest.mark.parametrize("jobs", [1, 40])
def test_a_start_examines_few_of_the_runs_that_no_node_can_take(jobs, monkeypatch):
    monkeypatch.setattr(pool_order, "POOL_RUNS_COMPARED_MAX", 5)
    scene, asked, choose = Scene(), [], placement.choose
    for n in range(jobs):
        scene.job(f"stuck-{n}", nodes=("away",))
        scene.run(*[f"stuck-{n}"] * (40 // jobs))
    scene.job("free")
    monkeypatch.setattr(placement, "choose", lambda state, job, run: asked.append(job.key) or choose(state, job, run))
    done(scene.state, RunJob("default/free"))
    assert (scene.running, sum("stuck" in key for key in asked)) == (["free"], min(jobs, 5))


@pytest.mark.parametrize(
    "keys", [{"priority": 1}, {"priority": 10**7, "pool": "api"}, {"priority": 1, "pool": "api", "mode": Mode.SLICE}]
)
def test_a_priority_needs_a_pool_and_has_a_range(keys):
    assert complaint(cluster("a"), PutJob(definition(**keys))) == "priority"


@pytest.mark.parametrize("seed", range(12))
def test_random_commands_keep_the_invariants_of_pools(seed):
    dice = Random(seed)
    leader = Leader(dice)
    for command in first_commands(dice):
        apply(leader.state, command, NOW)
    for _ in range(200):
        leader.now_ms += dice.choice((0, 0, 400))
        apply(leader.state, command := some_pool_command(dice, leader.state), leader.now_ms)
        leader.plan()
        leader.commit(dice.randrange(6))
        assert (leader.state.internal_error, violations(leader.state)) == (None, []), command
