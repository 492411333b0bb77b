"""Runs that wait for room on nodes: a run is in the queue of each node that could take it."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.commands.runs import AttemptReady, CancelRun, PlaceRun, RunJob
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.placement import NO_NODE
from tests.core.builders import attempt_of, cluster, done, finished, info, place, put


@pytest.fixture
def full(monkeypatch: pytest.MonkeyPatch) -> ClusterState:
    """Return a cluster in which nodes a and b have an attempt each, and no room for another."""
    monkeypatch.setattr("peercron.core.queries.pools.capacity.NODE_UNSTARTED_MAX", 1)
    state = cluster("a", "b")
    for node in "ab":
        run(state, f"on-{node}", nodes=(node,))
    return state


def run(state: ClusterState, name: str, **changes: Any) -> str:
    put(state, name, trigger=ManualTrigger(), **changes)
    return str(done(state, RunJob(f"default/{name}")).value)


def queues(state: ClusterState) -> dict[str, list[str]]:
    return {member_id.removeprefix("id-"): list(queue) for member_id, queue in state.room_queues.items()}


def test_a_run_waits_for_each_node_that_could_take_it(full: ClusterState) -> None:
    anywhere, on_a = run(full, "anywhere"), run(full, "only-a", nodes=("a",))
    assert queues(full) == {"a": [anywhere, on_a], "b": [anywhere]}
    done(full, CancelRun(anywhere))
    assert queues(full) == {"a": [on_a]}


def test_a_drained_node_has_no_queue(full: ClusterState) -> None:
    first, on_a, second = run(full, "first"), run(full, "only-a", nodes=("a",)), run(full, "second")
    done(full, DrainMember("id-b", drained=True))
    assert queues(full) == {"a": [first, on_a, second]}
    done(full, DrainMember("id-b", drained=False))
    assert queues(full) == {"a": [first, on_a, second], "b": [first, second]}


def test_an_offline_node_has_no_queue(full: ClusterState) -> None:
    waiting = run(full, "waiting")
    done(full, ExpireSession("id-b", 1))
    assert queues(full) == {"a": [waiting]}


def test_a_new_node_gets_a_queue_of_the_runs_that_it_could_take(full: ClusterState) -> None:
    first, on_b_or_c, on_a = (
        run(full, name, nodes=nodes) for name, nodes in (("x", ()), ("y", ("b", "c")), ("z", ("a",)))
    )
    in_turn, last = run(full, "in-turn", mode=Mode.TURNS), run(full, "last")
    done(full, OpenSession(info("c"), 1))
    assert queues(full) == {
        "a": [first, on_a, in_turn, last],
        "b": [first, on_b_or_c, last],
        "c": [first, on_b_or_c, last],
    }


def test_a_shard_waits_for_room_on_its_own_node(full: ClusterState) -> None:
    run_id = run(full, "shared", mode=Mode.PARALLEL)
    assert full.runs[run_id].shards == 2
    for _ in "ab":
        place(full)
        assert queues(full) == {"a": [f"{run_id}#0"], "b": [f"{run_id}#1"]}
        assert list(full.unplaced) == [f"{run_id}#0", f"{run_id}#1"]


def test_a_new_node_gets_no_shard_that_waits_for_another_node(full: ClusterState) -> None:
    run_id = run(full, "shared", mode=Mode.PARALLEL)
    for _ in "ab":
        place(full)
    done(full, OpenSession(info("c"), 1))
    assert queues(full) == {"a": [f"{run_id}#0"], "b": [f"{run_id}#1"]}


def test_a_new_queue_has_the_order_in_which_the_runs_began_to_wait(full: ClusterState) -> None:
    """Sorted by id, run 11/m18 would come before run f/m16, which has waited for longer."""
    waiting = [run(full, f"job-{n}", nodes=("a",) if n % 2 else ("b",)) for n in range(6)]
    for n in range(6):
        put(full, f"job-{n}", trigger=ManualTrigger(), nodes=("a", "b", "c"))
    done(full, OpenSession(info("c"), 1))
    assert queues(full)["c"] == waiting


def test_a_shard_that_waits_at_its_barrier_makes_room_for_the_next_run(full: ClusterState) -> None:
    """Here a node may have only one attempt that has not started. An attempt at its barrier counts as started."""
    done(full, CancelRun(next(iter(full.live_attempts["id-a"]))))
    done(full, finished(full.runs[next(iter(full.live_attempts["id-a"]))], AttemptState.CANCELLED))
    shared = run(full, "shared", mode=Mode.PARALLEL, nodes=("a",), sync=True)
    place(full)
    waiting = run(full, "next", nodes=("a",))
    shard = full.runs[f"{shared}#0"]
    assert queues(full) == {"a": [waiting]}
    done(full, AttemptReady(shard.id, attempt_of(shard).token))
    assert full.runs[waiting].live_attempt is not None


def test_a_run_leaves_the_queues_when_its_job_can_no_longer_run_there(full: ClusterState) -> None:
    waiting = run(full, "moved", nodes=("a",))
    put(full, "moved", trigger=ManualTrigger(), nodes=("away",))
    done(full, PlaceRun(waiting))
    assert queues(full) == {}
    assert full.runs[waiting].reason == NO_NODE
