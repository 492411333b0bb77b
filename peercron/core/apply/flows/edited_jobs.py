"""Keeps live flows and join slots right when jobs are moved or deleted, or a new job takes the name of a deleted one.

Ended flows need no change: `queries.flows.packed_flows` reads them with the current keys.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import STEPS_TOLD_MAX
from peercron.core.model.flows import End
from peercron.core.model.jobs import Job
from peercron.core.model.joins import JoinSlot, UpstreamEnd
from peercron.core.queries.flows.job_keys import current_key, is_of_deleted_job
from peercron.core.queries.flows.jobs_of_flow import remaining_steps
from peercron.core.queries.flows.packed_flows import KnownFlow, with_current_keys
from peercron.core.row_copies import replace


def update_keys(state: ClusterState, flow_id: str) -> None:
    """Give the steps of a live flow their current keys."""
    known = KnownFlow(state.flows[flow_id], state.flow_steps[flow_id])
    state.flows[flow_id], state.flow_steps[flow_id] = with_current_keys(state, known)


def with_key_of_step(state: ClusterState, end: End) -> End:
    """Return the end of a run under the key of its step. These differ if a new job has the name of a deleted one."""
    if end.flow not in state.flows or not is_of_deleted_job(state, end.run_id):
        return end
    update_keys(state, end.flow)
    prefix = end.run_id.partition("/")[0] + "/"
    keys = (key for key, step in state.flow_steps[end.flow].items() if step.run_id.startswith(prefix))
    return replace(end, job_key=next(keys, current_key(state, end.run_id, end.job_key)))


def note_steps_at_risk(state: ClusterState, leaving: Sequence[Job]) -> None:
    """Before these jobs are deleted, note the remaining steps of their live flows in `state.steps_at_risk`."""
    if state.level not in rules.FOLLOW_UIDS or not leaving:
        return
    keys, left = {job.key for job in leaving}, STEPS_TOLD_MAX
    remaining_after: dict[tuple[str, ...], list[str]] = {}  # most flows of a backfill have the same steps
    for flow_id, steps in state.flow_steps.items():
        begun = tuple(steps)
        if begun not in remaining_after:
            remaining_after[begun] = list(remaining_steps(state, steps))
        remaining = remaining_after[begun]
        if deleted := next((key for key in (*begun, *remaining) if key in keys), ""):
            state.steps_at_risk[flow_id] = deleted, remaining[:left]
            if (left := left - len(remaining)) <= 0:
                return


def move_in_join_slots(state: ClusterState, moves: Mapping[str, str]) -> None:
    """Give the ends and results of moved jobs their new keys, in the join slots and the waiting ends of all joins."""

    def moved(end: UpstreamEnd) -> UpstreamEnd:
        results = tuple([(moves.get(key, key), result) for key, result in end.results])
        return replace(end, job_key=moves.get(end.job_key, end.job_key), results=results)

    def has_job(ends: Sequence[UpstreamEnd]) -> bool:
        return any(end.job_key in moves or any(key in moves for key, _ in end.results) for end in ends)

    def is_affected(join_slot: JoinSlot) -> bool:
        return has_job(join_slot.ends) or any(key in moves for key in join_slot.awaited)

    def moved_slot(join_slot: JoinSlot) -> JoinSlot:
        awaited = tuple([moves.get(key, key) for key in join_slot.awaited])
        return replace(join_slot, ends=tuple(map(moved, join_slot.ends)), awaited=awaited)

    for uid in [uid for uid, join_slots in state.nights.items() if any(map(is_affected, join_slots))]:
        state.nights[uid] = tuple(map(moved_slot, state.nights[uid]))
    for uid in [uid for uid, ends in state.upstream_ends.items() if has_job(ends)]:
        state.upstream_ends[uid] = tuple(map(moved, state.upstream_ends[uid]))


def update_keys_in_join_slots(state: ClusterState, join: Job) -> None:
    """Give the ends in a join's join slots their current keys, so that no new upstream job inherits one."""

    def current(end: UpstreamEnd) -> UpstreamEnd:
        return replace(end, job_key=current_key(state, end.run_id, end.job_key))

    if state.level in rules.FOLLOW_UIDS and (join_slots := state.nights.get(join.uid)):
        state.nights[join.uid] = tuple(
            [replace(join_slot, ends=tuple(map(current, join_slot.ends))) for join_slot in join_slots]
        )
