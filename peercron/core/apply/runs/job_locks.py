"""Locks of jobs. A run waits in the queue of its job's lock, and holds the lock while it has a live attempt.

A run that must first wait for its start time, its pool or other runs of its job does not join the queue, so that it
does not block others. When a run is first in the queue and the lock is free, the planner proposes a PlaceRun. That
command starts an attempt and grants it the lock. The attempt and the lock grant have the same fencing token.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.coordination.locks import add_waiter, drop_waiter, grant_to_attempt
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import LOCK_DELAY_MS
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run
from peercron.core.queries.attempts.retries import start_delay
from peercron.core.queries.locks import can_queue, claim_of, lock_of, lock_taken, waiter_id_of
from peercron.core.queries.pools.capacity import job_full, pool_full


def join_lock_queue(state: ClusterState, job: Job, run: Run) -> None:
    """Put the run into the queue of its job's lock if the run must wait for this lock.

    Remove the run from the queue if it can take the lock now, or if it must first wait for its start time, its pool or
    other runs of its job. Call `join_pool_queue` before this function.
    """
    if not job.definition.lock:
        return
    others = start_delay(state, job, run) or job_full(state, job, run) or _waits_for_pool(state, job, run)
    if others or not lock_taken(state, job, run):
        leave_lock_queue(state, run)
    elif not waiter_id_of(state, job, run) and can_queue(state, job, run):
        add_waiter(state, lock_of(state, job, run), claim_of(run))


def _waits_for_pool(state: ClusterState, job: Job, run: Run) -> bool:
    if state.level not in rules.POOL_TURNS:
        return bool(pool_full(state, job, run))
    return run.id in state.pool_lines.get(job.definition.pool, ())


def leave_lock_queue(state: ClusterState, run: Run, *, but: str = "") -> None:
    """Remove the run from the queue of any lock that it waits for, except for the lock with the key `but`."""
    held = state.lock_owners.get(f"run {run.id}")
    for id_, key in tuple(held.items()) if held else ():
        waiter = state.lock_waiters.get(key, {}).get(id_)
        if waiter is not None and not waiter.claim.attempt and key != but:
            drop_waiter(state, key, id_, waiter)


def grant_job_lock(state: ClusterState, job: Job, run: Run, token: int) -> None:
    """If the job has a lock, grant it to the attempt with this token. The lock must have room for the attempt."""
    if job.definition.lock:
        grant_to_attempt(
            state, lock_of(state, job, run), claim_of(run, token, LOCK_DELAY_MS), waiter_id_of(state, job, run)
        )
