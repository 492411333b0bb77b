"""Keeps the order of a pool: no run gets a place while a run with a smaller rank could use it.

The pool's queue alone is not enough. A run that has waited for its lock or for a node is not in it, and two runs that
both have a place may need the same lock, or the last room on a node.
"""

from __future__ import annotations

from itertools import islice

from peercron.core import placement
from peercron.core.apply.runs.attempt_grants import held_up, is_shared
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import POOL_RUNS_COMPARED_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run
from peercron.core.placement.shard_actions import shard_problem
from peercron.core.queries.locks import waits_in_lock_queue
from peercron.core.queries.pools.capacity import has_room_for, job_full, node_full
from peercron.core.queries.pools.queues import pool_index, rank_of
from peercron.core.queries.slots.admission import turn_has_come


def earlier_run(state: ClusterState, job: Job, run: Run, *, can_start: bool = False) -> Run | None:
    """If the run could start now, return the first run before it in its pool that could too. Otherwise return None.

    `can_start`: the caller has already found that the run could start.
    """
    name = job.definition.pool
    if name not in state.pool_ranks or is_shared(job, run):
        return None
    waiting = pool_index(state, name).waiting
    ahead = waiting.ahead_of(rank_of(state, name, run))
    if not ahead or not (can_start or (not held_up(state, job, run) and _has_node(state, job, run))):
        return None
    blocked = set[str]()
    for _, run_id in islice(waiting.entries, ahead):
        other = state.runs[run_id]
        alike = other.id if other.attempts or other.member else other.parent or other.job_uid
        if alike in blocked or waits_in_lock_queue(state, run_id):
            continue
        its_job = state.jobs[other.job_uid]
        if job_full(state, its_job, other) or not _has_node(state, its_job, other):
            blocked.add(alike)
        elif held_up(state, its_job, other) or not (other.parent or turn_has_come(state, its_job, other)):
            blocked.add(run_id)
        else:
            return other
        if len(blocked) >= POOL_RUNS_COMPARED_MAX:
            break
    return None


def _has_node(state: ClusterState, job: Job, run: Run) -> bool:
    if not run.is_pinned_shard:
        return placement.choose(state, job, run).member is not None
    definition = run.definition or job.definition
    is_barred = node_full(state, definition, run.member) or shard_problem(state, definition, run)
    return not is_barred and has_room_for(state, run.id, run.member)
