"""Dismisses a flow: a user says that its undone steps need no repair."""

from __future__ import annotations

from peercron.core.apply.alerts.problems import close_problems
from peercron.core.apply.alerts.unrepaired_flows import note_flow_count, without_unrepaired
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.lifecycle import replace_ended_flow
from peercron.core.apply.flows.unrepaired import release
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.runs import DismissFlow
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.dependencies import DISMISSED
from peercron.core.model.jobs import Job
from peercron.core.model.runs import RunState
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.flows.packed_flows import KnownFlow, find_flow
from peercron.core.queries.flows.unrepaired_flows import is_left, row_of_flow, work_of
from peercron.core.reasons import coded
from peercron.core.row_copies import replace


@applies(DismissFlow)
def dismiss_flow(state: ClusterState, command: DismissFlow) -> Verdict:
    """Record each undone step of an ended flow as skipped, and end its problems. Returns the number of these steps.

    The id of the last flow that a job has dropped at its limit ends that problem.
    """
    flow_id, why = command.flow_id, coded("over_dismissed", command.flow_id)
    job, known = state.jobs.get(flow_id.partition("/")[0]), find_flow(state, flow_id)
    if known is not None and not known.flow.ended_ms:
        return refuse(state.index, Refusal.CONFLICT, "flow_dismiss_live", flow_id)
    limit = problem_of(state, ProblemKind.FLOW_LIMIT, job.key) if job is not None else None
    is_dropped = limit is not None and limit.run_id == flow_id
    if job is None or (known is None and not is_dropped):
        return refuse(state.index, Refusal.NOT_FOUND, "no_flow", flow_id)
    keys = [key for key, step in known.steps.items() if is_left(step) and key in state.job_uids] if known else []
    if not keys and not is_dropped and (known is None or row_of_flow(state, known.flow) is None):
        return refuse(state.index, Refusal.CONFLICT, "flow_dismiss_nothing", flow_id)
    if limit is not None and is_dropped:
        close_problems(state, [limit], why, is_well=False)
    if known is not None:
        _give_up(state, job, known, keys, why)
    note_flow_count(state, job.uid)
    return Done(state.index, len(keys))


def _give_up(state: ClusterState, job: Job, known: KnownFlow, keys: list[str], why: str) -> None:
    flow, steps = known.flow, dict(known.steps)
    if row_of_flow(state, flow) is not None:
        release(state, work_of(state, job, flow))
    for key in keys:
        uid = state.job_uids[key]
        run_id = ledger.run_id_of_event(uid, state.index)
        ledger.record_slot(state, uid, run_id, flow.slot_ms, RunState.SKIPPED, DISMISSED, notifies=False)
        steps[key] = replace(steps[key], reason=str(DISMISSED))
        state.touch(uid)
    replace_ended_flow(state, KnownFlow(replace(flow, cancelled=True), steps))
    problems = [(ProblemKind.FAILED, key) for key in keys] + [
        (ProblemKind.FLOW, job.key),
        (ProblemKind.UNFINISHED, job.key),
    ]
    for kind, key in problems:
        if (problem := problem_of(state, kind, key)) is not None and problem.slot_ms == flow.slot_ms:
            close_problems(state, without_unrepaired(state, [problem]), why, is_well=False)
