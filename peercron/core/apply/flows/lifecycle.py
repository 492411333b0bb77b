"""Records flows in the cluster's state. A flow begins with its first run, and ends when none of its runs is live."""

from __future__ import annotations

from collections.abc import Iterable

from peercron.core import rules
from peercron.core.apply.alerts.outcomes import note_flow
from peercron.core.apply.flows.results import has_room_for_result
from peercron.core.apply.flows.unrepaired import note_reopened, note_skipped_step, release_flow, settle_flow
from peercron.core.apply.slots.backfill_rows import note_slot, outcome_of_flow
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import FLOWS_KEPT_BYTES, FLOWS_KEPT_PER_JOB, ITEM_VARIABLE_BYTES_MAX, LIVE_FLOWS_PER_JOB_MAX
from peercron.core.model.flows import ALONE, CallArguments, End, Flow, Step
from peercron.core.model.jobs import Job
from peercron.core.model.params import Params, merged
from peercron.core.model.policies import SIDE_BY_SIDE, Overlap
from peercron.core.model.repairs import Repair
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.flows.call_arguments import read_arguments, shown_arguments
from peercron.core.queries.flows.jobs_of_flow import steps_behind
from peercron.core.queries.flows.joins import is_join
from peercron.core.queries.flows.packed_flows import (
    KnownFlow,
    find_flow,
    flow_of_slot,
    has_flow,
    is_packed_flow,
    pack_flow,
    partial_flow_of_slot,
)
from peercron.core.queries.flows.signature_defaults import is_call, takers_of
from peercron.core.queries.queues.call_retries import call_of_run
from peercron.core.queries.runs.lookups import find_run, live_runs
from peercron.core.queries.runs.params import given_params, with_defaults_of_run
from peercron.core.queries.slots.admission import can_give_way, is_under_way, waits_for_resume
from peercron.core.reasons import stored
from peercron.core.row_copies import replace

#: Values of `flow.overlap` with which a flow waits for earlier flows.
_WAITING = frozenset({Overlap.QUEUE_ONE, Overlap.QUEUE_ALL})


def begin_flow(state: ClusterState, job: Job, run_id: str, slot_ms: int, given: Params, *, at_once: int = 0) -> str:
    """Begin a flow with this run, and return the flow's id.

    Returns "" and begins no flow if the job has neither downstream jobs nor `flow` settings, and is no join.

    `at_once`: how many flows of the job can run at the same time. If 0, the job's `flow.overlap` decides.
    """
    policy = job.definition.flow
    is_alone = job.key not in state.followers and policy == SIDE_BY_SIDE
    if state.level not in rules.FLOWS or (
        is_alone and not (state.level in rules.JOINS_BY_SLOT and is_join(state, job))
    ):
        return ""
    beside = at_once or int(policy.overlap in _WAITING)
    takers = takers_of(state, job, given)
    state.flows[run_id] = Flow(run_id, job.uid, job.key, slot_ms, state.now_ms, given, beside, takers=takers)
    state.live_flows[job.uid] = (*state.live_flows.get(job.uid, ()), run_id)
    return run_id


def adopt_live_runs(state: ClusterState, job: Job) -> None:
    """Give each live run of the job its own flow, if it has none.

    Call this when the job gets its first downstream job.
    """
    for run_id in state.live_runs.get(job.uid, ()):
        run = state.runs[run_id]
        if not run.flow:
            given = given_params(state, job, run) if state.level in rules.GIVEN_PARAMS else run.params
            flow_id = begin_flow(state, job, run.id, run.slot_ms, given)
            state.runs[run_id] = replace(run, flow=flow_id)
            state.touch(run.job_uid)
            add_run(state, state.runs[run_id])
            if run.is_repair:
                mark_as_repair(state, flow_id, Repair(origin=run.origin))


def take_arguments(state: ClusterState, run: Run) -> None:
    """Make the arguments of a call that ends the params of its flow. Until then, the run can change its item."""
    flow, job, call = state.flows.get(run.id), state.jobs.get(run.job_uid), call_of_run(state, run)
    if state.level not in rules.CALL_ARGUMENTS or flow is None or job is None or call is None or not is_call(job, run):
        return
    item = call[0]
    if job.key in state.followers and (item.callee or not item.is_call):  # a task of Django has another form
        is_readable = not item.binary and len(item.payload) <= ITEM_VARIABLE_BYTES_MAX
        arguments = replace(
            flow.arguments or CallArguments(), item=item.payload.decode(errors="replace") if is_readable else ""
        )
        given = merged(flow.params, shown_arguments(arguments))
        takers = takers_of(state, job, merged(flow.params, read_arguments(arguments).params))
        state.flows[flow.id] = replace(flow, params=given, takers=takers, arguments=arguments)


def add_run(state: ClusterState, run: Run) -> None:
    """Record a new run in its flow."""
    flow = state.flows.get(run.flow)
    if flow is None:
        return
    state.flows[flow.id] = replace(flow, live=flow.live + 1)
    step = state.flow_steps.setdefault(flow.id, {}).get(run.job_key)
    if step is None or step.run_id != run.id:
        begin_step(state, flow.id, run.job_key, Step(run.id, is_forced=run.is_forced))


def begin_step(state: ClusterState, flow_id: str, job_key: str, step: Step) -> None:
    """Record the newest run of a job in a flow. If the flow stores a result of the job's earlier run, drop it."""
    steps, flow = state.flow_steps[flow_id], state.flows[flow_id]
    if job_key in steps and (length := len(steps[job_key].result)):
        state.flows[flow_id] = replace(flow, results_length=flow.results_length - length)
    if job_key in steps and steps[job_key].is_forced and not steps[job_key].ended_ms:
        step = replace(step, is_forced=True)  # the forced run is still live, and will end as this step
    steps[job_key] = step


def record_end(state: ClusterState, end: End) -> None:
    """Record the end of a step in its flow. If the step has several runs, each outcome replaces the one before it."""
    flow, steps = with_defaults_of_run(state, state.flows[end.flow], end.run_id), state.flow_steps[end.flow]
    step = steps.get(end.job_key, Step(end.run_id))
    result = end.result if has_room_for_result(state, flow.id, end.job_key, end.result) else ""
    live, length = flow.live - end.has_run, flow.results_length - len(step.result) + len(result)
    state.flows[flow.id] = replace(flow, live=live, results_length=length)
    steps[end.job_key] = replace(
        step,
        run_id=end.run_id,
        state=end.state,
        ended_ms=state.now_ms,
        reason=stored(state.level, end.reason),
        failed=end.state is not RunState.SUCCEEDED if end.has_run else step.failed,
        result=result,
    )
    if not end.has_run:
        note_skipped_step(state, flow, steps[end.job_key])


def close_flow(state: ClusterState, flow: Flow) -> None:
    """Move a flow without live runs to the ended flows.

    A job keeps at most FLOWS_KEPT_PER_JOB ended flows, and fewer if they exceed its share of FLOWS_KEPT_BYTES.
    """
    del state.flows[flow.id]
    steps = state.flow_steps.pop(flow.id, {})
    _drop_live(state, flow)
    if state.repair_flows.pop(flow.id, None) is not None:
        note_slot(state, flow.id, outcome_of_flow(steps))
    job = state.jobs.get(flow.job_uid)
    if job is not None:
        state.ended_flows[job.uid] = _with_flow(state, state.ended_flows.get(job.uid, ()), flow, steps)
    settle_flow(state, replace(flow, ended_ms=state.now_ms), steps)
    if job is not None:
        note_flow(state, job, flow, steps)
        return
    if flow.job_uid not in state.live_flows:
        state.nights.pop(flow.job_uid, None)
    if (deleted := state.returnable_jobs.get(flow.job_uid)) is not None:  # if the job returns, a retry needs the flow
        kept = _with_flow(state, deleted.ended_flows, flow, steps)
        added = sum(map(len, kept)) - sum(map(len, deleted.ended_flows))
        state.returnable_jobs[flow.job_uid] = replace(deleted, ended_flows=kept, weight=deleted.weight + added)
        state.returnable_weight += added


def _with_flow(state: ClusterState, ended: tuple[bytes, ...], flow: Flow, steps: dict[str, Step]) -> tuple[bytes, ...]:
    """Return a job's ended flows with one more, and without the oldest ones beyond the limits."""
    kept = (*ended[-(FLOWS_KEPT_PER_JOB - 1) :], pack_flow(replace(flow, ended_ms=state.now_ms), steps))
    excess = sum(map(len, kept)) - FLOWS_KEPT_BYTES // max(1, len(state.jobs))
    while excess > 0 and len(kept) > 1:
        excess -= len(kept[0])
        kept = kept[1:]
    return kept


def replace_ended_flow(state: ClusterState, new: KnownFlow) -> None:
    """Replace the stored copy of a flow in `state.ended_flows`. Does nothing if the flow is not kept there."""
    if kept := state.ended_flows.get(new.flow.job_uid):
        changed = [pack_flow(*new) if is_packed_flow(new.flow.id, each) else each for each in kept]
        state.ended_flows[new.flow.job_uid] = tuple(changed)


def withdraw_flow(state: ClusterState, run: Run) -> bool:
    """Forget the flow that the run of a call has begun, because the call's next run begins a new flow.

    Returns whether the flow was forgotten. A repair, and a flow with other live runs, are kept.
    """
    flow = state.flows.get(run.id)
    if flow is None or flow.live > 1 or flow.id in state.repair_flows:
        return False
    forget_flow(state, flow)
    return True


def forget_flow(state: ClusterState, flow: Flow) -> None:
    """Drop a live flow as if it had never begun."""
    del state.flows[flow.id]
    state.flow_steps.pop(flow.id, None)
    state.repair_flows.pop(flow.id, None)
    release_flow(state, flow)
    _drop_live(state, flow)


def reopen_flow(state: ClusterState, flow_id: str) -> Flow | None:
    """Return the flow, and make it live again if it has ended. Returns None if it is unknown or was dropped."""
    if flow_id in state.flows:
        return state.flows[flow_id]
    known = find_flow(state, flow_id)
    if known is None:
        return None
    flow = state.flows[flow_id] = replace(known.flow, ended_ms=0, cancelled=False)
    state.flow_steps[flow_id] = known.steps
    state.live_flows[flow.job_uid] = (*state.live_flows.get(flow.job_uid, ()), flow_id)
    left = tuple([each for each in state.ended_flows.get(flow.job_uid, ()) if not is_packed_flow(flow_id, each)])
    if left:
        state.ended_flows[flow.job_uid] = left
    else:
        state.ended_flows.pop(flow.job_uid, None)
    note_reopened(state, flow)
    return flow


def forget_steps(state: ClusterState, flow: Flow, keys: Iterable[str]) -> None:
    """Remove the outcomes of these steps from the flow. The ledger still has them.

    Also remove each unsuccessful step whose job was deleted, because that step can never be retried.
    """
    steps, length = state.flow_steps[flow.id], 0
    gone = [key for key, step in steps.items() if key not in state.job_uids and step.state is not RunState.SUCCEEDED]
    for key in (*keys, *gone):
        if key in steps and steps[key].ended_ms:
            length += len(steps.pop(key).result)
    if length:
        state.flows[flow.id] = replace(state.flows[flow.id], results_length=flow.results_length - length)


def flow_to_repeat(state: ClusterState, job: Job, run_id: str) -> str:
    """Return the id of the flow of an ended run or slot.

    Returns "" if it had no flow, or if the flow is no longer stored. Does not change the state.
    """
    run = find_run(state, run_id)
    flow_id = run.flow if run is not None and run.flow != ALONE else flow_of_slot(state, job, run_id)
    if not flow_id and run is None and state.level in rules.REPAIRS:
        flow_id = partial_flow_of_slot(state, job, run_id)
    return flow_id if flow_id and state.level in rules.FLOWS and has_flow(state, flow_id) else ""


def reopen_step(state: ClusterState, flow_id: str, job: Job) -> None:
    """Reopen a flow, so that the job can run again in it. Removes the outcomes of the job and of all later steps."""
    flow = reopen_flow(state, flow_id)
    assert flow is not None, "`flow_to_repeat` returns only flows that are kept"
    forget_steps(state, flow, (job.key, *steps_behind(state, job.key)))


def _drop_live(state: ClusterState, flow: Flow) -> None:
    state.lost_flows.pop(flow.id, None)
    if len(state.live_flows[flow.job_uid]) >= LIVE_FLOWS_PER_JOB_MAX:
        state.touch(flow.job_uid)  # items may wait in its queue for `room_for_flows`
    left = tuple([flow_id for flow_id in state.live_flows[flow.job_uid] if flow_id != flow.id])
    if left:
        state.live_flows[flow.job_uid] = left
    else:
        del state.live_flows[flow.job_uid]


def order_flows(state: ClusterState, job: Job) -> None:
    """Sort the job's live flows: those that have begun, then those of slots, then repairs, then paused backfills.

    A flow whose only live runs are waiting retries of its first step counts as not begun.
    """
    waiting: dict[str, list[Run]] = {}
    for run in live_runs(state, job.uid):
        if not is_under_way(run):
            waiting.setdefault(run.flow, []).append(run)

    def rank(flow_id: str) -> int:
        runs = waiting.get(flow_id, [])
        if not runs or len(runs) < state.flows[flow_id].live:
            return 0
        return min(1 + run.is_repair + waits_for_resume(state, job, run) for run in runs)

    live = state.live_flows.get(job.uid, ())
    moving = {flow_id: rank(flow_id) for flow_id in live if can_give_way(state, job, flow_id)}
    if moving:
        in_order = iter(sorted(moving, key=moving.__getitem__))
        state.live_flows[job.uid] = tuple([next(in_order) if flow_id in moving else flow_id for flow_id in live])


def mark_as_repair(state: ClusterState, flow_id: str, repair: Repair) -> None:
    """Let the further steps of a live flow be repairs. They get their force from the steps before them."""
    if flow_id in state.flows:
        state.repair_flows[flow_id] = Repair(origin=repair.origin)
