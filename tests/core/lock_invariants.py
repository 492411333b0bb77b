"""Invariants of locks and of their waiters."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core import rules
from peercron.core.apply.coordination.locks import waiters_by_client
from peercron.core.cluster_state import ClusterState
from peercron.core.model.leases import LeaseKind
from peercron.core.model.locks import Grant, LockKind


def lock_violations(state: ClusterState) -> Iterator[str]:
    """Check the locks in the state. Yield a sentence for each violation of an invariant."""
    for check in (_holders, _waiters, _indexes, _locks_of_runs):
        yield from check(state)


def valid_grants(state: ClusterState, key: str) -> dict[int, Grant]:
    """Return the grants of a lock without the lost ones."""
    return {token: grant for token, grant in state.lock_grants.get(key, {}).items() if not grant.free_ms}


def _holders(state: ClusterState) -> Iterator[str]:
    """A lock never has too many holders, and the owner of each grant is live."""
    if set(state.locks) != state.lock_grants.keys() | state.lock_waiters.keys():
        yield "`locks` does not have exactly the locks with grants or waiters"
    for key, lock in state.locks.items():
        held = valid_grants(state, key)
        shared = sum(grant.claim.shared for grant in held.values())
        fits = shared == len(held) or len(held) == 1 if lock.kind is LockKind.RW else len(held) <= lock.permits
        if not fits:
            yield f"lock {key} has too many holders: {len(held)}, {shared} of them shared"
        for token, grant in held.items():
            yield from _holder(state, key, token, grant)
    leased = {lease_id for lease_id, lease in state.leases.items() if lease.kind is LeaseKind.LOCK}
    held_tokens = {token for key in state.locks for token in valid_grants(state, key)}
    if not leased <= held_tokens:
        yield f"leases {leased - held_tokens} belong to no valid grant"


def _holder(state: ClusterState, key: str, token: int, grant: Grant) -> Iterator[str]:
    claim, lease = grant.claim, state.leases.get(token)
    if (claim.ttl_ms or claim.client) and (lease is None or f"{lease.namespace}/{lease.name}" != key):
        yield f"grant {token} of lock {key} has no lease"
    if claim.client and claim.client not in state.leases:
        yield f"grant {token} of lock {key} is valid, but its client session has ended"
    run = state.runs.get(claim.run_id)
    attempt = run.live_attempt if run is not None else None
    if claim.run_id and (attempt is None or attempt.token != claim.attempt):
        yield f"grant {token} of lock {key} is valid, but its attempt has ended"
    if not 0 < token <= state.last_token:
        yield f"token {token} of lock {key} is higher than the last token"


def _waiters(state: ClusterState) -> Iterator[str]:
    counted = waiters_by_client(state)
    if not counted.keys() <= state.leases.keys():
        yield f"clients {counted.keys() - state.leases.keys()} have ended, but still have waiters"
    if state.client_waiters is not None and {c: ids for c, ids in state.client_waiters.items() if ids} != counted:
        yield f"`client_waiters` is {state.client_waiters} instead of {counted}"
    for key, waiters in state.lock_waiters.items():
        if list(waiters) != sorted(waiters):
            yield f"the queue of lock {key} is not in order of arrival"
        for id_, waiter in waiters.items():
            if waiter.is_run:
                if waiter.claim.run_id not in state.unplaced:
                    yield f"run {waiter.claim.run_id} is in the queue of lock {key}, but does not wait for a node"
                continue
            member = state.members.get(waiter.member)
            if member is None or not member.open or member.session != waiter.session:
                yield f"waiter {id_} of lock {key} belongs to a member session that is not open"
        is_new = state.index == max(waiters) and len(waiters) == 1 and not waiters[state.index].is_run
        if is_new and key not in state.lock_grants:
            yield f"a new request waits for lock {key}, which is free"
    if state.lock_waiting != sum(map(len, state.lock_waiters.values())):
        yield "`lock_waiting` is not the number of waiters"


def _indexes(state: ClusterState) -> Iterator[str]:
    claims = [
        (key, id_, row.claim)
        for key in state.locks
        for id_, row in [*valid_grants(state, key).items(), *state.lock_waiters.get(key, {}).items()]
    ]
    if {(k, c.request): i for k, i, c in claims} != {
        (key, request): id_ for key, table in state.lock_requests.items() for request, id_ in table.items()
    }:
        yield "`lock_requests` does not match the grants and waiters"
    if {(c.owner_or_run, i): k for k, i, c in claims} != {
        (who, id_): key for who, table in state.lock_owners.items() for id_, key in table.items()
    }:
        yield "`lock_owners` does not match the grants and waiters"
    if state.level in rules.DISTINCT_IDS:
        for key in state.lock_grants.keys() & state.lock_waiters.keys():
            if same := state.lock_grants[key].keys() & state.lock_waiters[key].keys():
                yield f"a grant and a waiter of lock {key} have the same numbers: {same}"


def _locks_of_runs(state: ClusterState) -> Iterator[str]:
    """If a run holds the lock of its job, the lock has the token of the run's live attempt."""
    for run in state.runs.values():
        attempt = run.live_attempt
        for key in state.locks:
            held = [
                token for token, grant in valid_grants(state, key).items() if grant.claim.request == f"run {run.id}"
            ]
            if held and (attempt is None or held != [attempt.token]):
                yield f"run {run.id} holds lock {key} with tokens {held} instead of the token of its attempt"
