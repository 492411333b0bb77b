"""Granting attempts: what a run has to wait for, and what changes when it waits or starts."""

from __future__ import annotations

from collections.abc import Callable, Collection

from peercron.core import rules
from peercron.core.apply.pools.node_capacity_queues import stop_waiting, wait_for_room
from peercron.core.apply.pools.pool_queues import count_grant, join_pool_queue, leave_pool_queue
from peercron.core.apply.runs.job_locks import grant_job_lock, join_lock_queue, leave_lock_queue
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.placement.shard_actions import SHARED, shard_before
from peercron.core.queries.attempts.retries import start_delay
from peercron.core.queries.jobs.revisions import number_for_run
from peercron.core.queries.locks import lock_of, lock_taken
from peercron.core.queries.nodes.member_names_and_sessions import name_to_store
from peercron.core.queries.pools.capacity import job_full, occupy, pool_full
from peercron.core.queries.runs.counted_shards import is_event
from peercron.core.queries.slots.admission import review_pending
from peercron.core.reasons import coded, stored
from peercron.core.reconciler.lost_after import granted_lost_after_ms
from peercron.core.row_copies import replace

NEXT_GRANT = coded("waits_for_grant")


def held_up(state: ClusterState, job: Job, run: Run) -> str:
    """Return why the run must wait, or "" if it needs nothing but a free node.

    A run that is split into shards waits only for jitter or a retry pause. It makes no attempts of its own, so the
    other HURDLES apply only to its shards.
    """
    hurdles = (start_delay,) if is_shared(job, run) else HURDLES
    for hurdle in hurdles:
        if reason := hurdle(state, job, run):
            return reason
    return ""


def is_shared(job: Job, run: Run) -> bool:
    """Return whether the run is split into shards (modes parallel and contend). False for a shard itself."""
    return not run.parent and (run.definition or job.definition).mode in SHARED


def _no_grant_left(state: ClusterState, job: Job, run: Run) -> str:
    waiters = state.lock_waiters.get(lock_of(state, job, run), ()) if job.definition.lock else ()
    if state.index in waiters and state.level in rules.LOCK_WAITERS_TAKE_ROOM:
        return NEXT_GRANT  # the grant would have the id of the waiter that this command has added
    return NEXT_GRANT if state.last_token == state.index or (state.ended and awaits_followers(state, job)) else ""


def awaits_followers(state: ClusterState, job: Job) -> bool:
    """Return whether the job's pool keeps its free places until the current command has created the next steps."""
    has_order = bool(job.definition.pool) and state.level in rules.POOL_ORDER
    return has_order and any(end.job_key in state.followers for end in state.ended)


def _node_before(state: ClusterState, job: Job, run: Run) -> str:
    before = state.runs.get(shard_before(state, run)) if run.parent else None
    return coded("shard_before", name_to_store(state, before.member)) if before is not None else ""


#: Functions that check whether a run must wait, in the order in which they are called. Each returns the reason to wait,
#: or "" if it finds none.
HURDLES: tuple[Callable[[ClusterState, Job, Run], str], ...] = (
    start_delay,
    review_pending,
    job_full,
    pool_full,
    lock_taken,
    _node_before,
    _no_grant_left,
)


def wait(state: ClusterState, run: Run, reason: str, busy: Collection[str] = ()) -> None:
    """Record that the run waits, and why. If it waits for a pool, a lock or a busy node, it joins the matching queue.

    `busy`: ids of the members that the run waits for because they have no free capacity.
    """
    state.unplaced.setdefault(run.id, state.index)
    kept = stored(state.level, reason)
    if run.reason != kept:
        state.runs[run.id] = replace(run, reason=kept)
    wait_for_room(state, run.id, busy)
    if run.parent in state.shard_counts:
        state.touch_run(run)
    job = state.jobs[run.job_uid]
    if not is_shared(job, run):
        join_pool_queue(state, run)
        join_lock_queue(state, job, run)
    elif state.level in rules.SHARDS_QUEUE_INSTEAD:  # the shards of the run join the queues instead
        leave_pool_queue(state, run)
        leave_lock_queue(state, run)


def grant(state: ClusterState, job: Job, run: Run, member: Member, why: str) -> None:
    """Assign a new attempt of the run to this member. `why`: the reason for choosing the member."""
    token, holder = state.index, member.info.id
    assert token > state.last_token, "each attempt needs a new token"
    attempt = Attempt(
        n=len(run.attempts) + 1,
        member=holder,
        session=member.session,
        token=token,
        state=AttemptState.ASSIGNED,
        assigned_ms=state.now_ms,
        why=stored(state.level, why) if state.level in rules.PLACEMENT_REASONS else "",
    )
    definition = run.definition or job.definition
    if definition.pool != job.definition.pool and state.level in rules.POOL_ORDER:
        # The attempt must count against the job's current pool, because that pool has given it the place.
        definition = replace(definition, pool=job.definition.pool)
    granted = replace(
        run,
        state=RunState.RUNNING,
        attempts=(*run.attempts, attempt),
        reason="",
        definition=definition,
        revision_number=number_for_run(state, job, run),
        not_before_ms=0,
    )
    if lost_after_ms := granted_lost_after_ms(state, granted):
        granted = replace(granted, attempts=(*run.attempts, replace(attempt, lost_after_ms=lost_after_ms)))
    state.runs[run.id] = granted
    stop_waiting(state, run.id)
    occupy(state, granted, holder)
    count_grant(state, granted)
    leave_pool_queue(state, run)
    grant_job_lock(state, job, run, token)
    state.live_attempts.setdefault(holder, {})[run.id] = token
    state.last_token = token
    state.touch_worker(holder)
    if run.parent in state.shard_counts:
        state.shard_tokens[token] = run.id
        state.touch_run(run)
    record_step(state, run, "assigned", node=member.info.name, attempt=attempt.n, token=token)


def record_step(state: ClusterState, run: Run, what: str, **facts: str | int) -> None:
    """Record an event of a run or a shard. If the run has many shards, most of their steps only count in statistics."""
    facts = {"run": run.id, **facts}
    if not run.parent or is_event(run, what):
        state.record_facts("run", what, run.job_key, facts)
    elif state.statistics is not None:
        state.statistics.count_event("run", what, run.job_key, facts)
