"""New runs avoid suspect members, and never go to stopping ones."""

from __future__ import annotations

import pytest

from peercron.core.command_result import Refusal
from peercron.core.commands.members import ExpireSession, OpenSession, StopSession, SuspectSession
from peercron.core.commands.runs import NEVER_STARTED
from peercron.core.limits import NODE_UNSTARTED_MAX
from peercron.core.model.policies import Concurrency, Failback, Mode, Overlap, Retry, RetryOn
from peercron.core.model.runs import AttemptState
from peercron.core.placement.modes.queue import free_capacity
from peercron.core.placement.shard_actions import live_shards
from peercron.core.planner.planner import Planner
from peercron.core.reasons import words
from peercron.core.reconciler.attempts import can_give_back
from tests.core.builders import (
    NOW,
    SECOND,
    attempt_of,
    cluster,
    done,
    finished,
    fired,
    info,
    job,
    node_of,
    only_run,
    place,
    put,
    refused,
    started,
)


def suspect(state, name, is_suspect=True):
    done(state, SuspectSession(f"id-{name}", 1, is_suspect))


def next_slot(state):
    fired(state, state.cursors[job(state).uid].after_ms + SECOND)


def nodes_of(state, runs):
    """Run the next slots one after another, and return the names of their nodes."""
    names = ""
    for _ in range(runs):
        next_slot(state)
        names += node_of(state, only_run(state))
        done(state, finished(only_run(state)))
    return names


def test_a_suspect_gets_no_run_until_it_is_trusted_again():
    state = cluster("a", "b", "c")
    put(state)
    suspect(state, "a")
    assert set(nodes_of(state, 30)) == {"b", "c"}
    suspect(state, "a", False)
    assert set(nodes_of(state, 30)) == {"a", "b", "c"}


def test_an_attempt_says_which_node_was_avoided():
    state = cluster("a", "b")
    put(state)
    suspect(state, "a")
    next_slot(state)
    assert words(attempt_of(only_run(state)).why).endswith("take the run; the leader could not reach a")


def test_a_run_that_only_the_suspect_may_take_goes_there():
    state = cluster("a", "b")
    put(state, nodes=("a",))
    suspect(state, "a")
    assert nodes_of(state, 2) == "aa"


def test_a_suspicion_ends_with_its_session():
    state = cluster("a", "b")
    suspect(state, "a")
    done(state, ExpireSession("id-a", 1))
    assert not state.members["id-a"].suspect
    done(state, OpenSession(info("a"), 2))
    assert refused(state, SuspectSession("id-a", 1)) is Refusal.STALE_SESSION
    assert refused(state, SuspectSession("id-z", 1)) is Refusal.NOT_FOUND


@pytest.mark.parametrize("runs_before", [0, 1])
def test_a_standby_job_stays_with_its_suspect_incumbent(runs_before):
    state = cluster("a", "b")
    put(state, mode=Mode.STANDBY, failback=Failback.NEVER)
    nodes_of(state, runs_before)
    suspect(state, "a")
    assert nodes_of(state, 2) == "bb"
    suspect(state, "a", False)
    assert nodes_of(state, 2) == "aa"


def test_a_suspicion_causes_no_failback():
    state = cluster("a", "b")
    put(state, mode=Mode.STANDBY, failback=Failback.NEVER)
    done(state, ExpireSession("id-a", 1))
    assert nodes_of(state, 1) == "b"
    done(state, OpenSession(info("a"), 2))
    suspect(state, "b")
    assert nodes_of(state, 1) == "a"
    suspect(state, "b", False)
    assert nodes_of(state, 1) == "b"


def test_a_suspect_keeps_its_place_in_the_rotation():
    state = cluster("a", "b", "c")
    put(state, mode=Mode.TURNS)
    assert nodes_of(state, 3) == "abc"
    suspect(state, "a")
    assert nodes_of(state, 1) == "b"
    suspect(state, "a", False)
    assert nodes_of(state, 3) == "acb"


@pytest.mark.parametrize(("count", "members"), [(2, {"id-b", "id-c"}), (0, {"id-a", "id-b", "id-c"})])
def test_a_suspect_gets_a_shard_only_if_the_run_needs_it(count, members):
    for seconds in range(1, 9):
        state = cluster("a", "b", "c")
        put(state, mode=Mode.PARALLEL, count=count)
        suspect(state, "a")
        fired(state, NOW + seconds * SECOND)
        assert {shard.member for shard in live_shards(state, only_run(state))} == members


def test_items_wait_for_a_busy_member_rather_than_go_to_a_suspect():
    state = cluster("a", "b")
    put(state, concurrency=Concurrency(per_node=1))
    suspect(state, "a")
    assert free_capacity(state, job(state)) == 1
    next_slot(state)
    assert free_capacity(state, job(state)) == 0
    suspect(state, "b")
    assert free_capacity(state, job(state)) == 1


@pytest.mark.parametrize(("on", "stays"), [(RetryOn.ANY, False), (RetryOn.SAME_NODE, True)])
def test_a_retry_avoids_a_suspect_unless_it_asks_for_the_same_node(on, stays):
    state = cluster("a", "b")
    put(state, retry=Retry(max=1, on=on))
    next_slot(state)
    first = node_of(state, only_run(state))
    suspect(state, first)
    done(state, finished(only_run(state), AttemptState.FAILED))
    state.now_ms = max(state.now_ms, only_run(state).not_before_ms)
    place(state)
    assert (node_of(state, only_run(state)) == first) is stays


def test_waiting_runs_leave_and_join_the_queue_of_a_suspect_without_further_commands():
    state = cluster("a", "b")
    put(state, overlap=Overlap.ALLOW)
    for _ in range(2 * NODE_UNSTARTED_MAX + 5):
        next_slot(state)
    suspect(state, "a")
    done(state, started(state.runs[next(iter(state.live_attempts["id-a"]))]))
    assert len(state.live_attempts["id-a"]) == NODE_UNSTARTED_MAX
    assert {member: len(queue) for member, queue in state.room_queues.items()} == {"id-b": 5}
    assert Planner(state).plan(state.now_ms) == []
    suspect(state, "a", False)
    assert list(state.room_queues["id-a"]) == list(state.room_queues["id-b"])
    place(state)
    assert len(state.live_attempts["id-a"]) == NODE_UNSTARTED_MAX + 1


def test_a_run_waits_for_the_next_session_of_a_stopping_member():
    state = cluster("a")
    put(state)
    next_slot(state)
    done(state, StopSession("id-a", 1))
    done(state, finished(only_run(state), AttemptState.LOST))
    place(state)
    assert len(only_run(state).attempts) == 1
    done(state, OpenSession(info("a"), 2))
    place(state)
    assert attempt_of(only_run(state)).session == 2


def test_a_contest_does_not_wait_for_a_stopping_member():
    state = cluster("a", "b")
    put(state, mode=Mode.CONTEND)
    next_slot(state)
    done(state, StopSession("id-a", 1))
    assert state.contests[only_run(state).id] == ("id-b",)


def test_an_unmarked_member_gives_a_run_back_only_once_and_only_if_another_can_take_it():
    alone = cluster("a")
    put(alone)
    next_slot(alone)
    assert not can_give_back(alone, "id-a", only_run(alone).id)
    done(alone, StopSession("id-a", 1))
    assert can_give_back(alone, "id-a", only_run(alone).id)

    state, answers = cluster("a", "b"), []
    put(state)
    next_slot(state)
    for _ in range(3):
        state.now_ms = max(state.now_ms, only_run(state).not_before_ms)
        place(state)
        run = only_run(state)
        answers.append(can_give_back(state, attempt_of(run).member, run.id))
        done(state, finished(run, AttemptState.LOST, started_ms=NEVER_STARTED))
    assert answers == [True, True, False]
