"""Checks a worker's report before it enters the log. A worker may be faulty or stolen, and `apply` trusts the values.

A report that would change nothing is answered without a log entry.
"""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands import Command
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.members import ExpireSession, SetProcesses, StopSession
from peercron.core.commands.runs import NEVER_STARTED, AttemptFinished, AttemptStarted, ExtendAttempt
from peercron.core.commands.workers import WorkerReport
from peercron.core.limits import (
    ATTACHED_PROCESSES_MAX,
    CLOCK_BOUND_MS,
    ERROR_OUTPUT_BYTES_MAX,
    FILE_FINGERPRINTS_MAX,
    HEALTH_DETAIL_LENGTH_MAX,
    HEALTH_REPORTS_MAX,
    INSTANT_MS_MAX,
    LOST_AFTER_MS_MAX,
    OUTPUT_TAIL_BYTES_MAX,
    REASON_LENGTH_MAX,
    RESULT_BYTES_MAX,
)
from peercron.core.model.health_checks import HealthReport
from peercron.core.model.runs import LIVE_ATTEMPT_STATES, Attempt, AttemptState
from peercron.core.model.watched_files import FileIdentity
from peercron.core.model.workers import Worker
from peercron.core.queries.flows.step_results import takes_any_value
from peercron.core.queries.nodes.health_checks import is_probed_by_members
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.pools.queues import awaits_start
from peercron.core.queries.queues.calls import reports_any_value
from peercron.core.queries.runs.lookups import find_run
from peercron.core.reconciler.lost_after import lost_after_range
from peercron.execution.flow_result_files import encode_result, parse_result
from peercron.formats.wire.worker_messages import Reported

#: The largest exit code, processor time and memory. Sums of them still fit into the integers of the log and of SQLite.
EXIT_CODE_MAX: Final = 1 << 31
USAGE_MAX: Final = 1 << 47

AttemptReport = AttemptStarted | AttemptFinished | ExtendAttempt
#: A command to propose, or the answer without one. None: this voter cannot judge yet, so the worker must ask again.
Checked = Command | Verdict | None


def check_report(state: ClusterState, worker_id: str, session: int, report: Reported, now_ms: int) -> Checked:
    """Return what follows from a report that has arrived in this session. `now_ms`: the voter's wall clock."""
    worker = state.workers.get(worker_id)
    if worker is None or not worker.open or worker.session != session:
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", session, name_of(state, worker_id))
    if isinstance(report, StopSession | ExpireSession):
        if (report.member, report.session) != (worker_id, session):
            return _invalid(state, "a worker can end only its own session")
        return Done(state.index) if isinstance(report, StopSession) and worker.stopping else report
    if isinstance(report, SetProcesses):
        if (report.member, report.session) != (worker_id, session):
            return _invalid(state, "a worker can count only its own processes")
        if not 0 <= report.processes <= ATTACHED_PROCESSES_MAX:
            return refuse(state.index, Refusal.INVALID, "attached_processes_range", ATTACHED_PROCESSES_MAX)
        return report  # even if the state has this number: an earlier report may still be on its way
    if isinstance(report, ReportHealth):
        return _check_health(state, worker, report)
    return _check_attempt(state, worker, report, max(now_ms, state.now_ms))


def _check_attempt(state: ClusterState, worker: Worker, report: AttemptReport, now_ms: int) -> Checked:
    if report.token > state.index:  # another voter has told the worker of this attempt
        return None
    run = find_run(state, report.run_id)
    attempt = next((each for each in run.attempts if each.token == report.token), None) if run is not None else None
    if attempt is None or not _may_report(worker, attempt, report):
        return refuse(
            state.index, Refusal.STALE_TOKEN, "stale_attempt", report.token, report.run_id[:REASON_LENGTH_MAX]
        )
    if isinstance(report, AttemptFinished):
        is_call = run is not None and (reports_any_value(state, run) or takes_any_value(state, run))
        return WorkerReport(worker.info.id, worker.session, _checked_end(report, attempt, now_ms, is_call=is_call))
    if not 0 <= report.lost_after_ms <= LOST_AFTER_MS_MAX:
        return _invalid(state, f"lost_after must be between 0 and {LOST_AFTER_MS_MAX} ms")
    assert run is not None, "the attempt is one of this run"
    # The worker uses only the value that is committed, so a smaller one than it has asked for is safe.
    report = replace(report, lost_after_ms=min(report.lost_after_ms, lost_after_range(state, run).longest_ms))
    if isinstance(report, AttemptStarted):
        report = replace(report, waits_for=report.waits_for[:REASON_LENGTH_MAX])
        is_news = report.waits_for not in ("", attempt.waits_for) or (report.is_running and awaits_start(state, run))
        if attempt.state is AttemptState.STARTED and not is_news:
            return Done(state.index, report.token)
        report = replace(report, started_ms=_possible_ms(report.started_ms, attempt, now_ms))
    elif attempt.state is AttemptState.STARTED and report.lost_after_ms <= attempt.lost_after_ms:
        return Done(state.index, attempt.lost_after_ms)
    return WorkerReport(worker.info.id, worker.session, report)


def _may_report(worker: Worker, attempt: Attempt, report: AttemptReport) -> bool:
    if attempt.member != worker.info.id:
        return False
    if attempt.state in LIVE_ATTEMPT_STATES:
        return attempt.session == worker.session
    # The first late result of a lost attempt is kept as a note.
    is_result = isinstance(report, AttemptFinished) and report.outcome is not AttemptState.LOST
    return is_result and attempt.state is AttemptState.LOST and not attempt.note


def _checked_end(end: AttemptFinished, attempt: Attempt, now_ms: int, *, is_call: bool) -> AttemptFinished:
    """Return the end to propose. A malformed one becomes a failure, because a refusal would leave the attempt live."""
    tail = end.output_tail[-OUTPUT_TAIL_BYTES_MAX:]
    try:
        _check_values(end)
        result = _checked_result(end.result, is_call=is_call)
    except ValueError as error:
        reason = f"the worker has reported a malformed end: {error}"[:REASON_LENGTH_MAX]
        return AttemptFinished(end.run_id, end.token, AttemptState.FAILED, now_ms, reason=reason, output_tail=tail)
    started_ms = _possible_ms(end.started_ms, attempt, now_ms) if end.started_ms > 0 else end.started_ms
    finished_ms = max(_possible_ms(end.finished_ms, attempt, now_ms), attempt.started_ms or started_ms)
    end = replace(end, error_output=end.error_output[-ERROR_OUTPUT_BYTES_MAX:])
    reason, end = end.reason[:REASON_LENGTH_MAX], replace(end, result_dropped=end.result_dropped[:REASON_LENGTH_MAX])
    return replace(end, started_ms=started_ms, finished_ms=finished_ms, reason=reason, output_tail=tail, result=result)


def _check_values(end: AttemptFinished) -> None:
    if end.outcome in LIVE_ATTEMPT_STATES:
        raise ValueError(f"{end.outcome} is no outcome")
    for name, value, least, most in (
        ("finished_ms", end.finished_ms, 0, INSTANT_MS_MAX),
        ("started_ms", end.started_ms, NEVER_STARTED, INSTANT_MS_MAX),
        ("exit_code", end.exit_code or 0, -EXIT_CODE_MAX, EXIT_CODE_MAX),
        ("cpu_ms", end.cpu_ms, 0, USAGE_MAX),
        ("peak_bytes", end.peak_bytes, 0, USAGE_MAX),
    ):
        if not least <= value <= most:
            raise ValueError(f"{name} is {value}, but must be between {least} and {most}")


def _checked_result(result: str, *, is_call: bool) -> str:
    if result and not result.startswith("{") and not is_call:
        raise ValueError("the result must be a JSON object")
    try:
        if result and is_call and len(result) <= RESULT_BYTES_MAX:
            return encode_result(json.loads(result))
        return result and parse_result(result.encode())
    except (ValueError, RecursionError) as error:
        raise ValueError(f"the result is invalid: {error}") from None


def _possible_ms(reported_ms: int, attempt: Attempt, now_ms: int) -> int:
    """Return the nearest instant in the attempt's life. Nothing checks the clock of a worker, so it may be far off."""
    return max(attempt.assigned_ms - CLOCK_BOUND_MS, min(reported_ms, now_ms + CLOCK_BOUND_MS))


def _check_health(state: ClusterState, worker: Worker, command: ReportHealth) -> Checked:
    """Keep the results that are news. A result for a job that the worker may not see, or for no job, is left out."""
    worker_id = worker.info.id
    is_own = (command.observer, command.session) == (worker_id, worker.session)
    if not is_own or any(each.subject != worker_id for each in command.reports):
        return _invalid(state, "a worker can report only its own health")
    if len(command.reports) > HEALTH_REPORTS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_reports", HEALTH_REPORTS_MAX)
    news = [each for each in command.reports if _is_news(state, worker, each)]
    reports = tuple([_within_limits(each) for each in news])
    return WorkerReport(worker_id, worker.session, replace(command, reports=reports)) if news else Done(state.index, 0)


def _within_limits(report: HealthReport) -> HealthReport:
    file = report.file and FileIdentity(report.file.fingerprints[:FILE_FINGERPRINTS_MAX], report.file.disk)
    return replace(report, detail=report.detail[:HEALTH_DETAIL_LENGTH_MAX], file=file)


def _is_news(state: ClusterState, worker: Worker, report: HealthReport) -> bool:
    job = state.jobs.get(report.job_uid)
    if job is None or worker.group not in job.definition.workers:
        return False
    known = state.health.get(job.uid, {}).get((report.check, report.subject, report.subject))
    checks = job.definition.checks if is_probed_by_members(job.definition) else job.definition.watched
    return any(check.name == report.check for check in checks) and (known is None or known.well != report.well)


def _invalid(state: ClusterState, why: str) -> Refused:
    return Refused(state.index, Refusal.INVALID, why)
