"""Applies PlaceRun: starts a waiting run on a node, or updates the reason why the run waits."""

from __future__ import annotations

from peercron.core import placement, rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.pools.pool_order import earlier_run
from peercron.core.apply.pools.pool_queues import is_missing_in_pool_queue
from peercron.core.apply.runs.attempt_grants import held_up, is_shared
from peercron.core.apply.runs.runs import advance, end, end_too_late, place, settle, shard_waits_for, start
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.runs import PlaceRun
from peercron.core.limits import REASON_LENGTH_MAX, SHARDS_PER_PLACEMENT_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run, RunState
from peercron.core.placement.shard_actions import shard_id
from peercron.core.queries.locks import blocks_free_lock, must_join_lock_queue
from peercron.core.queries.pools.capacity import awaited_members, blocks_pool
from peercron.core.queries.runs.lookups import find_run
from peercron.core.queries.slots.admission import turn_has_come
from peercron.core.queries.slots.late_starts import why_too_late
from peercron.core.reasons import shortened


def barrier_is_due(state: ClusterState, run: Run) -> bool:
    """Return whether the run's shards have waited at their barrier until its timeout (mode parallel with `sync`)."""
    return not run.parent and not run.opened_ms and 0 < run.barrier_by_ms <= state.now_ms and run.id in state.runs


def _waits_for_room(state: ClusterState, job: Job, run: Run) -> str:
    """Return why no node has room for the run, or "" if the run is not waiting for room on a node."""
    if state.level not in rules.NODE_CAPACITY:
        return ""
    if run.is_pinned_shard:
        return shard_waits_for(state, run)
    if run.id in state.pool_lines.get(job.definition.pool, ()) or not placement.members_to_wait_for(state, job, run):
        return ""
    return placement.ALL_BUSY


def _is_simple(job: Job, run: Run) -> bool:
    """Return whether the run is neither a shard nor split into shards, and its job sets no `order` of nodes."""
    return not run.parent and not is_shared(job, run) and not (run.definition or job.definition).order


@applies(PlaceRun)
def place_run(state: ClusterState, command: PlaceRun) -> Verdict:
    """Place the run, and then each further shard as if it had a command of its own."""
    parent_id, mark, _ = command.run_id.partition("#")
    if command.more_shards and (not mark or len(command.more_shards) >= SHARDS_PER_PLACEMENT_MAX):
        return refuse(state.index, Refusal.INVALID, "shards_per_placement", SHARDS_PER_PLACEMENT_MAX)
    verdict = _place(state, command.run_id)
    for n in command.more_shards:
        if parent_id not in state.runs:  # the jobs that follow the run start with the index at which it has ended
            break
        state.index += 1
        last = _place(state, shard_id(parent_id, n))
        verdict = Done(state.index, state.last_token) if type(verdict) is Done else last
    return verdict


def _place(state: ClusterState, run_id: str) -> Verdict:
    """Start the run if it can start now. Otherwise update why it waits, and in which queues.

    If no node will ever take the run, for example because all have refused it, the run fails.
    """
    # Many plans can arrive for the shards of a run that has just ended. Each search would unpack all its shards.
    is_only_live = state.level in rules.COUNTED_SHARDS and "#" in run_id
    run = state.runs.get(run_id) if is_only_live else find_run(state, run_id)
    if run is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_run", run_id)
    if barrier_is_due(state, run):
        settle(state, run)
        if run.id not in state.runs and state.level in rules.REPAIRS:
            advance(state, run.job_uid)
        return Done(state.index, state.last_token)
    if run.id not in state.unplaced:
        return refuse(state.index, Refusal.NOT_READY, "run_not_waiting", run.id, run.state.value)
    job = state.jobs[run.job_uid]
    if not run.parent and (why := why_too_late(state, job, run, state.now_ms)):
        end_too_late(state, run, why)
        advance(state, run.job_uid)
        return Done(state.index, state.last_token)
    waits_for = held_up(state, job, run)
    earlier = earlier_run(state, job, run) if state.pool_ranks and not waits_for else None
    if earlier is not None or (waits_for and blocks_pool(state, job, run)):
        place(state, earlier or run)
        return Done(state.index, state.last_token)
    awaited = awaited_members(state, run.id)
    if waits_for and not (
        awaited or is_missing_in_pool_queue(state, job, run) or must_join_lock_queue(state, job, run)
    ):
        return Refused(state.index, Refusal.NOT_READY, waits_for)
    if not waits_for and _is_simple(job, run) and turn_has_come(state, job, run):
        choice = placement.choose(state, job, run)
        if choice.member is not None:  # the run can start now, so none of the cases below applies
            start(state, job, run, choice.member, choice.why)
            state.touch(run.job_uid)
            return Done(state.index, state.last_token)
    busy = "" if waits_for else _waits_for_room(state, job, run)
    if busy and awaited and awaited == set(placement.members_to_wait_for(state, job, run)):
        return Refused(state.index, Refusal.NOT_READY, busy)
    if busy or run.is_pinned_shard:
        place(state, run)
        return Done(state.index, state.last_token)
    in_pool_queue = run.id in state.pool_lines.get(job.definition.pool, ())
    in_queue = in_pool_queue or awaited or blocks_free_lock(state, job, run)
    if not (in_queue or placement.placeable(state, job, run)):
        return Refused(state.index, Refusal.NOT_READY, placement.NO_NODE)
    if why := placement.why_never(state, job, run):
        end(state, run, RunState.FAILED, shortened(why, REASON_LENGTH_MAX))
        advance(state, run.job_uid)
        return Done(state.index, state.last_token)
    # A run that waits only for a node must not block the runs behind it in the queues of its pool and its lock. So
    # `place` removes it from these queues.
    place(state, run)
    return Done(state.index, state.last_token)
