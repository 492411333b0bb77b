"""LockPlanner proposes commands that grant locks to their waiters."""

from __future__ import annotations

from dataclasses import replace
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.locks import GrantLock, ReleaseLock
from peercron.core.limits import GRANTS_PER_LOCK_MAX
from peercron.core.model.locks import Grant, LockKind, has_room
from peercron.core.planner.constants import REST_MS
from peercron.core.planner.lock_grants import LockPlanner
from peercron.core.queries.locks import grant_due_ms, grantable
from tests.core.apply.coordination.test_locks import ask, read, sem, write
from tests.core.builders import NOW, cluster, done


def apply_plans(state: ClusterState, planner: LockPlanner, now_ms: int = NOW, room: int = 99) -> int:
    """Plan and apply until nothing is left to do. Return the number of commands."""
    count = 0
    planner.observe()
    while grants := planner.plan(now_ms, room):
        for command in grants:
            planner.settle(command, apply(state, command, now_ms), now_ms)
            count += 1
        planner.observe()
    return count


def held(state: ClusterState, key: str) -> list[str]:
    return [grant.claim.owner for grant in state.lock_grants.get(key, {}).values() if not grant.free_ms]


def naive_count(state: ClusterState, key: str, most: int) -> int:
    """Try one waiter after another. Return how many of them can hold the lock beside its holders."""
    grants, count = list(state.lock_grants.get(key, {}).values()), 0
    for waiter in state.lock_waiters.get(key, {}).values():
        if not has_room(state.locks[key], grants, state.now_ms, shared=waiter.claim.shared):
            break
        grants.append(Grant(waiter.claim, state.now_ms, 0))
        count += 1
    return min(most, count)


def writer_and_readers() -> ClusterState:
    """Return a state in which a writer holds the lock and three readers wait."""
    state = cluster("a")
    done(state, write("w"))
    for owner in ("r1", "r2", "r3"):
        done(state, read(owner))
    return state


def release(state: ClusterState, key: str) -> None:
    token = next(token for token, grant in state.lock_grants[key].items() if not grant.free_ms)
    done(state, ReleaseLock(*key.split("/"), token))


def test_readers_behind_a_writer_are_all_granted_with_their_own_tokens() -> None:
    state = writer_and_readers()
    planner = LockPlanner(state)
    assert apply_plans(state, planner) == 0
    release(state, "default/r")  # this also grants the lock to the first reader
    assert apply_plans(state, planner) == 2
    assert held(state, "default/r") == ["r1", "r2", "r3"]
    assert len(state.lock_grants["default/r"]) == 3
    assert len(planner) == 0


def test_a_new_leader_grants_locks_that_were_already_waiting() -> None:
    state = writer_and_readers()
    release(state, "default/r")
    planner = LockPlanner(state)
    assert planner.next_ms() == state.now_ms, "the planner has locks to examine"
    assert apply_plans(state, planner) == 2
    assert planner.next_ms() is None


def test_grants_are_limited_and_proposed_once() -> None:
    state = writer_and_readers()
    release(state, "default/r")
    planner = LockPlanner(state)
    planner.observe()
    (first,) = planner.plan(NOW, 1)
    assert (planner.plan(NOW, 9), len(planner)) == ([], 1)
    planner.settle(first, apply(state, first, NOW), NOW)
    planner.observe()
    assert len(planner.plan(NOW, 9)) == 1


def test_a_lost_grant_is_replaced_after_its_delay() -> None:
    state = cluster("a")
    token = int(done(state, ask("x", delay_ms=500)).value or 0)
    done(state, ask("y"))
    done(state, ExpireLease(token))
    planner = LockPlanner(state)
    assert apply_plans(state, planner) == 0
    assert planner.next_ms() == NOW + 500
    assert apply_plans(state, planner, NOW + 500) == 1
    assert held(state, "default/m") == ["y"]


def test_an_already_granted_lock_is_not_proposed() -> None:
    state = writer_and_readers()
    release(state, "default/r")
    planner = LockPlanner(state)
    planner.observe()
    for _ in range(2):
        done(state, GrantLock("default", "r"))
    assert planner.plan(NOW, 9) == []


@pytest.mark.parametrize(
    ("verdict", "again_ms"),
    [
        (Refused(0, Refusal.INTERNAL, "a bug"), NOW + REST_MS),
        (Refused(0, Refusal.NOT_READY, "a race"), 0),
        (None, 0),
    ],
)
def test_only_unexpected_refusals_cause_a_pause(verdict: Verdict | None, again_ms: int) -> None:
    state = writer_and_readers()
    release(state, "default/r")
    planner = LockPlanner(state)
    planner.observe()
    for command in planner.plan(NOW, 9):
        planner.settle(command, verdict, NOW)
    state.changed_locks = {}
    assert planner.next_ms() == again_ms


def test_a_closed_planner_observes_no_changes() -> None:
    state = cluster("a")
    planner = LockPlanner(state)
    done(state, ask("x"))
    assert state.changed_locks
    planner.close()
    assert state.changed_locks is None


def test_a_run_at_the_front_gets_its_lock_with_its_attempt() -> None:
    """No GrantLock is due, although the lock is free: a run gets its lock together with an attempt."""
    state = cluster("a")
    done(state, ask("x"))
    done(state, ask("y"))
    waiters = state.lock_waiters["default/m"]
    (first,) = waiters
    waiters[first] = replace(waiters[first], claim=replace(waiters[first].claim, run_id="u/1"))
    state.lock_grants["default/m"].clear()
    assert (grantable(state, "default/m", 9), grant_due_ms(state, "default/m")) == (0, None)


def test_a_lock_without_waiters_grants_nothing() -> None:
    assert (grantable(cluster("a"), "default/m", 9), grant_due_ms(cluster("a"), "default/m")) == (0, None)


KINDS = {"default/m": ask, "default/s": sem, "default/r": read}


@settings(max_examples=30)
@given(st.randoms(use_true_random=False))
def test_every_waiter_that_can_hold_the_lock_gets_it(dice: Random) -> None:
    state = cluster("a")
    planner = LockPlanner(state)
    for n in range(40):
        key = dice.choice(tuple(KINDS))
        tokens = [token for token, grant in state.lock_grants.get(key, {}).items() if not grant.free_ms]
        if dice.random() < 0.4 and tokens:
            command = ReleaseLock(*key.split("/"), dice.choice(tokens))
            if dice.random() < 0.3:
                command = ExpireLease(command.token)  # type: ignore[assignment]
        elif key == "default/r" and dice.random() < 0.4:
            command = write(f"o{n}")  # type: ignore[assignment]
        else:
            command = KINDS[key](f"o{n}")  # type: ignore[assignment]
        apply(state, command, NOW)
        for each in state.locks:
            most = dice.randint(1, GRANTS_PER_LOCK_MAX)
            assert grantable(state, each, most) == naive_count(state, each, most)
        if dice.random() < 0.5:
            apply_plans(state, planner, room=dice.randint(1, 5))
            assert all(naive_count(state, each, 1) == 0 for each in state.locks)


def test_after_the_first_reader_the_next_one_can_be_granted_the_lock() -> None:
    state = writer_and_readers()
    release(state, "default/r")
    assert isinstance(apply(state, GrantLock("default", "r"), NOW), Done)


def test_a_semaphore_grants_no_more_than_its_permits() -> None:
    state = cluster("a")
    for owner in "vwxyz":
        done(state, sem(owner))
    assert held(state, "default/s") == ["v", "w"]
    release(state, "default/s")
    apply_plans(state, LockPlanner(state))
    assert held(state, "default/s") == ["w", "x"]
    assert LockKind.SEMAPHORE is state.locks["default/s"].kind


def test_permits_that_become_free_together_are_granted_together() -> None:
    state = cluster("a")
    for owner in "vwxyz":
        done(state, sem(owner, permits=3))
    tokens = list(state.lock_grants["default/s"])
    for token in tokens[:2]:  # two permits become free without a command that could grant them
        del state.lock_grants["default/s"][token]
    assert [grantable(state, "default/s", most) for most in (1, 2, 9)] == [1, 2, 2]


def test_a_lock_that_was_granted_elsewhere_is_no_longer_due() -> None:
    state = cluster("a")
    late, lost = done(state, ask("A", "late", delay_ms=500)).index, done(state, ask("B", "lost", delay_ms=500)).index
    planner = LockPlanner(state)
    for token in (late, lost):
        done(state, ExpireLease(token))
    planner.observe()
    assert planner.next_ms() == NOW + 500
    done(state, GrantLock("default", "lost"), NOW + 500)
    planner.observe()
    assert planner.plan(NOW + 500, 9) == [GrantLock("default", "late")]


def test_a_result_that_arrives_twice_does_not_stop_the_grants_of_a_lock() -> None:
    state = writer_and_readers()
    release(state, "default/r")
    planner = LockPlanner(state)
    planner.observe()
    (grant,) = planner.plan(NOW, 1)
    for _ in range(2):
        planner.settle(grant, None, NOW)
    assert len(planner) == 0
    assert planner.plan(NOW, 1) == [grant]
