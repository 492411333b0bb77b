"""Reports of workers. A worker can report only about itself, and about the attempts of its open session."""

from __future__ import annotations

from peercron.core.apply.declaration import APPLY, applies
from peercron.core.apply.runs.attempts import stale_attempt
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Verdict, refuse
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.workers import WorkerReport
from peercron.core.model.runs import LIVE_ATTEMPT_STATES
from peercron.core.queries.nodes.member_names_and_sessions import has_open_session, name_of
from peercron.core.queries.runs.counted_shards import find_for_report
from peercron.core.row_copies import replace


@applies(WorkerReport)
def worker_report(state: ClusterState, command: WorkerReport) -> Verdict:
    """Apply the report if the worker may make it."""
    report, worker_id = command.report, command.worker
    if worker_id not in state.workers or not has_open_session(state, worker_id, command.session):
        name = name_of(state, worker_id)
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", command.session, name)
    if isinstance(report, ReportHealth):
        return APPLY[ReportHealth](state, replace(report, observer=worker_id, session=command.session))
    run = find_for_report(state, report.run_id)
    attempt = next((each for each in run.attempts if each.token == report.token), None) if run is not None else None
    if attempt is None or attempt.member != worker_id:
        return stale_attempt(state, report.run_id, report.token)
    if attempt.state in LIVE_ATTEMPT_STATES and attempt.session != command.session:  # it may run on a clone's original
        return stale_attempt(state, report.run_id, report.token)
    return APPLY[type(report)](state, report)
