"""Locks: whether a lock can be granted, and why a run must wait for the lock of its job."""

from __future__ import annotations

from hashlib import sha256
from itertools import islice
from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import LOCK_DIGEST_LENGTH, LOCK_WAITERS_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.locks import Claim, Lock, LockKind, Waiter, has_room
from peercron.core.model.params import variable
from peercron.core.model.runs import Run
from peercron.core.names import is_valid_name
from peercron.core.queries.flows.elements import element_of, params_with_element
from peercron.core.queries.namespaces import namespace_of_uid
from peercron.core.reasons import coded

#: Stands for the holder of a lock that a team must not know. Runs store it, so it never changes.
FOREIGN_HOLDER: Final = "another namespace"


def first_waiter(state: ClusterState, key: str) -> tuple[int, Waiter] | None:
    """Return the id and the row of the first waiter for the lock, or None if the queue is empty."""
    return next(iter(state.lock_waiters.get(key, {}).items()), None)


def can_grant(state: ClusterState, key: str, lock: Lock, claim: Claim) -> bool:
    """Return whether the claim can be granted while the current holders keep the lock."""
    return has_room(lock, state.lock_grants.get(key, {}).values(), state.now_ms, shared=claim.shared)


def grant_due_ms(state: ClusterState, key: str) -> int | None:
    """Return when the next GrantLock command is due for this lock: 0 for now, or an instant.

    Return None if there is nothing to do until the lock or its queue changes.
    """
    first = first_waiter(state, key)
    if first is not None and not first[1].is_run and can_grant(state, key, state.locks[key], first[1].claim):
        return 0
    grants = state.lock_grants.get(key, {}).values()
    return min((grant.free_ms for grant in grants if grant.free_ms), default=None)


def grantable(state: ClusterState, key: str, most: int) -> int:
    """Return how many of the first waiters can get the lock now, at most `most`.

    The result is 0 if the first waiter is a run, because a run gets the lock only when it is assigned to a node.
    """
    first = first_waiter(state, key)
    if first is None or first[1].is_run or not can_grant(state, key, state.locks[key], first[1].claim):
        return 0
    lock, waiters = state.locks[key], state.lock_waiters[key].values()
    if lock.kind is LockKind.RW:
        shared = 0
        for waiter in islice(waiters, most):
            if not waiter.claim.shared:
                break
            shared += 1
        return max(1, shared)
    taken = sum(not grant.free_ms or grant.free_ms > state.now_ms for grant in state.lock_grants.get(key, {}).values())
    return min(most, len(waiters), lock.permits - taken)


def claim_of(run: Run, token: int = 0, delay_ms: int = 0) -> Claim:
    """Return the claim of a run on its job's lock. `token`: the attempt's fencing token, or 0 while the run waits."""
    return Claim(f"run {run.id}", 0, f"run {run.id}", delay_ms=delay_ms, run_id=run.id, attempt=token)


def lock_of(state: ClusterState, job: Job, run: Run) -> str:
    """Return the key of the lock that the run's next attempt holds, or "" if the job has none.

    With `lock_per`, the name ends with the value of that param, or with its digest if that gives no valid name.
    """
    definition = job.definition
    if not definition.lock_per:
        return definition.lock
    value = _value_of_lock(state, definition, run)
    if not is_valid_name(f"{definition.lock.partition('/')[2]}.{value}"):
        value = sha256(value.encode("utf-8", "surrogatepass")).hexdigest()[:LOCK_DIGEST_LENGTH]
    return f"{definition.lock}.{value}"


def _value_of_lock(state: ClusterState, definition: Definition, run: Run) -> str:
    """Return the run's value for `lock_per`. A run that began before an edit may have it under another name."""
    is_per_element = definition.for_each is not None and definition.for_each.param == definition.lock_per
    if is_per_element and (element := element_of(state, run)) is not None:
        return element
    values = {variable(name): value for name, value in params_with_element(state, run)}
    for name in (definition.lock_per, (run.definition or definition).lock_per):
        if (value := values.get(variable(name))) is not None:
            return value
    return dict(definition.params).get(definition.lock_per, "")


def waits_in_lock_queue(state: ClusterState, run_id: str) -> bool:
    """Return whether a queued run is behind another waiter for its lock."""
    for id_, key in state.lock_owners.get(f"run {run_id}", {}).items():
        queue = state.lock_waiters.get(key, {})
        if id_ in queue and queue[id_].claim.run_id and next(iter(queue)) != id_:  # any client can take a run's name
            return True
    return False


def is_first_in_lock_queue(state: ClusterState, run_id: str) -> bool:
    """Return whether a queued run is the first waiter for its lock."""
    firsts = (first_waiter(state, key) for key in state.lock_owners.get(f"run {run_id}", {}).values())
    return any(first is not None and first[1].is_run and first[1].claim.run_id == run_id for first in firsts)


def lock_taken(state: ClusterState, job: Job, run: Run) -> str:
    """Return why the run must wait for its job's lock, or "" if it need not wait."""
    if not job.definition.lock:
        return ""
    key = lock_of(state, job, run)
    first = first_waiter(state, key)
    if first is not None and first[0] != waiter_id_of(state, job, run):
        return coded("lock_queue", key)
    if can_grant(state, key, state.locks.get(key, Lock()), claim_of(run)):
        return ""
    held = [grant.claim for grant in state.lock_grants[key].values() if not grant.free_ms]
    if not held:
        return coded("lock_delayed", key)
    # The run stores this reason, and its team reads it in many places. The team may get its token only later.
    namespace = job.definition.namespace
    is_foreign = state.level in rules.UNNAMED_HOLDERS and namespace_of_claim(state, key, held[-1]) != namespace
    return coded("lock_held", key, FOREIGN_HOLDER if is_foreign else held[-1].owner)


def namespace_of_claim(state: ClusterState, key: str, claim: Claim) -> str:
    """Return the namespace of the run that holds or awaits a lock. A client counts for the namespace of the lock."""
    return namespace_of_uid(state, claim.run_id) if claim.run_id else key.partition("/")[0]


def waiter_id_of(state: ClusterState, job: Job, run: Run) -> int:
    """Return the id under which the run waits in the queue of its job's lock, or 0 if it is not in the queue."""
    if not job.definition.lock:
        return 0
    key = lock_of(state, job, run)
    id_ = state.lock_requests.get(key, {}).get(f"run {run.id}", 0)
    return id_ if id_ in state.lock_waiters.get(key, {}) else 0


def can_queue(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether the command that is being applied can add a waiter to the queue of the job's lock.

    The id of a waiter or a grant is the index of the command that creates it. So one command can add only one
    waiter or one grant to each lock. If a run cannot join the queue now, a later PlaceRun adds the run.
    """
    key = lock_of(state, job, run)
    waiters = state.lock_waiters.get(key, {})
    if state.level in rules.DISTINCT_IDS and state.index in state.lock_grants.get(key, {}):
        return False
    return len(waiters) < LOCK_WAITERS_MAX and state.index not in waiters


def must_join_lock_queue(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether the run must wait for its job's lock, and can now join the queue of the lock."""
    return bool(lock_taken(state, job, run)) and not waiter_id_of(state, job, run) and can_queue(state, job, run)


def finds_lock_queue_full(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether the run needs its job's lock, and the queue of the lock has no room for it."""
    waiters = state.lock_waiters.get(lock_of(state, job, run), ())
    return len(waiters) >= LOCK_WAITERS_MAX and not waiter_id_of(state, job, run)


def blocks_free_lock(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether the run is the first in the queue of its job's lock, and the lock is free.

    If no node can take the run, the run must leave the queue, so that others can get the lock.
    """
    is_first = state.level in rules.BLOCKED_RUNS_LEAVE_LOCKS and bool(waiter_id_of(state, job, run))
    return is_first and not lock_taken(state, job, run)


def holder_in_refusal(state: ClusterState, key: str, claim: Claim) -> str:
    """Return the name of a lock's holder for a client. The lock of a team names no run of another namespace."""
    namespace = key.partition("/")[0]
    is_foreign = namespace_of_claim(state, key, claim) != namespace
    return FOREIGN_HOLDER if is_foreign and _has_team(state, namespace) else claim.owner


def _has_team(state: ClusterState, namespace: str) -> bool:
    confined = (name for token in state.tokens.values() for _, name in token.confined)
    return namespace in state.namespaces or namespace in confined
