"""Jobs, nodes and pools limit the number of live attempts. The queue of a full pool is fair."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core import rules
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.commands.runs import CancelRun, PlaceRun, RunJob
from peercron.core.limits import NODE_RUNS_MAX, NODE_UNSTARTED_MAX
from peercron.core.model.policies import Concurrency, Mode, Overlap
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.pools.capacity import (
    awaited_members,
    count_all,
    has_room_for,
    live_attempts_of,
    places_left,
    pool_use,
    room_on,
)
from peercron.core.reasons import words
from tests.core.builders import (
    NOW,
    attempt_of,
    cluster,
    complaint,
    definition,
    done,
    finished,
    info,
    job,
    node_of,
    put,
    refused,
    started,
)
from tests.core.invariants import violations


def cluster_with_job(*nodes: str, **changes: Any) -> ClusterState:
    state = cluster(*(nodes or ("a", "b")))
    add(state, "job", **changes)
    return state


def add(state: ClusterState, name: str, **changes: Any) -> None:
    put(state, name, **({"trigger": ManualTrigger(), "overlap": Overlap.ALLOW} | changes))


def run_by_hand(state: ClusterState, name: str = "job") -> str:
    run_id = str(done(state, RunJob(f"default/{name}")).value)
    plan(state)
    return run_id


def plan(state: ClusterState) -> int:
    """Plan and apply until nothing is left to do. Return the number of refused commands."""
    planner, refusals = Planner(state), 0
    while commands := planner.plan(state.now_ms):
        for command in commands:
            verdict = apply(state, command, state.now_ms)
            refusals += isinstance(verdict, Refused)
            planner.settle(command, verdict)
    assert violations(state) == []
    return refusals


def running(state: ClusterState) -> list[str]:
    return [run.id for run in state.runs.values() if run.state is RunState.RUNNING]


def end(state: ClusterState, run_id: str) -> None:
    done(state, finished(state.runs[run_id]))
    plan(state)


def test_per_job_limits_the_live_attempts_of_a_job() -> None:
    state = cluster_with_job(concurrency=Concurrency(per_job=2))
    runs = [run_by_hand(state) for _ in range(4)]
    assert running(state) == runs[:2]
    assert words(state.runs[runs[2]].reason) == "2 attempts of the job are already running (concurrency.per_job)"
    end(state, runs[0])
    assert len(running(state)) == 2


def test_per_node_limits_the_live_attempts_on_a_node() -> None:
    state = cluster_with_job("a", "b", concurrency=Concurrency(per_node=1))
    runs = [run_by_hand(state) for _ in range(3)]
    assert {node_of(state, state.runs[run_id]) for run_id in runs[:2]} == {"a", "b"}
    assert "room for another attempt of the job (concurrency.per_node = 1)" in words(state.runs[runs[2]].reason)
    first = node_of(state, state.runs[runs[0]])
    end(state, runs[0])
    assert node_of(state, state.runs[runs[2]]) == first


def test_jobs_share_a_pool_first_come_first_served() -> None:
    state = cluster("a", "b")
    done(state, SetPool("db", 2))
    for name in "xyz":
        add(state, name, pool="db")
    runs = [run_by_hand(state, name) for name in "xyzxyz"]
    assert running(state) == runs[:2]
    assert words(state.runs[runs[4]].reason) == "pool db is full: 2 of 2 places are taken, and 2 runs wait ahead"
    assert list(state.pool_lines["db"]) == runs[2:]
    end(state, runs[1])
    assert running(state) == [runs[0], runs[2]]
    for n in (0, 2, 3, 4, 5):
        end(state, runs[n])
    assert (state.runs, state.pool_lines) == ({}, {})


@pytest.mark.parametrize("limit", [{"concurrency": Concurrency(per_job=1)}, {"pool": "db"}])
def test_nothing_is_proposed_for_a_run_while_its_job_or_pool_is_full(limit: dict[str, Any]) -> None:
    state = cluster("a")
    done(state, SetPool("db", 1))
    add(state, "job", **limit)
    first, _ = run_by_hand(state), run_by_hand(state)
    assert Planner(state).plan(state.now_ms) == []
    done(state, finished(state.runs[first]))
    assert len(Planner(state).plan(state.now_ms)) == 1


def test_a_new_run_does_not_overtake_the_queue_of_a_pool() -> None:
    state = cluster("a")
    done(state, SetPool("db", 1))
    add(state, "x", pool="db")
    first, second = run_by_hand(state, "x"), run_by_hand(state, "x")
    done(state, finished(state.runs[first]))
    third = str(done(state, RunJob("default/x")).value)
    assert state.runs[third].state is RunState.QUEUED
    plan(state)
    assert running(state) == [second]


def test_a_run_that_leaves_the_pool_queue_makes_room() -> None:
    state = cluster("a")
    done(state, SetPool("db", 1))
    add(state, "x", pool="db")
    first, second, third = (run_by_hand(state, "x") for _ in range(3))
    done(state, CancelRun(second))
    end(state, first)
    assert running(state) == [third]


def test_a_larger_pool_starts_waiting_runs_and_a_smaller_one_ends_none() -> None:
    state = cluster("a")
    done(state, SetPool("db", 1))
    add(state, "x", pool="db")
    runs = [run_by_hand(state, "x") for _ in range(4)]
    done(state, SetPool("db", 3))
    plan(state)
    assert running(state) == runs[:3]
    done(state, SetPool("db", 0))
    end(state, runs[0])
    assert running(state) == runs[1:3]


def test_a_missing_pool_blocks_its_jobs_and_the_reason_says_how_to_create_it() -> None:
    state = cluster_with_job(pool="db")
    run_id = run_by_hand(state)
    assert words(state.runs[run_id].reason) == "there is no pool db; `peercron pool set db SIZE` creates it"
    done(state, SetPool("db", 1))
    plan(state)
    assert running(state) == [run_id]


def test_a_pool_in_use_cannot_be_deleted() -> None:
    state = cluster_with_job(pool="db")
    done(state, SetPool("db", 1))
    assert refused(state, DeletePool("db")) is Refusal.CONFLICT
    add(state, "job")
    done(state, DeletePool("db"))
    assert refused(state, DeletePool("db")) is Refusal.NOT_FOUND


def test_after_an_edit_runs_take_places_in_the_new_pool_of_the_job() -> None:
    state = cluster_with_job(pool="db")
    done(state, SetPool("db", 0))
    done(state, SetPool("disk", 1))
    run_id = run_by_hand(state)
    add(state, "job", pool="disk")
    plan(state)
    assert running(state) == [run_id]
    add(state, "job", pool="db")
    waiting = run_by_hand(state)
    assert list(state.pool_lines["db"]) == [waiting]


def test_a_job_that_is_moved_to_a_full_pool_waits() -> None:
    state = cluster_with_job("a")
    done(state, ExpireSession("id-a", 1))
    run_id = run_by_hand(state)
    add(state, "job", pool="db")
    done(state, SetPool("db", 0))
    done(state, OpenSession(info("a"), 2))
    plan(state)
    assert list(state.pool_lines["db"]) == [run_id]
    done(state, SetPool("db", 1))
    plan(state)
    assert running(state) == [run_id]


def test_a_run_without_a_node_does_not_block_the_pool_queue() -> None:
    state = cluster("a", "b")
    done(state, SetPool("db", 1))
    add(state, "x", pool="db", nodes=("b",))
    add(state, "y", pool="db", nodes=("a",))
    first, second, third = run_by_hand(state, "y"), run_by_hand(state, "x"), run_by_hand(state, "y")
    assert list(state.pool_lines["db"]) == [second, third]
    done(state, ExpireSession("id-b", 1))
    end(state, first)
    assert running(state) == [third]
    done(state, OpenSession(info("b"), 2))
    plan(state)
    assert list(state.pool_lines["db"]) == [second]
    end(state, third)
    assert running(state) == [second]


def test_a_lost_attempt_frees_its_place_in_the_pool() -> None:
    state = cluster("a", "b")
    done(state, SetPool("db", 1))
    add(state, "x", pool="db")
    first, second = run_by_hand(state, "x"), run_by_hand(state, "x")
    done(state, ExpireSession(state.runs[first].attempts[-1].member, 1))
    plan(state)
    assert len(running(state)) == 1
    assert {first, second} == set(state.runs)


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({"concurrency": Concurrency(-1)}, "concurrency"),
        ({"concurrency": Concurrency(per_job=257)}, "concurrency"),
        ({"concurrency": Concurrency(1), "mode": Mode.TURNS}, "concurrency"),
        ({"pool": "a b"}, "pool"),
    ],
)
def test_invalid_limits_are_refused(changes: dict[str, Any], field: str) -> None:
    assert complaint(cluster("a"), PutJob(definition(**changes))) == field
    assert refused(cluster("a"), SetPool("a b", 1)) is Refusal.INVALID
    assert refused(cluster("a"), SetPool("a", -1)) is Refusal.INVALID


@settings(max_examples=30)
@given(st.randoms(use_true_random=False))
def test_limits_hold_and_every_run_gets_its_turn(dice: Random) -> None:
    state = cluster("a", "b")
    done(state, SetPool("db", 2))
    add(state, "x", pool="db", concurrency=Concurrency(per_node=1))
    add(state, "y", pool="db", concurrency=Concurrency(per_job=1))
    add(state, "z", pool="db")
    session = 1
    for _ in range(40):
        action = dice.random()
        if action < 0.5:
            run_by_hand(state, dice.choice("xyz"))
        elif action < 0.9 and running(state):
            end(state, dice.choice(running(state)))
        elif action < 0.95:
            session += 1
            done(state, OpenSession(info("a"), session), state.now_ms + 100_000)
            plan(state)
        elif state.runs:
            done(state, CancelRun(dice.choice(list(state.runs))))
            plan(state)
        found = count_all(state)
        assert state.occupied in (None, found)
        assert found.get("\ndb", 0) <= 2
        assert found.get(job(state, "y").uid, 0) <= 1
        assert all(found.get(f"{job(state, 'x').uid}\nid-{node}", 0) <= 1 for node in "ab")
    state.now_ms += 10**6
    for _ in range(200):
        plan(state)
        if not state.runs:
            break
        for run_id in running(state):
            end(state, run_id)
    assert (state.runs, NOW) == ({}, NOW)


@pytest.mark.parametrize(
    ("unstarted", "live", "runs_max", "room"),
    [
        (0, 0, 99, NODE_UNSTARTED_MAX),
        (NODE_UNSTARTED_MAX - 1, NODE_UNSTARTED_MAX - 1, 99, 1),
        (NODE_UNSTARTED_MAX, NODE_UNSTARTED_MAX, 99, 0),
        (NODE_UNSTARTED_MAX + 1, NODE_UNSTARTED_MAX + 1, 99, 0),
        (0, 5, 7, 2),
        (0, 7, 7, 0),
        (0, 9, 7, 0),
    ],
)
def test_a_node_has_room_until_it_is_full_or_has_many_unstarted_attempts(
    unstarted: int, live: int, runs_max: int, room: int
) -> None:
    state = cluster("a")
    done(state, OpenSession(info("a", runs_max=runs_max), 1))
    state.live_attempts["id-a"] = {f"load/{n}": n for n in range(live)}
    state.occupied = {"\rid-a": unstarted}
    assert (room_on(state, "id-a"), places_left(state, "id-a")) == (room, runs_max - live)
    assert has_room_for(state, "1/1", "id-a") is (room > 0)
    state.room_queues = {"id-a": {"1/1": None}}  # type: ignore[dict-item]
    assert has_room_for(state, "1/1", "id-a") is (room > 0)
    assert not has_room_for(state, "1/2", "id-a"), "a run that waits in the queue of the node comes first"
    assert [awaited_members(state, run_id) for run_id in ("1/1", "1/2")] == [{"id-a"}, set()]
    state.level = rules.first_level(rules.NODE_CAPACITY) - 1
    assert room_on(state, "id-a") == NODE_RUNS_MAX


def test_the_counts_of_live_attempts_follow_each_attempt() -> None:
    state = cluster("a", "b")
    done(state, SetPool("db", 9))
    add(state, "job", pool="db")
    uid = job(state).uid
    assert count_all(state) == {}
    run = state.runs[run_by_hand(state)]
    node = attempt_of(run).member
    counted = {uid: 1, f"{uid}\n{node}": 1, "\ndb": 1}
    assert state.occupied == count_all(state) == counted | {f"\r{node}": 1}
    done(state, started(run))
    assert state.occupied == count_all(state) == counted
    assert (pool_use(state, "db"), live_attempts_of(state, uid), live_attempts_of(state, uid, node)) == (1, 1, 1)
    done(state, finished(state.runs[run.id]))
    assert state.occupied == count_all(state) == {}


def test_a_run_that_waits_for_its_own_job_is_not_in_the_queue_of_the_pool() -> None:
    state = cluster("a")
    done(state, SetPool("db", 1))
    put(state, "holder", pool="db", trigger=ManualTrigger())
    put(state, "job", pool="db", trigger=ManualTrigger(), overlap=Overlap.ALLOW, concurrency=Concurrency(per_job=1))
    first, second = (str(done(state, RunJob("default/job")).value) for _ in "ab")
    assert (list(state.unplaced), state.pool_lines) == ([second], {})
    third = str(done(state, RunJob("default/holder")).value)
    assert {pool: list(queue) for pool, queue in state.pool_lines.items()} == {"db": [third]}
    done(state, finished(state.runs[first]))
    assert second not in state.pool_lines.get("db", ())


def test_a_run_leaves_the_queue_of_a_pool_that_its_job_no_longer_uses() -> None:
    state = cluster("a")
    for pool in ("db", "web"):
        done(state, SetPool(pool, 0))
    put(state, pool="db", trigger=ManualTrigger())
    run_id = str(done(state, RunJob("default/job")).value)
    assert list(state.pool_lines["db"]) == [run_id]
    put(state, pool="web", trigger=ManualTrigger())
    assert state.pool_lines == {}
    done(state, PlaceRun(run_id))
    assert {pool: list(queue) for pool, queue in state.pool_lines.items()} == {"web": [run_id]}
