"""A request for a lock causes a deadlock only if its wait would close a cycle of waits."""

from __future__ import annotations

import sys
from itertools import pairwise
from random import Random
from types import FrameType

import pytest

from peercron.core.apply import apply
from peercron.core.apply.coordination.locks import add_waiter
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refused
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.locks import AcquireLock, GrantLock, ReleaseLock
from peercron.core.limits import DEADLOCK_NAMED_MAX
from peercron.core.queries.deadlocks import deadlock
from peercron.core.reasons import words
from tests.core.apply.coordination.test_locks import ask, read, sem, write
from tests.core.builders import NOW, cluster, done


def claim(text: str) -> AcquireLock:
    """Return the request that two letters stand for: "Ax" means that the owner A asks for the lock x.

    The letters r and w stand for the same lock: r asks for it as a reader, and w as a writer. The letter s stands for a
    semaphore with two permits, and all other letters for mutexes.
    """
    owner, lock = text
    special = {"r": read, "w": write, "s": sem}
    return special[lock](owner) if lock in special else ask(owner, lock)


def after(steps: str) -> ClusterState:
    state = cluster("a")
    for text in steps.split():
        done(state, claim(text))
    return state


@pytest.mark.parametrize(
    ("steps", "asked", "found"),
    [
        ("Ax", "Bx", False),
        ("Ax By", "Bx", False),
        ("Ax By Ay", "Bx", True),
        ("Ax By Ay", "Cx", False),
        ("Ax By Bx", "Cy", False),
        ("Ax By Cx", "Cy", False),
        ("Wr Rx", "Wx", False),
        ("Ww Rx Wx", "Rr", True),
        ("Ar Bx Ax", "Bw", True),
        ("Ar Cr Bx Ax", "Bw", True),
        ("Ar Bx Ax", "Br", False),
        ("Ax Bs Cs Bx", "As", False),
        ("Ax Bs Cs Bx Cx", "As", True),
        ("Ax Bs Cs Ds Bx", "As", False),
        ("Ax Bs Cs Ds Bx Dx", "As", True),
        ("Ax Bs Cs As Bx", "Cx", True),
    ],
)
def test_a_wait_is_a_deadlock_if_nobody_in_its_cycle_can_proceed(steps: str, asked: str, found: bool) -> None:
    wanted = claim(asked)
    assert bool(deadlock(after(steps), f"{wanted.namespace}/{wanted.name}", wanted.claim)) is found


@pytest.mark.parametrize("size", [DEADLOCK_NAMED_MAX, DEADLOCK_NAMED_MAX + 2])
def test_a_long_cycle_is_named_in_part(size: int) -> None:
    owners = "ABCDEFGHIJKL"[:size]
    state = after(" ".join(f"{owner}{owner.lower()}" for owner in owners))
    for owner, following in pairwise(owners):
        done(state, ask(owner, following.lower()))
    found = words(deadlock(state, "default/a", ask(owners[-1], "a").claim)).split("; ")
    assert found[0] == f"{owners[-1]} waits for default/a, which A holds"
    assert found[DEADLOCK_NAMED_MAX:] == ([] if size == DEADLOCK_NAMED_MAX else ["and 2 more"])


@pytest.mark.parametrize("seed", range(40))
def test_a_wait_is_a_deadlock_if_it_lasts_although_everybody_else_releases_their_locks(seed: int) -> None:
    random, state = Random(seed), cluster("a")
    for _ in range(20):
        owner = random.choice([name for name in "ABCDEFGH" if not waits(state, name)])
        wanted = claim(owner + random.choice("xyzrws"))
        key = f"{wanted.namespace}/{wanted.name}"
        if isinstance(apply(state, wanted, NOW), Refused):
            add_waiter(state, key, wanted.claim)  # let the owner wait although this was refused
            assert not ends(state, owner)
            return
    waiting = [name for name in "ABCDEFGH" if waits(state, name)]
    assert all(ends(state, name) for name in waiting)


def test_a_writer_waits_for_all_readers_although_another_reader_is_ahead_in_the_queue() -> None:
    state = after("Ww Ar Rr Bx Ax")
    (token,) = state.lock_grants["default/r"]
    # W releases the lock, and A gets it as a reader. The other reader, R, still waits, because one command grants a
    # lock to one waiter only.
    done(state, ReleaseLock("default", "r", token))
    assert deadlock(state, "default/r", write("B").claim)
    assert not deadlock(state, "default/r", read("B").claim)


def test_an_owner_that_has_lost_a_lock_does_not_block_others() -> None:
    """A lock that its owner has lost is free after `delay_ms`, so the next waiter gets it soon."""
    state = cluster("a")
    token = int(done(state, ask("A", "x", delay_ms=500)).value or 0)
    done(state, ask("B", "y"))
    done(state, ask("A", "y"))
    assert deadlock(state, "default/x", ask("B", "x").claim)
    done(state, ExpireLease(token))
    assert not deadlock(state, "default/x", ask("B", "x").claim)


def waits(state: ClusterState, owner: str) -> bool:
    return any(id_ in state.lock_waiters.get(key, {}) for id_, key in state.lock_owners.get(owner, {}).items())


def ends(state: ClusterState, owner: str) -> bool:
    """Let all owners that do not wait release their locks, again and again. Return whether `owner` gets its lock."""
    for _ in range(20):
        for name in "ABCDEFGH":
            for token, key in () if waits(state, name) else tuple(state.lock_owners.get(name, {}).items()):
                done(state, ReleaseLock("default", key.partition("/")[2], token))
        for key in tuple(state.lock_waiters):
            apply(state, GrantLock("default", key.partition("/")[2]), NOW)
    return not waits(state, owner)


def test_the_search_takes_time_in_proportion_to_the_queue() -> None:
    assert calls_of_search(waiters=200) < 5 * calls_of_search(waiters=50)


def calls_of_search(waiters: int) -> int:
    """Return how many function calls a search for a deadlock takes if each waiter also holds a lock of its own."""
    state = cluster("a")
    done(state, ask("holder"))
    for n in range(waiters):
        done(state, ask(f"owner{n}"))
        done(state, ask(f"owner{n}", f"own{n}"))
    done(state, ask("last", "own"))
    calls = 0

    def count(_frame: FrameType, event: str, _argument: object) -> None:
        nonlocal calls
        calls += event == "call"

    sys.setprofile(count)
    try:
        assert not deadlock(state, "default/m", ask("last").claim)
    finally:
        sys.setprofile(None)
    return calls
