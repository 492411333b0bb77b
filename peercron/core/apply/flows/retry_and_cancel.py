"""Requests for flows: run steps of a flow again, or cancel the flow."""

from __future__ import annotations

from collections import Counter

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.downstream_jobs import start_step
from peercron.core.apply.flows.lifecycle import close_flow, forget_steps, mark_as_repair, reopen_flow
from peercron.core.apply.runs.run_requests import RunRequest
from peercron.core.apply.runs.runs import cancel_flow, enqueue
from peercron.core.apply.slots import ledger
from peercron.core.apply.triggers.incoming_payloads import keep_payload, payload_to_repeat
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.runs import CancelFlow, RetryFlow
from peercron.core.expressions.patterns import Matcher
from peercron.core.limits import QUEUED_SLOTS_MAX
from peercron.core.model.repairs import Repair, backfill_of
from peercron.core.model.runs import RunState
from peercron.core.names import short_name
from peercron.core.queries.flows.next_steps import steps_to_retry, waits_for_repair
from peercron.core.queries.flows.packed_flows import KnownFlow, find_flow
from peercron.core.queries.flows.part_plans import forgotten_run
from peercron.core.queries.queues.item_runs import queue_of_ended_run
from peercron.core.queries.runs.lookups import find_entry, find_run
from peercron.core.queries.runs.params import flaw_of_step, params_of_step
from peercron.core.queries.slots.admission import origin_of
from peercron.core.reasons import coded, coded_again


@applies(RetryFlow)
def retry_flow(state: ClusterState, command: RetryFlow) -> Verdict:
    """Run steps of a flow again, in the same flow and slot. Returns the number of these steps.

    If the command names a step, that step runs even if earlier steps failed, because the user may have repaired the
    failure by hand. A step whose slot has succeeded runs again only if the named step is such a success.
    """
    again = steps_of_retry(state, command)
    if isinstance(again, Refused):
        return again
    payload = payload_to_repeat(state, _run_with_payload(state, command.flow_id, again))
    if isinstance(payload, Refused):
        return payload
    flow = reopen_flow(state, command.flow_id)
    assert flow is not None, "`steps_of_retry` refuses an unknown flow"
    repair = None
    if state.level in rules.REPAIRS:
        start = state.flow_steps[flow.id].get(command.start)
        origin = origin_of(state, flow.id, slot_ms=flow.slot_ms, created_ms=flow.created_ms)
        repair = Repair(start is not None and start.state is RunState.SUCCEEDED, origin)
        mark_as_repair(state, flow.id, repair)
    forget_steps(state, flow, again)
    events = Counter[str]()
    for key in again:
        job = state.jobs[state.job_uids[key]]
        if key in (flow.job_key, command.start):
            run_id = ledger.run_id_of_request(job.uid, state.index)
            given, inherited = params_of_step(state, flow, job)
            request = RunRequest(
                run_id,
                flow.slot_ms,
                manual=True,
                params=given,
                inherited=inherited,
                cause=coded("cause_again", flow.id),
                flow=flow.id,
                repair=repair if key == command.start else None,
            )
            enqueue(state, job, request)
            if payload is not None and key == flow.job_key:
                keep_payload(state, run_id, payload)
            state.touch(job.uid)
        elif key not in state.flow_steps[flow.id]:
            start_step(state, flow, job, events, is_retry=True)
    if not state.flows[flow.id].live and not state.ended:
        close_flow(state, state.flows[flow.id])  # no step could start, because the jobs were edited
    return Done(state.index, len(again))


def steps_of_retry(state: ClusterState, command: RetryFlow) -> list[str] | Refused:
    """Return the steps that this command would run, in order, or why it is refused. Changes nothing."""
    known = find_flow(state, command.flow_id)
    if known is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_flow", command.flow_id)
    if command.start and command.start not in known.steps:
        return refuse(state.index, Refusal.NOT_FOUND, "no_flow_step", command.flow_id, command.start)
    again = steps_to_retry(state, known, command.start)
    if not again and waits_for_repair(state, known):
        why = coded_again(known.steps[known.flow.job_key].reason)
        return refuse(state.index, Refusal.CONFLICT, "flow_retry_join", short_name(known.flow.job_key), why)
    if not again:
        return refuse(state.index, Refusal.CONFLICT, "flow_retry_nothing", command.flow_id)
    first = state.jobs.get(known.flow.job_uid)
    if first is not None and first.key in again and state.level in rules.RETRY_NEEDS_ITEM:
        is_by_hand = known.flow.id.partition("/")[2].startswith("m")
        if queue := queue_of_ended_run(first.definition, manual=is_by_hand):
            return refuse(state.index, Refusal.CONFLICT, "flow_retry_item", short_name(first.key), short_name(queue))
    live = next((key for key in again if key in known.steps and not known.steps[key].ended_ms), "")
    if live:
        return refuse(state.index, Refusal.CONFLICT, "flow_step_live", live, command.flow_id)
    if (run_id := _run_with_payload(state, command.flow_id, again)) and run_id not in state.payloads:
        return refuse(state.index, Refusal.NOT_FOUND, "payload_dropped", run_id)
    if first is not None and _has_too_many_repairs(state, first.uid):
        return refuse(state.index, Refusal.LIMIT, "flow_retry_busy", QUEUED_SLOTS_MAX, short_name(first.key))
    matcher = Matcher()
    for key in again:
        if problem := flaw_of_step(state, known.flow, state.jobs[state.job_uids[key]], matcher):
            return refuse(state.index, Refusal.INVALID, "problem_of_job", problem, key)
    return _refusal_of_parts(state, known, again, command.start) or again


def _run_with_payload(state: ClusterState, flow_id: str, again: list[str]) -> str:
    """Return the last run of the flow's first step if the retry repeats it, and it had a payload. Else return ""."""
    known = find_flow(state, flow_id) if state.level in rules.WHOLE_FLOW_RETRIES else None
    step = known.steps.get(known.flow.job_key) if known is not None and known.flow.job_key in again else None
    run = (find_run(state, step.run_id) or find_run(state, flow_id)) if step is not None else None
    return run.id if run is not None and run.payload_bytes else ""


def _has_too_many_repairs(state: ClusterState, job_uid: str) -> bool:
    """Return whether further retries could fill the steps with live runs, so that they would skip new flows."""
    retried = [
        each for each in state.live_flows.get(job_uid, ()) if each in state.repair_flows and not backfill_of(each)
    ]
    return state.level in rules.WHOLE_FLOW_RETRIES and len(retried) >= QUEUED_SLOTS_MAX


def _refusal_of_parts(state: ClusterState, known: KnownFlow, again: list[str], start: str) -> Refused | None:
    """Refuse to repeat a step with `for_each` if the cluster no longer knows which of its parts have succeeded."""
    if start and known.steps[start].state is RunState.SUCCEEDED:
        return None  # the request asks for all parts
    for key in again:
        job, step = state.jobs[state.job_uids[key]], known.steps.get(key)
        for_each = job.definition.for_each
        if for_each is None or step is None or step.state is RunState.SUCCEEDED:
            continue
        source = known.steps.get(for_each.step)
        if source is not None and source.state is not RunState.SUCCEEDED:
            continue  # it gets a new list
        is_known = step.state is RunState.SKIPPED or find_entry(state, step.run_id) or find_run(state, step.run_id)
        source_id = source.run_id if source is not None else ""
        if forgotten_run(state, job.uid, known.flow.slot_ms, source_id, known.flow.id) or not is_known:
            listing = short_name(for_each.step)
            how = f"run retry {step.run_id}" if is_known else f"flow retry {known.flow.id} --from {listing}"
            return refuse(state.index, Refusal.CONFLICT, "flow_retry_parts", short_name(key), how)
    return None


@applies(CancelFlow)
def cancel_live_flow(state: ClusterState, command: CancelFlow) -> Verdict:
    """Cancel the live runs of a flow. No further step of it starts."""
    flow = state.flows.get(command.flow_id)
    if flow is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_live_flow", command.flow_id)
    cancel_flow(state, flow, coded("flow_cancelled"))
    return Done(state.index)
