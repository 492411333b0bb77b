"""Passes the outcome of a run on to the downstream jobs.

The `require` of a downstream job says which outcomes the job needs before it runs. If all its upstream jobs belong to
the same flow, the job is a step of this flow. If they belong to different flows, the job is a join, and begins its
own flow; see `flows.joins`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from peercron.core import rules
from peercron.core.apply.alerts.edited_jobs import follow_former_steps
from peercron.core.apply.flows.edited_jobs import update_keys, with_key_of_step
from peercron.core.apply.flows.joins import follow_new_order, receive_end
from peercron.core.apply.flows.lifecycle import begin_flow, begin_step, close_flow, record_end
from peercron.core.apply.flows.repeated_alone import count_for_flow
from peercron.core.apply.flows.unfinished import note_end
from peercron.core.apply.runs.run_requests import RunRequest
from peercron.core.apply.runs.runs import admit, begin_waiting_flows, enqueue
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import STEPS_TOLD_MAX
from peercron.core.model import params
from peercron.core.model.dependencies import NOT_NEEDED, Heard, unmet_requirement
from peercron.core.model.flows import ALONE, End, Flow, Step
from peercron.core.model.jobs import Job
from peercron.core.model.joins import UpstreamEnd
from peercron.core.model.policies import Overlap, Require
from peercron.core.model.runs import RunState
from peercron.core.names import short_name
from peercron.core.queries.flows.jobs_of_flow import (
    awaited,
    first_job,
    is_reachable,
    is_step,
    remaining_steps,
    steps_behind,
)
from peercron.core.queries.flows.joins import end_of_step, is_join, is_unscheduled, job_of
from peercron.core.queries.flows.next_steps import decide, new_ends, origin
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.queries.runs.params import params_of_step
from peercron.core.queries.slots.admission import done_by, passes_force_on
from peercron.core.queries.slots.waiting_work import step_waits_in_pause
from peercron.core.reasons import coded, coded_again
from peercron.core.row_copies import replace


def notify_followers(state: ClusterState) -> None:
    """Start or skip the downstream jobs of runs that the current command has ended, and of slots that got no run.

    Call this after all other changes of the command. Skipping a downstream job produces another outcome, and the end of
    a flow lets the next flow begin. So this function repeats until all outcomes have been passed on.
    """
    events, touched, left = Counter[str](), dict[str, None](), STEPS_TOLD_MAX
    rewired, state.rewired = frozenset(state.rewired), []
    if rewired:
        for flow_id in state.flows if state.level in rules.FOLLOW_UIDS else ():
            update_keys(state, flow_id)
        follow_new_order(state, events)
        if any(job_of(state, key).revision_number > 1 for key in rewired):  # a new job takes no step out of a flow
            follow_former_steps(state)
    _skip_cut_off_steps(state, events)
    if rewired:
        _apply_new_order(state, rewired, events, touched)
    while state.ended or touched:
        ended, state.ended = state.ended, []
        for end in [with_key_of_step(state, each) for each in ended]:
            if end.flow == ALONE:
                count_for_flow(state, end)
                continue
            note_end(state, end)
            if end.flow in state.flows:
                touched[end.flow] = None
                record_end(state, end)
                _pass_on(state, end, events)
            elif end.has_run:
                _tell_joins(state, end, end, events)
                for job in [state.jobs[uid] for uid in state.followers.get(end.job_key, ())]:
                    if not _pairs_by_slot(state, job):
                        _record_outcome(state, job, end, events)
            else:
                left -= _skip_later_steps(state, end, events, left)
        if not state.ended:
            _close_flows(state, touched)


def _close_flows(state: ClusterState, touched: dict[str, None]) -> None:
    """Close the flows in `touched` that have no live run, and begin the flows that waited for this.

    They also begin if a flow has nothing left but a waiting retry of its first step.
    """
    flows = [state.flows[flow_id] for flow_id in touched if flow_id in state.flows]
    touched.clear()
    for flow in flows:
        if not flow.live:
            close_flow(state, flow)
        if not flow.live or _repeats_first_step(state, flow):
            begin_waiting_flows(state, flow.job_uid)


def _repeats_first_step(state: ClusterState, flow: Flow) -> bool:
    return any(run.flow == flow.id and run.is_repair for run in live_runs(state, flow.job_uid))


def _pass_on(state: ClusterState, end: End, events: Counter[str]) -> None:
    """Pass a step's outcome to the next steps of its flow, and to downstream jobs that wait for several flows."""
    flow = state.flows[end.flow]
    followers = [state.jobs[uid] for uid in state.followers.get(end.job_key, ())]
    for job in sorted(followers, key=lambda job: -job.definition.priority):  # the first one may get a place at once
        if _belongs_to(state, flow, job):
            start_step(state, flow, job, events)
        elif _pairs_by_slot(state, job):
            receive_end(state, job, end_of_step(state, flow, state.flow_steps[flow.id], end.job_key), events)
        elif end.has_run or state.flow_steps[flow.id][end.job_key].failed:
            _record_outcome(state, job, end, events)


def _belongs_to(state: ClusterState, flow: Flow, job: Job) -> bool:
    """Return whether a job that comes after a step of the flow is a step of it too.

    It stays one if the flow's first job is deleted or replaced, so that it gets the flow's slot, params and results.
    """
    return is_step(state, flow.job_key, job.key) or (state.level in rules.FOLLOW_UIDS and not is_join(state, job))


def _skip_cut_off_steps(state: ClusterState, events: Counter[str]) -> None:
    """Skip the steps that their flows can no longer reach, because the current command has deleted jobs."""
    at_risk, state.steps_at_risk = state.steps_at_risk, {}
    for flow_id, (deleted, keys) in at_risk.items():
        flow, steps = state.flows[flow_id], state.flow_steps[flow_id]
        reached = remaining_steps(state, steps)
        for job in [job_of(state, key) for key in keys if key in state.job_uids and key not in reached]:
            if not (is_join(state, job) and any(is_reachable(state, steps, key) for key in job.definition.after)):
                _skip_step(state, flow, job, coded("job_deleted", deleted), events)


def _skip_step(state: ClusterState, flow: Flow, job: Job, why: str, events: Counter[str]) -> None:
    events[job.uid] += 1
    run_id = ledger.run_id_of_event(job.uid, state.index, events[job.uid])
    begin_step(state, flow.id, job.key, Step(run_id))
    state.touch(job.uid)
    ledger.record_slot(state, job.uid, run_id, flow.slot_ms, RunState.SKIPPED, why, flow=flow.id)


def _upstream_steps(state: ClusterState, flow: Flow, job: Job) -> tuple[tuple[str, ...], str]:
    """Return the jobs that a step waits for, and the key of one of them that the flow will never reach, or "".

    If another job has replaced the flow's first job, the success of the old one stands for it.
    """
    if state.level not in rules.FOLLOW_UIDS or is_step(state, flow.job_key, job.key):
        return awaited(state, flow.job_key, job.key), ""
    steps, successor = state.flow_steps[flow.id], first_job(state, job.key)
    is_done = flow.job_key in steps and steps[flow.job_key].state is RunState.SUCCEEDED
    upstreams = tuple([key for key in job.definition.after if key in steps or not (is_done and key == successor)])
    outside = [key for key in upstreams if not is_reachable(state, steps, key)]
    if outside and job.definition.require is not Require.ANY_SUCCEEDED:
        return upstreams, outside[0]
    return tuple([key for key in upstreams if key not in outside]), ""


def _pairs_by_slot(state: ClusterState, job: Job) -> bool:
    return state.level in rules.JOINS_BY_SLOT and is_join(state, job)


def _tell_joins(state: ClusterState, end: End, first: End, events: Counter[str]) -> None:
    """Pass an outcome that has no flow to the joins after its job. `first`: the outcome that would begin the flow."""
    for job in [state.jobs[uid] for uid in state.followers.get(end.job_key, ())]:
        if _pairs_by_slot(state, job):
            told = UpstreamEnd(
                job_key=end.job_key,
                slot_ms=end.slot_ms,
                run_id=end.run_id,
                state=end.state,
                reason=end.reason,
                ended_ms=state.now_ms,
                failed=end.has_run and end.state is not RunState.SUCCEEDED,
                unscheduled=is_unscheduled(state, end.job_key, first.run_id, end.slot_ms, end.slot_ms),
            )
            receive_end(state, job, told, events)


def _apply_new_order(
    state: ClusterState, rewired: Collection[str], events: Counter[str], touched: dict[str, None]
) -> None:
    """In each live flow, call `start_step` for the jobs whose dependencies have changed (`rewired`).

    Jobs that already have a step in the flow are left out. A join gets the ends that it would have got from the flow.
    The running time depends on the live flows, not on the size of `rewired`.
    """
    for flow in tuple(state.flows.values()):
        steps = state.flow_steps[flow.id]
        next_uids = dict.fromkeys([uid for key in steps for uid in state.followers.get(key, ())])
        for job in [state.jobs[uid] for uid in next_uids]:
            if job.key in rewired and job.key not in steps and _belongs_to(state, flow, job):
                touched[flow.id] = None
                start_step(state, flow, job, events)
            elif job.key not in steps and _pairs_by_slot(state, job) and (job.key in rewired or steps.keys() & rewired):
                for key in [key for key in job.definition.after if key in steps and steps[key].ended_ms]:
                    receive_end(state, job, end_of_step(state, flow, steps, key), events)


def start_step(state: ClusterState, flow: Flow, job: Job, events: Counter[str], *, is_retry: bool = False) -> None:
    """Run a step of a flow, or record why it is skipped. Does nothing while the step must wait for earlier steps.

    `is_retry`: a request asks for the step, and not the end of a step before it. So it takes no force from these.
    """
    steps, require = state.flow_steps[flow.id], job.definition.require
    (upstreams, outside), step = _upstream_steps(state, flow, job), steps.get(job.key)
    if outside:
        if step is None:
            _skip_step(state, flow, job, coded("flow_edited", short_name(outside)), events)
        return
    before = {key: steps[key] for key in upstreams if key in steps}
    decision = decide(require, step, before, len(upstreams))
    if decision is None:
        return
    events[job.uid] += 1
    run_id = ledger.run_id_of_event(job.uid, state.index, events[job.uid])
    ends = [*new_ends(require, step, before).values()]
    used = (*(step.after if step is not None else ()), *[end.run_id for end in ends])
    # A step has no ends before it only if its first job was replaced; see `_upstream_steps`.
    is_forced = not is_retry and any(passes_force_on(end) for end in ends or steps.values())
    # These steps run for each failure, or for each further success before them. That is no repetition of their slot.
    is_rerun = require is Require.ANY_FAILED or (step is not None and not all(done_by(end.reason) for end in ends))
    new = Step(run_id, used, failed=decision.failed, needless=decision.needless, is_forced=is_forced)
    begin_step(state, flow.id, job.key, new)
    state.touch(job.uid)
    why_not = decision.why_not or _obstacle(state, flow, job)
    given, inherited = params_of_step(state, flow, job)
    request = RunRequest(run_id, flow.slot_ms, params=given, inherited=inherited, flow=flow.id, is_rerun=is_rerun)
    request = replace(request, waits_in_pause=True)  # `_obstacle` has let it pass
    if why_not:
        ledger.record_slot(state, job.uid, run_id, flow.slot_ms, RunState.SKIPPED, why_not, flow=flow.id)
    elif flow.beside or flow.id in state.repair_flows:
        enqueue(state, job, replace(request, is_rerun=is_rerun or is_forced))
    else:
        admit(state, job, request)


def _obstacle(state: ClusterState, flow: Flow, job: Job) -> str:
    """Return why a step that is due cannot run, or "" if it can."""
    if flow.cancelled:
        first, live = state.jobs.get(flow.job_uid), state.live_flows[flow.job_uid]
        newest = next((each for each in reversed(live) if each not in state.repair_flows), flow.id)
        is_replaced = first is not None and first.definition.flow.overlap is Overlap.REPLACE and newest != flow.id
        return (
            coded("replaced", newest) if is_replaced and state.level in rules.JOINS_BY_SLOT else coded("flow_cancelled")
        )
    if (job.paused or state.paused) and not step_waits_in_pause(state, flow, job):
        return ledger.PAUSED if job.paused else ledger.CLUSTER_PAUSED
    passed = params_of_step(state, flow, job).passed_to(state, job.definition)
    return params.flaw(params.merged(job.definition.params, passed), job.definition.task, state.level)


def _skip_later_steps(state: ClusterState, end: End, events: Counter[str], most: int) -> int:
    """Skip the later steps of a flow, because its first job got no run. Each skipped job gets a ledger entry.

    Handles no more than `most` jobs, and returns how many it handled.
    """
    steps = list(steps_behind(state, end.job_key))[:most] if end.job_key in state.job_uids else []
    cause = coded_again(origin(end.reason)) if state.level in rules.JOINS_BY_SLOT else end.reason
    _tell_joins(state, end, end, events)
    for key in steps:
        job = state.jobs[state.job_uids[key]]
        events[job.uid] += 1
        run_id = ledger.run_id_of_event(job.uid, state.index, events[job.uid])
        why = coded(
            "upstream_since", f"{short_name(end.job_key)} {end.state.value}", job.definition.require.value, cause
        )
        ledger.record_slot(state, job.uid, run_id, end.slot_ms, RunState.SKIPPED, why, notifies=False)
        _tell_joins(state, End(key, run_id, end.slot_ms, RunState.SKIPPED, has_run=False, reason=str(why)), end, events)
    return len(steps)


def _record_outcome(state: ClusterState, job: Job, end: End, events: Counter[str]) -> None:
    """Record the outcome of an upstream job. Run or skip the downstream `job` once it has the outcomes that it needs.

    Called in two cases: the upstream run belongs to no flow of `job`, or `job` is a join below `rules.JOINS_BY_SLOT`.
    """
    if job.definition.require is Require.ANY_SUCCEEDED:
        if end.state is RunState.SUCCEEDED:
            _fire(state, job, "", end, events)
        return
    outcomes = state.joins.setdefault(job.uid, {})
    outcomes[end.job_key] = Heard(end.state, end.run_id)
    if len(outcomes) == len(job.definition.after):
        del state.joins[job.uid]
        _fire(state, job, unmet_requirement(job.definition.require, outcomes), end, events)


def _fire(state: ClusterState, job: Job, why_not: str, end: End, events: Counter[str]) -> None:
    """Run the job, or record why it does not run. `end`: the upstream outcome that has just arrived."""
    events[job.uid] += 1
    run_id, needless = ledger.run_id_of_event(job.uid, state.index, events[job.uid]), why_not == NOT_NEEDED
    state.touch(job.uid)
    # The new run can begin a flow only if the upstream run has a flow, or if `job` is the first job of a flow.
    has_flow = state.level in rules.FLOWS and (bool(end.flow) or first_job(state, job.key) == job.key)
    if job.paused or state.paused:
        why = ledger.PAUSED if job.paused else ledger.CLUSTER_PAUSED
        ledger.record_slot(state, job.uid, run_id, state.now_ms, RunState.SKIPPED, why, notifies=has_flow)
    elif not why_not:
        admit(state, job, RunRequest(run_id, state.now_ms, may_begin_flow=has_flow))
    elif has_flow and (flow_id := begin_flow(state, job, run_id, state.now_ms, ())):
        state.flow_steps[flow_id] = {job.key: Step(run_id, failed=not needless, needless=needless)}
        ledger.record_slot(state, job.uid, run_id, state.now_ms, RunState.SKIPPED, why_not, flow=flow_id)
    else:
        ledger.record_slot(state, job.uid, run_id, state.now_ms, RunState.SKIPPED, why_not, notifies=False)
        if not needless:
            state.ended.append(End(job.key, run_id, state.now_ms, RunState.SKIPPED))
