"""Locks: the queue of each lock is first come, first served, and each grant has its own fencing token.

A claim is granted at once if there is room and the queue is empty. Otherwise it waits in the queue, or is refused if
the client does not want to wait. A command that removes a grant or a waiter also grants the lock to the first waiter,
if there is room. But if this waiter is a run, the planner must place the run first.

A token is the index of the command that grants the lock, so a command makes at most one grant. The planner proposes a
GrantLock for each further waiter that can hold the lock too, such as a second reader.

A grant that ends without a release is lost. It still blocks the lock until its lock delay is over. The planner then
proposes a GrantLock too.
"""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core import rules
from peercron.core.apply.coordination.leases import CLIENT_ENDS, ENDS, begin_lease, drop_lease, refusal_of_ttl
from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.locks import AcquireLock, ForsakeLock, GrantLock, ReleaseLock
from peercron.core.limits import (
    LEASE_FORM,
    LEASE_MS_MAX,
    LOCK_DELAY_MS_MAX,
    LOCK_WAITERS_MAX,
    LOCK_WAITING_MAX,
    LOCKS_MAX,
    NAME_LENGTH_MAX,
    OWNER_LENGTH_MAX,
    PERMITS_MAX,
    REASON_LENGTH_MAX,
)
from peercron.core.model.leases import Lease, LeaseKind
from peercron.core.model.locks import Claim, Grant, Lock, LockKind, Waiter
from peercron.core.names import is_valid_name
from peercron.core.portable_text import is_printable
from peercron.core.queries.deadlocks import deadlock
from peercron.core.queries.locks import can_grant, first_waiter, grant_due_ms, holder_in_refusal
from peercron.core.queries.nodes.member_names_and_sessions import has_open_session
from peercron.core.reasons import coded, shortened
from peercron.core.row_copies import replace

# Commands


@applies(AcquireLock)
def acquire_lock(state: ClusterState, command: AcquireLock) -> Verdict:
    """Grant the lock, or let the claim wait in the queue. Decode the result with `commands.locks.lock_result`."""
    key = f"{command.namespace}/{command.name}"
    known = state.lock_requests.get(key, {}).get(command.claim.request)
    if known is not None:
        return _acquire_again(state, command, key, known)
    refused = _refusal_of_claim(state, command, key)
    if refused is not None:
        return refused
    lock = Lock(command.kind, command.permits)
    if key not in state.lock_waiters and can_grant(state, key, lock, command.claim):
        state.locks[key] = lock
        token = _grant(state, key, command.claim, served=state.index)
        state.touch_lock(key)
        return Done(state.index, token)
    refused = _refusal_to_wait(state, command, key)
    if refused is not None:
        return refused
    add_waiter(state, key, command.claim, command.member, command.session)
    return Done(state.index, str(state.index))


def _acquire_again(state: ClusterState, command: AcquireLock, key: str, known: int) -> Verdict:
    """Answer a repeated AcquireLock, whose claim already holds the lock or waits for it.

    A ForsakeLock for the earlier AcquireLock can still arrive, and must not cancel the claim. So an accepted
    AcquireLock stores its index in the `served` field. Only a ForsakeLock that names this index can cancel the claim.
    """
    waiter = state.lock_waiters.get(key, {}).get(known)
    present = waiter or state.lock_grants[key][known]
    if present.claim != command.claim:
        return refuse(
            state.index, Refusal.CONFLICT, "lock_request_reused", command.claim.request, present.claim.owner_or_run
        )
    if waiter is None:
        state.lock_grants[key][known] = replace(state.lock_grants[key][known], served=state.index)
        return Done(state.index, known)
    if not command.wait:
        return _locked(state, key)
    state.lock_waiters[key][known] = replace(waiter, served=state.index, member=command.member, session=command.session)
    return Done(state.index, str(known))


@applies(GrantLock)
def grant_lock(state: ClusterState, command: GrantLock) -> Verdict:
    """Grant the lock to the first waiter. Returns the token, or 0 if no waiter got the lock.

    Before that, remove the lost grants that no longer block the lock because their lock delay is over.
    """
    key = f"{command.namespace}/{command.name}"
    at_ms = grant_due_ms(state, key)
    if at_ms is None or at_ms > state.now_ms:
        return refuse(state.index, Refusal.NOT_READY, "lock_not_due", key)
    _serve_queue(state, key)
    return Done(state.index, state.index if state.last_token == state.index else 0)


@applies(ReleaseLock)
def release_lock(state: ClusterState, command: ReleaseLock) -> Verdict:
    """Release the lock. Returns the token."""
    key = f"{command.namespace}/{command.name}"
    grant = state.lock_grants.get(key, {}).get(command.token)
    if grant is None or grant.free_ms:
        return refuse(state.index, Refusal.STALE_TOKEN, "lock_not_held", command.token, key, _holders(state, key))
    _release(state, key, command.token, grant)
    return Done(state.index, command.token)


@applies(ForsakeLock)
def remove_waiter(state: ClusterState, command: ForsakeLock) -> Verdict:
    """Remove a waiter. Returns 0, or the fencing token if the waiter has acquired the lock meanwhile and keeps it."""
    key = f"{command.namespace}/{command.name}"
    waiter = state.lock_waiters.get(key, {}).get(command.waiter)
    if waiter is not None:
        if waiter.served != command.served:
            return refuse(state.index, Refusal.STALE_TOKEN, "waiter_of_newer_request", command.waiter, key)
        drop_waiter(state, key, command.waiter, waiter)
        return Done(state.index, 0)
    grants = state.lock_grants.get(key, {}).items()
    token = next((token for token, grant in grants if grant.waiter == command.waiter and not grant.free_ms), 0)
    if not token:
        return refuse(state.index, Refusal.STALE_TOKEN, "waiter_gone", command.waiter, key)
    grant = state.lock_grants[key][token]
    if not command.release or grant.served != command.served:
        return Done(state.index, token)
    _release(state, key, token, grant)
    return Done(state.index, 0)


# Refusals


def _refusal_of_claim(state: ClusterState, command: AcquireLock, key: str) -> Refused | None:
    """Check the claim, but not whether the lock is free. Returns the refusal, or None if the claim is valid."""
    flaw = _flaw_of_texts(command, state.level) or _flaw_of_numbers(command)
    if flaw:
        return Refused(state.index, Refusal.INVALID, flaw)
    claim, present = command.claim, state.locks.get(key)
    if claim.run_id:
        run = state.runs.get(claim.run_id)
        if run is None or run.live_attempt is None or run.live_attempt.token != claim.attempt:
            return refuse(state.index, Refusal.STALE_TOKEN, "stale_attempt", claim.attempt, claim.run_id)
    if present is not None and (present.kind, present.permits) != (command.kind, command.permits):
        if present.kind is LockKind.SEMAPHORE:
            return refuse(state.index, Refusal.CONFLICT, "lock_is_semaphore", key, present.permits)
        return refuse(state.index, Refusal.CONFLICT, "lock_kind", key, present.kind.value)
    if present is None and len(state.locks) >= LOCKS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_locks", LOCKS_MAX)
    if claim.ttl_ms or claim.client:
        return refusal_of_ttl(state, claim.ttl_ms or LEASE_MS_MAX, claim.client)
    return None


def _flaw_of_texts(command: AcquireLock, level: int) -> str:
    for field, text in (("namespace", command.namespace), ("name", command.name)):
        if not is_valid_name(text):
            return coded("invalid_lock_path", field, NAME_LENGTH_MAX, text[:99])
    claim = command.claim
    if not 0 < len(claim.owner) <= OWNER_LENGTH_MAX or not is_printable(claim.owner, level):
        return coded("invalid_lock_owner", OWNER_LENGTH_MAX)
    if not 0 < len(claim.request) <= NAME_LENGTH_MAX:
        return coded("chars_range", "request", 1, NAME_LENGTH_MAX)
    return ""


def _flaw_of_numbers(command: AcquireLock) -> str:
    claim = command.claim
    if not 1 <= command.permits <= PERMITS_MAX:
        return coded("number_range", "permits", 1, PERMITS_MAX)
    if command.permits > 1 and command.kind is not LockKind.SEMAPHORE:
        return coded("permits_without_semaphore", command.kind.value)
    if claim.shared and command.kind is not LockKind.RW:
        return coded("shared_without_rw", command.kind.value)
    if not 0 <= claim.delay_ms <= LOCK_DELAY_MS_MAX:
        return coded("ms_range", "delay", 0, LOCK_DELAY_MS_MAX)
    if not claim.ttl_ms and not claim.client and not claim.run_id:
        return coded("lock_without_end", LEASE_FORM)
    return ""


def _refusal_to_wait(state: ClusterState, command: AcquireLock, key: str) -> Refused | None:
    """Return why the claim cannot wait in the queue, or None."""
    if not command.wait:
        return _locked(state, key)
    if not has_open_session(state, command.member, command.session):
        return refuse(state.index, Refusal.NOT_READY, "waiter_session_not_open", command.session, command.member)
    if len(state.lock_waiters.get(key, ())) >= LOCK_WAITERS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_waiters_of_lock", LOCK_WAITERS_MAX, key)
    if state.lock_waiting >= LOCK_WAITING_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_waiters", LOCK_WAITING_MAX)
    cycle = deadlock(state, key, command.claim)
    return Refused(state.index, Refusal.DEADLOCK, shortened(cycle, REASON_LENGTH_MAX)) if cycle else None


def _locked(state: ClusterState, key: str) -> Refused:
    waiting = len(state.lock_waiters.get(key, ()))
    if waiting:
        return refuse(state.index, Refusal.LOCKED, "lock_taken_and_waited_for", key, _holders(state, key), waiting)
    return refuse(state.index, Refusal.LOCKED, "lock_taken", key, _holders(state, key))


def _holders(state: ClusterState, key: str) -> str:
    """Return a text that names the lock's newest holder and counts the other holders, or "" if it has no holder."""
    grants = [(token, grant) for token, grant in state.lock_grants.get(key, {}).items() if not grant.free_ms]
    if not grants:
        return ""
    token, name = grants[-1][0], holder_in_refusal(state, key, grants[-1][1].claim)
    if len(grants) > 1:
        return coded("holder_and_others", name, token, len(grants) - 1)
    return coded("holder", name, token)


# Waiters


def add_waiter(state: ClusterState, key: str, claim: Claim, member: str = "", session: int = 0) -> None:
    """Add the claim at the end of the lock's queue. The lock must have a grant or another waiter."""
    state.lock_waiters.setdefault(key, {})[state.index] = Waiter(claim, state.now_ms, state.index, member, session)
    state.lock_waiting += 1
    if claim.client and state.client_waiters is not None:
        state.client_waiters.setdefault(claim.client, {})[state.index] = key
    _index_claim(state, key, claim, state.index)
    state.touch_lock(key)


def drop_waiter(state: ClusterState, key: str, id_: int, waiter: Waiter) -> None:
    """Remove a waiter from the queue, then grant the lock to the first remaining waiter if there is room."""
    _remove_from_queue(state, key, id_, waiter)
    _serve_queue(state, key)


def drop_waiters_of_member(state: ClusterState, member: str | None) -> None:
    """Remove the waiters whose clients are connected to this member.

    The member's session has ended, so it can no longer answer these clients.

    If `member` is None, do this for all members.
    """
    for key in tuple(state.lock_waiters):
        waiters = state.lock_waiters[key].items()
        gone = [(id_, waiter) for id_, waiter in waiters if waiter.member and member in (None, waiter.member)]
        for id_, waiter in gone:
            _remove_from_queue(state, key, id_, waiter)
        if gone:
            _serve_queue(state, key)


def drop_waiters_of_client(state: ClusterState, client: int) -> None:
    """Remove the waiters of a client session that has ended."""
    if state.client_waiters is None:
        state.client_waiters = waiters_by_client(state)
    # Sorted, because the order in `client_waiters` can differ from member to member.
    _drop_waiters(state, sorted(state.client_waiters.pop(client, {}).items()))


def _drop_waiters(state: ClusterState, gone: Sequence[tuple[int, str]]) -> None:
    """Remove these waiters, given as (waiter id, lock key), and then pass their locks on to the remaining waiters.

    All of them are removed first, so that none of them is granted a lock.
    """
    for id_, key in gone:
        _remove_from_queue(state, key, id_, state.lock_waiters[key][id_])
    for key in dict.fromkeys([key for _, key in gone]):
        _serve_queue(state, key)


def waiters_by_client(state: ClusterState) -> dict[int, dict[int, str]]:
    """Compute the index `ClusterState.client_waiters`."""
    found: dict[int, dict[int, str]] = {}
    for key, waiters in state.lock_waiters.items():
        for id_, waiter in waiters.items():
            if waiter.claim.client:
                found.setdefault(waiter.claim.client, {})[id_] = key
    return found


def _remove_from_queue(state: ClusterState, key: str, id_: int, waiter: Waiter) -> None:
    del state.lock_waiters[key][id_]
    if not state.lock_waiters[key]:
        del state.lock_waiters[key]
    state.lock_waiting -= 1
    if waiter.claim.client and state.client_waiters is not None:
        # The client is missing from the index if its session has ended.
        state.client_waiters.get(waiter.claim.client, {}).pop(id_, None)
    _unindex_claim(state, key, waiter.claim, id_)
    state.notify("waiter", "", str(id_))
    if waiter.is_run and (run := state.runs.get(waiter.claim.run_id)) is not None:
        state.touch(run.job_uid)  # if the run still needs the lock, a PlaceRun must queue it again


def _serve_queue(state: ClusterState, key: str) -> None:
    """Remove lost grants whose lock delay is over, and grant the lock to the first waiter if there is room.

    Call this function after a grant or a waiter was removed.
    """
    _drop_expired_grants(state, key)
    first = first_waiter(state, key)
    if first is not None:
        id_, waiter = first
        has_room = can_grant(state, key, state.locks[key], waiter.claim)
        if has_room and waiter.is_run:
            # A run also needs a node, so the planner must place it.
            state.touch_run(state.runs[waiter.claim.run_id])
        elif has_room and _has_token(state, key):
            _remove_from_queue(state, key, id_, waiter)
            _grant(state, key, waiter.claim, served=waiter.served, waiter=id_)
    if key not in state.lock_waiters and key not in state.lock_grants:
        del state.locks[key]
    state.touch_lock(key)


# Grants


def _has_token(state: ClusterState, key: str) -> bool:
    """Return whether the current command can grant the lock to a waiter. If not, the planner proposes a GrantLock.

    The index of the command becomes the fencing token of the grant. So a command can make only one grant. From
    `rules.DISTINCT_IDS` on, it can make none if its index is already the id of a lease, or of a waiter for this lock.
    """
    if state.level in rules.DISTINCT_IDS and (state.index in state.leases or state.index in state.lock_waiters[key]):
        return False
    return state.last_token < state.index


def _grant(state: ClusterState, key: str, claim: Claim, *, served: int, waiter: int = 0) -> int:
    """Grant the lock and return the token. The lock must have room, and this command must not have made a grant yet."""
    token = state.index
    assert token > state.last_token, "each grant needs a new token"
    state.last_token = token
    if claim.ttl_ms or claim.client:
        namespace, _, name = key.partition("/")
        begin_lease(state, Lease(LeaseKind.LOCK, claim.ttl_ms or LEASE_MS_MAX, namespace, name, claim.client))
    state.lock_grants.setdefault(key, {})[token] = Grant(claim, state.now_ms, served, waiter)
    _index_claim(state, key, claim, token)
    return token


def grant_to_attempt(state: ClusterState, key: str, claim: Claim, waiter: int) -> None:
    """Grant the lock to an attempt. The grant has the attempt's token, and ends with the attempt.

    The lock must have room. `waiter`: the run's waiter id in the lock's queue, or 0 if the run did not wait.
    """
    if waiter:
        _remove_from_queue(state, key, waiter, state.lock_waiters[key][waiter])
    _drop_expired_grants(state, key)
    state.locks.setdefault(key, Lock())
    state.lock_grants.setdefault(key, {})[state.index] = Grant(claim, state.now_ms, state.index, waiter)
    _index_claim(state, key, claim, state.index)
    state.touch_lock(key)


def free_locks_of_attempt(state: ClusterState, run_id: str, token: int, *, lost: bool) -> None:
    """Free the locks of an ended attempt, and remove its requests that wait for a lock.

    This covers the job's own lock, and all locks that the attempt's processes requested. If the attempt was lost
    (`lost`), each lock becomes free only after its lock delay.
    """
    if not (held := state.lock_owners.get(f"run {run_id}")):
        return
    claims = tuple(held.items())
    if state.level in rules.DISTINCT_IDS:
        # Remove the waiters before the grants end. Otherwise a lock that becomes free could go to the ended attempt.
        waiters = [(id_, key, state.lock_waiters.get(key, {}).get(id_)) for id_, key in claims]
        _drop_waiters(state, [(id_, key) for id_, key, row in waiters if row and row.claim.attempt == token])
    for id_, key in claims:
        grant = state.lock_grants.get(key, {}).get(id_)
        if grant is not None and grant.claim.attempt == token:
            if lost:
                _drop_lease_of(state, id_, grant)
                _lose(state, key, id_, grant)
            else:
                _release(state, key, id_, grant)
        waiter = state.lock_waiters.get(key, {}).get(id_)
        if waiter is not None and waiter.claim.attempt == token:
            drop_waiter(state, key, id_, waiter)


def _drop_lease_of(state: ClusterState, token: int, grant: Grant) -> None:
    """Remove the lease of a grant, if it has one.

    A grant that lasts until the end of an attempt has no lease. If a lease with the id `token` exists anyway, it must
    stay: it belongs to a key with a TTL, written by the same command that granted the lock.
    """
    if grant.claim.ttl_ms or grant.claim.client or state.level not in rules.DISTINCT_IDS:
        drop_lease(state, token)


def _release(state: ClusterState, key: str, token: int, grant: Grant) -> None:
    _drop_lease_of(state, token, grant)
    _unindex_claim(state, key, grant.claim, token)
    _drop_grant(state, key, token)
    _serve_queue(state, key)


def _end_lease(state: ClusterState, lease_id: int, lease: Lease) -> None:
    key = f"{lease.namespace}/{lease.name}"
    _lose(state, key, lease_id, state.lock_grants[key][lease_id])


def _lose(state: ClusterState, key: str, token: int, grant: Grant) -> None:
    """End a grant that its holder has not released. The grant still blocks the lock until the lock delay is over."""
    state.record_event("lock", "lost", key, owner=grant.claim.owner, token=token)
    _unindex_claim(state, key, grant.claim, token)
    if grant.claim.delay_ms:
        state.lock_grants[key][token] = replace(grant, free_ms=state.now_ms + grant.claim.delay_ms)
    else:
        _drop_grant(state, key, token)
    _serve_queue(state, key)


def _drop_expired_grants(state: ClusterState, key: str) -> None:
    """Remove lost grants whose lock delay is over."""
    for token, grant in tuple(state.lock_grants.get(key, {}).items()):
        if grant.free_ms and grant.free_ms <= state.now_ms:
            _drop_grant(state, key, token)


def _drop_grant(state: ClusterState, key: str, token: int) -> None:
    del state.lock_grants[key][token]
    if not state.lock_grants[key]:
        del state.lock_grants[key]


def _index_claim(state: ClusterState, key: str, claim: Claim, id_: int) -> None:
    """Enter a grant or a waiter into the tables `lock_requests` and `lock_owners`."""
    state.lock_requests.setdefault(key, {})[claim.request] = id_
    state.lock_owners.setdefault(claim.owner_or_run, {})[id_] = key


def _unindex_claim(state: ClusterState, key: str, claim: Claim, id_: int) -> None:
    requests, owned = state.lock_requests[key], state.lock_owners[claim.owner_or_run]
    del requests[claim.request], owned[id_]
    if not requests:
        del state.lock_requests[key]
    if not owned:
        del state.lock_owners[claim.owner_or_run]


ENDS[LeaseKind.LOCK] = _end_lease
CLIENT_ENDS.append(drop_waiters_of_client)
