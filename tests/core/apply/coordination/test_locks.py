"""Locks: who holds them, in which order they are granted, and what happens when a holder or waiter ends."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core.apply import apply
from peercron.core.apply.coordination import locks
from peercron.core.apply.restores.snapshot_restore import adopt
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused
from peercron.core.commands.leases import CloseClient, ExpireLease, OpenClient
from peercron.core.commands.locks import AcquireLock, ForsakeLock, GrantLock, ReleaseLock
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import LEVEL
from peercron.core.limits import LEASE_MS_MAX
from peercron.core.model.leases import Lease, LeaseKind
from peercron.core.model.locks import Claim, Grant, LockKind, Waiter
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries import deadlocks
from peercron.core.queries.locks import grant_due_ms
from peercron.core.reasons import coded, words
from tests.core.builders import NOW, attempt_of, cluster, done, finished, info, only_run, put, refused
from tests.core.invariants import violations

TTL = 10_000


def ask(
    owner: str, name: str = "m", *, wait: bool = True, kind: LockKind = LockKind.MUTEX, permits: int = 1, **more: Any
) -> AcquireLock:
    """Return a command that asks for a lock. By default, the request is named after the owner and the lock."""
    asked = replace(Claim(owner, TTL, f"{owner}-{name}"), **more)
    return AcquireLock("default", name, asked, wait, kind, permits, "id-a", 1)


def sem(owner: str, permits: int = 2, **more: Any) -> AcquireLock:
    return ask(owner, "s", kind=LockKind.SEMAPHORE, permits=permits, **more)


def read(owner: str, **more: Any) -> AcquireLock:
    return ask(owner, "r", kind=LockKind.RW, shared=True, **more)


def write(owner: str, **more: Any) -> AcquireLock:
    return ask(owner, "r", kind=LockKind.RW, **more)


def take(state: ClusterState, command: AcquireLock, now_ms: int = NOW) -> int:
    """Acquire a free lock and return its token."""
    value = done(state, command, now_ms).value
    assert value == state.index
    return int(value)


def queue(state: ClusterState, command: AcquireLock) -> int:
    """Add a waiter to the queue of a lock, and return the id of the waiter."""
    value = done(state, command).value
    assert isinstance(value, str), f"{command.claim.owner} was granted the lock at once"
    return int(value)


def release(state: ClusterState, name: str, token: int) -> None:
    done(state, ReleaseLock("default", name, token))


def holders(state: ClusterState, name: str = "m") -> dict[str, int]:
    """Return owner -> token of all holders. Lost holders do not count, even while the lock delay blocks the lock."""
    grants = state.lock_grants.get(f"default/{name}", {})
    return {grant.claim.owner: token for token, grant in grants.items() if not grant.free_ms}


def waiters(state: ClusterState, name: str = "m") -> list[str]:
    return [waiter.claim.owner for waiter in state.lock_waiters.get(f"default/{name}", {}).values()]


def settle(state: ClusterState, now_ms: int = NOW) -> None:
    """Grant the locks that are due, as the leader does, until none is due."""
    active = True
    while active:
        active = False
        for key in tuple(state.locks):
            at_ms = grant_due_ms(state, key)
            if at_ms is not None and at_ms <= now_ms:
                done(state, GrantLock(*key.split("/")), now_ms)
                active = True


def test_a_mutex_has_one_holder_and_is_granted_in_order() -> None:
    state = cluster("a")
    token = take(state, ask("A"))
    for owner in "BCD":
        queue(state, ask(owner))
    passed = [token]
    for owner in "BCD":
        release(state, "m", passed[-1])
        assert list(holders(state)) == [owner]
        passed.append(holders(state)[owner])
    assert passed == sorted(set(passed))
    assert state.last_token == passed[-1]
    release(state, "m", passed[-1])
    tables = (state.locks, state.lock_grants, state.lock_waiters, state.lock_requests, state.lock_owners, state.leases)
    assert not any(tables)


def test_a_refusal_names_the_holder() -> None:
    state = cluster("a")
    token = take(state, ask("n1/7/main"))
    verdict = apply(state, ask("B", wait=False), NOW)
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.LOCKED
    assert words(verdict.detail) == f"lock default/m is taken (held by n1/7/main with token {token})"
    assert waiters(state) == []


def test_no_claim_overtakes_the_queue() -> None:
    state = cluster("a")
    tokens = [take(state, sem("A")), take(state, sem("B"))]
    for owner in "CD":
        queue(state, sem(owner))
    done(state, ExpireLease(tokens[0]))
    assert list(holders(state, "s")) == ["B", "C"]
    assert refused(state, sem("E", wait=False)) is Refusal.LOCKED


def test_a_semaphore_has_as_many_holders_as_permits() -> None:
    state = cluster("a")
    for owner in "ABC":
        take(state, sem(owner, permits=3))
    queue(state, sem("D", permits=3))
    assert len(holders(state, "s")) == 3


def test_readers_share_a_lock_and_do_not_starve_writers() -> None:
    state = cluster("a")
    first, second = take(state, read("R1")), take(state, read("R2"))
    queue(state, write("W"))
    queue(state, read("R3"))
    queue(state, read("R4"))
    release(state, "r", first)
    assert list(holders(state, "r")) == ["R2"], (
        "the writer waits for both readers, and the new readers wait for the writer"
    )
    release(state, "r", second)
    assert list(holders(state, "r")) == ["W"]
    release(state, "r", holders(state, "r")["W"])
    assert list(holders(state, "r")) == ["R3"], "one command grants the lock to one waiter"
    assert grant_due_ms(state, "default/r") == 0
    settle(state)
    assert list(holders(state, "r")) == ["R3", "R4"]
    assert refused(state, GrantLock("default", "r")) is Refusal.NOT_READY


def test_a_lock_in_use_cannot_change_its_kind() -> None:
    state = cluster("a")
    token = take(state, sem("A", permits=2))
    for other in (sem("B", permits=3), replace(sem("B"), kind=LockKind.MUTEX, permits=1)):
        verdict = apply(state, other, NOW)
        assert isinstance(verdict, Refused)
        assert verdict.code is Refusal.CONFLICT
        assert "is in use as a semaphore of 2 permits" in words(verdict.detail)
    release(state, "s", token)
    take(state, sem("B", permits=3))


def test_equal_names_in_two_namespaces_are_two_locks() -> None:
    state = cluster("a")
    take(state, ask("A"))
    take(state, replace(ask("B"), namespace="other"))


def test_a_stale_token_releases_nothing() -> None:
    state = cluster("a")
    token = take(state, ask("A"))
    release(state, "m", token)
    other = take(state, ask("B"))
    for stale in (token, other + 1, 0):
        assert refused(state, ReleaseLock("default", "m", stale)) is Refusal.STALE_TOKEN
    assert holders(state) == {"B": other}


def test_a_lost_lock_is_granted_again_after_its_delay() -> None:
    state = cluster("a")
    token = take(state, ask("A", delay_ms=500))
    queue(state, ask("B"))
    done(state, ExpireLease(token))
    assert (holders(state), grant_due_ms(state, "default/m")) == ({}, NOW + 500)
    assert refused(state, ReleaseLock("default", "m", token)) is Refusal.STALE_TOKEN
    assert refused(state, GrantLock("default", "m"), NOW + 499) is Refusal.NOT_READY
    assert refused(state, ask("C", wait=False), NOW + 499) is Refusal.LOCKED
    done(state, GrantLock("default", "m"), NOW + 500)
    assert list(holders(state)) == ["B"]


def test_a_lost_grant_is_removed_even_if_nobody_waits() -> None:
    state = cluster("a")
    done(state, ExpireLease(take(state, sem("A", delay_ms=500))))
    assert grant_due_ms(state, "default/s") == NOW + 500
    assert done(state, GrantLock("default", "s"), NOW + 500).value == 0
    assert state.locks == {}


def test_a_release_has_no_delay() -> None:
    state = cluster("a")
    token = take(state, ask("A", delay_ms=500))
    queue(state, ask("B"))
    release(state, "m", token)
    assert list(holders(state)) == ["B"]


def test_a_repeated_request_is_the_same_claim() -> None:
    state = cluster("a", "b")
    token = take(state, ask("A"))
    assert done(state, ask("A")).value == token
    first, second = queue(state, ask("B")), queue(state, ask("C"))
    elsewhere = replace(ask("B"), member="id-b")
    assert done(state, elsewhere).value == str(first)
    assert waiters(state) == ["B", "C"]
    done(state, ExpireSession("id-a", 1))
    assert list(state.lock_waiters["default/m"]) == [first], (
        f"waiter {second} left with node a, and {first} belongs to node b now"
    )
    assert refused(state, ask("thief", request="A-m")) is Refusal.CONFLICT
    assert refused(state, replace(elsewhere, wait=False)) is Refusal.LOCKED


def test_a_waiter_leaves_with_the_session_of_its_member() -> None:
    for end in (ExpireSession("id-a", 1), OpenSession(info("a"), 2)):
        state = cluster("a", "b")
        token = take(state, ask("A"))
        queue(state, ask("B"))
        queue(state, replace(ask("C"), member="id-b"))
        done(state, end)
        assert (waiters(state), holders(state)) == (["C"], {"A": token})
        assert refused(state, ask("D")) is Refusal.NOT_READY, "D asked through an ended session of node a"


def test_a_removed_waiter_is_skipped() -> None:
    state = cluster("a")
    token = take(state, ask("A"))
    gone = queue(state, ask("B"))
    queue(state, ask("C"))
    done(state, ForsakeLock("default", "m", gone, gone))
    assert refused(state, ForsakeLock("default", "m", gone, gone)) is Refusal.STALE_TOKEN
    release(state, "m", token)
    assert list(holders(state)) == ["C"]


def test_removing_a_waiting_writer_serves_the_readers_behind_it() -> None:
    state = cluster("a")
    take(state, read("R1"))
    writer = queue(state, write("W"))
    queue(state, read("R2"))
    done(state, ForsakeLock("default", "r", writer, writer))
    assert list(holders(state, "r")) == ["R1", "R2"]


def test_removing_a_waiter_that_already_has_the_lock_returns_the_token_or_releases_it() -> None:
    state = cluster("a")
    token = take(state, ask("A"))
    waiter = queue(state, ask("B"))
    release(state, "m", token)
    assert done(state, ForsakeLock("default", "m", waiter, waiter)).value == holders(state)["B"]
    assert done(state, ForsakeLock("default", "m", waiter, waiter, release=True)).value == 0
    assert state.locks == {}


def test_an_outdated_removal_does_not_remove_the_waiter_of_a_newer_request() -> None:
    state = cluster("a", "b")
    token = take(state, ask("A"))
    waiter = queue(state, ask("B"))
    done(state, replace(ask("B"), member="id-b"))
    assert refused(state, ForsakeLock("default", "m", waiter, waiter)) is Refusal.STALE_TOKEN
    release(state, "m", token)
    assert done(state, ForsakeLock("default", "m", waiter, waiter, release=True)).value == holders(state)["B"]


def test_locks_of_a_client_session_end_with_it() -> None:
    state = cluster("a")
    client = int(done(state, OpenClient("batch", TTL)).value or 0)
    take(state, ask("A", client=client, ttl_ms=0))
    take(state, ask("A", "n", client=client))
    queue(state, ask("B"))
    queue(state, ask("C", client=client))
    queue(state, ask("D"))
    done(state, CloseClient(client))
    settle(state)
    assert (list(holders(state)), holders(state, "n")) == (["B"], {})
    release(state, "m", holders(state)["B"])
    assert list(holders(state)) == ["D"], "C's session has ended"
    assert refused(state, ask("E", "x", client=client)) is Refusal.STALE_TOKEN


def test_of_two_locks_that_a_command_frees_the_leader_grants_the_second_one() -> None:
    """The token of a lock is the index of the command that grants it. So one command can grant only one lock."""
    state = cluster("a")
    client = int(done(state, OpenClient("batch", TTL)).value or 0)
    for name in "mn":
        take(state, ask("A", name, client=client))
        queue(state, ask("B", name))
    done(state, CloseClient(client))
    assert (list(holders(state, "m")), list(holders(state, "n"))) == (["B"], [])
    settle(state)
    assert list(holders(state, "n")) == ["B"]


@pytest.mark.parametrize("has_index", [True, False])
def test_waiters_of_a_client_session_leave_with_it(has_index: bool) -> None:
    """Waiting readers are not blocked by a writer whose client has gone."""
    state = cluster("a")
    client, other = (int(done(state, OpenClient("batch", TTL)).value or 0) for _ in "ab")
    reader = {"shared": True}
    take(state, replace(ask("A", **reader), kind=LockKind.RW))
    if has_index:  # the first session that ends creates the index of waiters
        done(state, CloseClient(int(done(state, OpenClient("early", TTL)).value or 0)))
    for owner, more in (("W", {"client": client}), ("V", {"client": client}), ("X", {"client": other}), ("B", reader)):
        queue(state, replace(ask(owner, **more), kind=LockKind.RW))
    done(state, CloseClient(client))
    assert waiters(state) == ["X", "B"]
    done(state, CloseClient(other))
    settle(state)
    assert (waiters(state), list(holders(state))) == ([], ["A", "B"])
    assert violations(state) == []


def test_a_grant_without_a_ttl_lives_as_long_as_its_session() -> None:
    state = cluster("a")
    client = int(done(state, OpenClient("batch", TTL)).value or 0)
    token = take(state, ask("A", client=client, ttl_ms=0))
    assert state.leases[token].ttl_ms == LEASE_MS_MAX


@pytest.mark.parametrize("level", [2, LEVEL])
@pytest.mark.parametrize("outcome", [AttemptState.SUCCEEDED, AttemptState.LOST])
def test_locks_of_an_attempt_end_with_it(outcome: AttemptState, level: int) -> None:
    state = cluster("a")
    state.level = level
    put(state, trigger=ManualTrigger())
    done(state, RunJob("default/job"))
    run = only_run(state)
    bound = {"run_id": run.id, "attempt": attempt_of(run).token, "ttl_ms": 0, "delay_ms": 500}
    take(state, ask("job", **bound))
    take(state, ask("other", "n"))
    queue(state, ask("job", "n", **bound))
    queue(state, ask("B"))
    done(state, finished(run, outcome))
    assert (waiters(state, "n"), list(holders(state))) == ([], [] if outcome is AttemptState.LOST else ["B"])
    settle(state, NOW + 500)
    assert list(holders(state)) == ["B"]
    assert refused(state, ask("job", "x", **bound)) is Refusal.STALE_TOKEN
    assert violations(state) == []


def test_the_claim_that_would_close_a_deadlock_is_refused() -> None:
    state = cluster("a")
    for owner, name in (("A", "x"), ("B", "y"), ("C", "z")):
        take(state, ask(owner, name))
    queue(state, ask("A", "y"))
    queue(state, ask("B", "z"))
    verdict = apply(state, ask("C", "x"), NOW)
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.DEADLOCK
    assert words(verdict.detail) == (
        "C waits for default/x, which A holds; A waits for default/y, which B holds; "
        "B waits for default/z, which C holds"
    )
    assert waiters(state, "x") == []


def test_a_deadlock_of_three_runs_is_found() -> None:
    """The processes of a run may use different owner names. The search treats them as one owner: the run."""
    state = cluster("a")
    bound = []
    for name in "xyz":
        put(state, name, trigger=ManualTrigger())
        done(state, RunJob(f"default/{name}"))
        run = only_run(state, name)
        bound.append({"run_id": run.id, "attempt": attempt_of(run).token, "ttl_ms": 0})
        take(state, ask(f"holds-{name}", name, **bound[-1]))
    queue(state, ask("w1", "y", **bound[0]))
    queue(state, ask("w2", "z", **bound[1]))
    assert refused(state, ask("w3", "x", **bound[2])) is Refusal.DEADLOCK


def test_waiting_for_a_lock_that_the_same_owner_holds_is_a_deadlock() -> None:
    state = cluster("a")
    take(state, ask("A"))
    assert refused(state, ask("A", request="again")) is Refusal.DEADLOCK
    take(state, read("R"))
    assert refused(state, write("R", request="up")) is Refusal.DEADLOCK


def test_a_deadlock_through_the_queue_is_found() -> None:
    """A reader behind a waiting writer waits for that writer, and so for the reader that holds the lock."""
    state = cluster("a")
    take(state, read("R1"))
    take(state, ask("R2", "y"))
    queue(state, write("W"))
    queue(state, read("R2"))
    verdict = apply(state, ask("R1", "y"), NOW)
    assert isinstance(verdict, Refused)
    assert words(verdict.detail) == (
        "R1 waits for default/y, which R2 holds; R2 waits for default/r, and W is ahead of it in the queue; "
        "W waits for default/r, which R1 holds"
    )


def test_a_semaphore_with_another_holder_is_not_a_deadlock() -> None:
    """A waits for a semaphore that B and C hold, and B waits for A. C can still release its permit."""
    state = cluster("a")
    take(state, ask("A", "x"))
    take(state, sem("B"))
    take(state, sem("C"))
    queue(state, sem("A"))
    queue(state, ask("B", "x"))
    assert refused(state, ask("C", "x")) is Refusal.DEADLOCK, "now no holder can release its permit"


def test_a_writer_needs_all_readers_to_release() -> None:
    """W holds lock x, and waits until the readers R1 and R2 release lock r. If R1 then waited for x, W would wait for
    ever, even if R2 released r.
    """
    state = cluster("a")
    take(state, ask("W", "x"))
    take(state, read("R1"))
    take(state, read("R2"))
    queue(state, write("W"))
    assert refused(state, ask("R1", "x")) is Refusal.DEADLOCK


def test_waiting_for_a_lost_grant_is_not_a_deadlock() -> None:
    state = cluster("a")
    token = take(state, ask("A", "x", delay_ms=500))
    take(state, ask("B", "y"))
    done(state, ExpireLease(token))
    queue(state, ask("B", "x"))
    queue(state, ask("A", "y"))


def test_the_search_for_a_deadlock_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deadlocks, "DEADLOCK_WAITS_MAX", 1)
    state = cluster("a")
    for owner, name in (("A", "x"), ("B", "y"), ("C", "z")):
        take(state, ask(owner, name))
    queue(state, ask("A", "y"))
    queue(state, ask("B", "z"))
    queue(state, ask("C", "x"))  # the search stops before it finds this deadlock, so the requests will time out


@pytest.mark.parametrize(
    ("field_", "wrong"),
    [
        ("namespace", replace(ask("A"), namespace="a b")),
        ("name", ask("A", "a/b")),
        ("owner", ask("", request="r")),
        ("owner", ask("a\nb")),
        ("request", ask("A", request="")),
        ("permits", sem("A", permits=0)),
        ("permits", ask("A", permits=2)),
        ("shared", ask("A", shared=True)),
        ("delay", ask("A", delay_ms=-1)),
        ("ttl", ask("A", ttl_ms=0)),
        ("ttl", ask("A", ttl_ms=5)),
    ],
)
def test_a_refusal_names_the_invalid_field(field_: str, wrong: AcquireLock) -> None:
    verdict = apply(cluster("a"), wrong, NOW)
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.INVALID
    assert words(verdict.detail).split(":")[0] == field_


def test_the_numbers_of_locks_and_waiters_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(locks, "LOCKS_MAX", 1)
    monkeypatch.setattr(locks, "LOCK_WAITERS_MAX", 1)
    state = cluster("a")
    take(state, ask("A"))
    queue(state, ask("B"))
    assert refused(state, ask("C")) is Refusal.LIMIT
    assert refused(state, ask("A", "other")) is Refusal.LIMIT
    monkeypatch.setattr(locks, "LOCK_WAITERS_MAX", 9)
    monkeypatch.setattr(locks, "LOCK_WAITING_MAX", 1)
    assert refused(state, ask("C")) is Refusal.LIMIT


def test_a_release_notifies_only_the_waiter_that_gets_the_lock() -> None:
    state = cluster("a")
    token = take(state, ask("A"))
    ids = [queue(state, ask(owner)) for owner in "BCD"]
    state.changed_resources, state.changed_locks = {}, {}
    release(state, "m", token)
    assert state.changed_resources == {("waiter", "", str(ids[0])): None, ("lock", "default", "m"): None}
    assert state.changed_locks == {"default/m": None}


def test_after_a_restore_locks_are_held_and_queues_are_empty() -> None:
    old = cluster("a")
    token = take(old, ask("A"))
    queue(old, ask("B"))
    new = cluster("n")
    adopt(new, old)
    assert (holders(new), waiters(new), violations(new)) == ({"A": token}, [], [])


@dataclass
class NaiveLock:
    """A simple lock, to compare the real one with."""

    kind: LockKind
    permits: int
    #: (owner, shared) of each holder.
    held: list[tuple[str, bool]] = field(default_factory=list)
    #: (end of the lock delay, shared) of each lost grant. Until then, it counts as held.
    lost: list[tuple[int, bool]] = field(default_factory=list)
    #: (owner, shared) of each waiter, in order.
    waits: list[tuple[str, bool]] = field(default_factory=list)

    def fits(self, shared: bool) -> bool:
        inside = [each for _, each in self.held] + [each for _, each in self.lost]
        if self.kind is LockKind.RW:
            return not inside or (shared and all(inside))
        return len(inside) < self.permits

    def pass_on(self, now_ms: int) -> None:
        self.lost = [(until_ms, shared) for until_ms, shared in self.lost if until_ms > now_ms]
        while self.waits and self.fits(self.waits[0][1]):
            self.held.append(self.waits.pop(0))


KINDS = [(LockKind.MUTEX, 1), (LockKind.SEMAPHORE, 1), (LockKind.SEMAPHORE, 3), (LockKind.RW, 1)]
DELAY = 700


@settings(max_examples=60)
@given(st.sampled_from(KINDS), st.randoms(use_true_random=False))
def test_locks_behave_like_a_naive_implementation(what: tuple[LockKind, int], dice: Random) -> None:
    state, naive, now_ms, waiter_ids = cluster("a"), NaiveLock(*what), NOW, dict[str, int]()
    for step in range(60):
        now_ms += dice.choice((0, 0, 300, 1_000))
        naive.pass_on(now_ms)
        settle(state, now_ms)
        name, shared = f"o{step}", what[0] is LockKind.RW and dice.random() < 0.6
        held = holders(state)
        match dice.choice(("acquire", "acquire", "acquire", "try", "release", "lose", "leave")):
            case "acquire":
                asked = ask(name, kind=what[0], permits=what[1], shared=shared, delay_ms=DELAY)
                answer = done(state, asked, now_ms).value
                naive.waits.append((name, shared))
                naive.pass_on(now_ms)
                assert isinstance(answer, int) == (naive.held[-1:] == [(name, shared)])
                waiter_ids |= {name: int(answer)} if isinstance(answer, str) else {}
            case "try":
                asked = ask(name, wait=False, kind=what[0], permits=what[1], shared=shared, delay_ms=DELAY)
                got = isinstance(apply(state, asked, now_ms), Done)
                assert got == (not naive.waits and naive.fits(shared))
                naive.held += [(name, shared)] if got else []
            case "release" | "lose" as action if held:
                owner, token = dice.choice(list(held.items()))
                gone = next(each for each in naive.held if each[0] == owner)
                naive.held.remove(gone)
                if action == "lose":
                    naive.lost.append((now_ms + DELAY, gone[1]))
                done(state, ExpireLease(token) if action == "lose" else ReleaseLock("default", "m", token), now_ms)
            case "leave" if naive.waits:
                owner, shared = dice.choice(naive.waits)
                naive.waits.remove((owner, shared))
                done(state, ForsakeLock("default", "m", waiter_ids[owner], waiter_ids[owner]), now_ms)
        naive.pass_on(now_ms)
        settle(state, now_ms)
        assert (list(holders(state)), waiters(state)) == ([o for o, _ in naive.held], [o for o, _ in naive.waits])
        assert violations(state) == []


def test_a_refusal_names_the_newest_holder_and_counts_the_others() -> None:
    state = cluster("a")
    lost = take(state, sem("A", permits=3, delay_ms=500))
    done(state, ExpireLease(lost))
    assert apply(state, ReleaseLock("default", "s", lost), NOW).detail == coded("lock_not_held", lost, "default/s", "")  # type: ignore[union-attr]
    take(state, sem("B", permits=3))
    newest = take(state, sem("C", permits=3))
    queue(state, sem("D", permits=3))
    verdict = apply(state, sem("E", permits=3, wait=False), NOW)
    holder = coded("holder_and_others", "C", newest, 1)
    assert verdict == Refused(state.index, Refusal.LOCKED, coded("lock_taken_and_waited_for", "default/s", holder, 1))


def test_a_semaphore_can_have_one_permit() -> None:
    state = cluster("a")
    take(state, sem("A", permits=1))
    queue(state, sem("B", permits=1))


def test_a_run_that_still_waits_for_a_node_cannot_hold_a_lock() -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger(), nodes=("b",))
    run_id = str(done(state, RunJob("default/job")).value)
    assert refused(state, ask("job", run_id=run_id, attempt=0, ttl_ms=0)) is Refusal.STALE_TOKEN


def test_a_grant_and_a_waiter_are_recorded_as_a_whole() -> None:
    state = cluster("a")
    token = take(state, ask("A"), NOW + 1)
    waiter = queue(state, ask("B"))
    assert state.lock_grants == {"default/m": {token: Grant(ask("A").claim, NOW + 1, served=token)}}
    assert state.lock_waiters == {"default/m": {waiter: Waiter(ask("B").claim, NOW + 1, waiter, "id-a", 1)}}
    assert state.lock_requests == {"default/m": {"A-m": token, "B-m": waiter}}
    assert state.leases == {token: Lease(LeaseKind.LOCK, TTL, "default", "m")}
    done(state, ReleaseLock("default", "m", token), NOW + 2)
    second = state.index
    assert state.lock_grants == {"default/m": {second: Grant(ask("B").claim, NOW + 2, served=waiter, waiter=waiter)}}
    assert (state.lock_waiters, state.lock_waiting, list(state.leases)) == ({}, 0, [second])


def test_an_ended_attempt_gets_no_permit_that_it_has_released_itself() -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger())
    done(state, RunJob("default/job"))
    run = only_run(state)
    of_run = {"run_id": run.id, "attempt": attempt_of(run).token, "ttl_ms": 0}
    take(state, sem("first process", **of_run))
    take(state, sem("other"))
    queue(state, sem("second process", **of_run))
    queue(state, sem("next"))
    done(state, finished(run))
    assert list(holders(state, "s")) == ["other", "next"]


def test_a_client_session_can_withdraw_its_request() -> None:
    state = cluster("a")
    client = int(done(state, OpenClient("batch", TTL)).value or 0)
    take(state, ask("A"))
    waiter = queue(state, ask("B", client=client))
    done(state, ForsakeLock("default", "m", waiter, waiter))
    assert (waiters(state), violations(state)) == ([], [])
