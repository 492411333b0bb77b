"""Counts the success of `run retry --alone` for the flow and join slots of the repeated run. Starts no later step."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.alerts.outcomes import note_flow, open_unfinished
from peercron.core.apply.flows.lifecycle import flow_to_repeat, replace_ended_flow
from peercron.core.apply.flows.results import fits_into
from peercron.core.apply.flows.unrepaired import settle_flow
from peercron.core.cluster_state import ClusterState
from peercron.core.dropped_results import RESULT_DROPPED
from peercron.core.limits import RESULTS_PER_FLOW_BYTES_MAX
from peercron.core.model.flows import End, Step
from peercron.core.model.jobs import Job
from peercron.core.model.joins import JoinSlot, UpstreamEnd
from peercron.core.model.runs import RunState
from peercron.core.queries.flows.joins import end_of_step, outcomes_by_slot
from peercron.core.queries.flows.packed_flows import KnownFlow, find_flow
from peercron.core.queries.flows.repeated_runs import repeated_run
from peercron.core.queries.flows.result_readers import has_readers
from peercron.core.queries.runs.params import with_defaults_of_run
from peercron.core.reasons import coded, parts_of, words
from peercron.core.row_copies import replace


def count_for_flow(state: ClusterState, end: End) -> None:
    """If the run has succeeded and repeats an unsuccessful step, let it replace the outcome of that step."""
    if state.level not in rules.JOINS_BY_SLOT or end.state is not RunState.SUCCEEDED:
        return
    job = state.jobs.get(end.run_id.partition("/")[0])
    known = find_flow(state, flow_to_repeat(state, job, repeated_run(state, end.run_id))) if job is not None else None
    old = known.steps.get(end.job_key) if known is not None else None
    if known is None or old is None or not old.ended_ms or old.state is RunState.SUCCEEDED:
        return
    result = end.result if fits_into(known, end.job_key, end.result) else ""
    if result != end.result and state.level in rules.WHOLE_INPUT:
        if has_readers(state, end.job_key, is_object=end.result.startswith("{")):
            return  # the step stays unsuccessful, so no later step runs without its result
        end = replace(end, result="")
    flow = replace(known.flow, results_length=known.flow.results_length + len(result))
    flow = with_defaults_of_run(state, flow, end.run_id)
    reason = end.reason if result == end.result else coded("flow_results_full", RESULTS_PER_FLOW_BYTES_MAX)
    reason = str(reason) if state.level in rules.STEP_VALUES and RESULT_DROPPED in words(reason) else ""
    steps = known.steps | {end.job_key: Step(end.run_id, old.after, end.state, state.now_ms, reason, result=result)}
    _store(state, KnownFlow(flow, steps))
    for uid in state.followers.get(end.job_key, ()):
        if uid in state.nights or uid in state.upstream_ends:
            _replace_end(state, state.jobs[uid], old.run_id, end_of_step(state, flow, steps, end.job_key))


def _store(state: ClusterState, new: KnownFlow) -> None:
    flow = new.flow
    if flow.id in state.flows:
        state.flows[flow.id], state.flow_steps[flow.id] = new
        return
    replace_ended_flow(state, new)
    settle_flow(state, *new)
    note_flow(state, state.jobs[flow.job_uid], *new)


def _replace_end(state: ClusterState, join: Job, run_id: str, end: UpstreamEnd) -> None:
    """Give a join `end` instead of the end of the run `run_id`. Join slots that are decided stay so."""
    if waiting := state.upstream_ends.get(join.uid):
        state.upstream_ends[join.uid] = tuple(
            [replace(end, is_new=each.is_new) if each.run_id == run_id else each for each in waiting]
        )
        state.touch(join.uid)
    join_slots = state.nights.get(join.uid, ())
    changed = {
        join_slot.slot_ms: _with_end(join, join_slot, run_id, end)
        for join_slot in join_slots
        if _has_end(join_slot, run_id)
    }
    if not changed:
        return
    state.nights[join.uid] = tuple([changed.get(join_slot.slot_ms, join_slot) for join_slot in join_slots])
    newest = changed.get(max(join_slot.slot_ms for join_slot in join_slots))
    entry = outcomes_by_slot(state, join.key).get(newest.slot_ms) if newest is not None else None
    if newest is None or entry is None or not all(each.is_well for each in newest.ends):
        return
    if entry.outcome is RunState.SKIPPED and parts_of(entry.reason)[:1] in (["upstream"], ["upstream_since"]):
        skipped = End(join.key, entry.run_id, entry.slot_ms, entry.outcome, reason=entry.reason)
        open_unfinished(state, join, skipped)


def _has_end(join_slot: JoinSlot, run_id: str) -> bool:
    return any(end.run_id == run_id for end in join_slot.ends)


def _with_end(join: Job, join_slot: JoinSlot, run_id: str, end: UpstreamEnd) -> JoinSlot:
    ends = tuple([end if each.run_id == run_id else each for each in join_slot.ends])
    awaited = tuple([key for key in join_slot.awaited if key != end.job_key])
    return replace(join_slot, ends=ends, awaited=awaited or join.definition.after)
