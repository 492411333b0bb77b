"""Opens and closes the problems that nodes find and report, such as a full disk or a run that takes too long."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.alerts.outcomes import forget_skipped_slots
from peercron.core.apply.alerts.problems import close_problem, open_problem, tell_what_is_due
from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Verdict
from peercron.core.commands.alerts import ReportProblems
from peercron.core.model.alerts import OF_DISKS, OF_JOBS, OF_NODES, REPORTED, OpenAlert, ProblemKind, ProblemReport
from peercron.core.model.jobs import Job
from peercron.core.queries.alerts.error_output import holds_back_notices
from peercron.core.queries.alerts.expectations import broken_expectations
from peercron.core.queries.alerts.stalled_jobs import is_by_calendar, newest_held_up_slot, stall_of
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.nodes.workers import worker_named
from peercron.core.queries.runs.lookups import attempts_of
from peercron.core.reasons import coded, stored
from peercron.core.row_copies import replace


@applies(ReportProblems)
def report_problems(state: ClusterState, command: ReportProblems) -> Verdict:
    """Open the problems that a node reports as open, and close those that it reports as ended.

    For a problem that is open already, add the notices that are due. That of a disk also gets its new reason.
    """
    for report in command.reports:
        known = problem_of(state, report.kind, report.subject)
        if known is not None and report.is_open:
            if report.kind in OF_DISKS and report.reason and state.level in rules.FULL_DISK_PROBLEMS:
                _open(state, report)
            else:
                tell_what_is_due(state, known)
        elif report.kind in REPORTED and _exists(state, report):
            if report.is_open:
                _open(state, report)
            elif known is not None and not holds_back_notices(known, state.now_ms):  # it may be told since the report
                _close(state, known)
    return Done(state.index)


def _exists(state: ClusterState, report: ProblemReport) -> bool:
    """Return False if the report is about a job or a node that no longer exists."""
    if report.kind in OF_JOBS:
        return report.subject in state.job_uids
    if report.kind is ProblemKind.REPEATS and (not report.is_open or worker_named(state, report.subject) is not None):
        return True  # the problem of a removed worker must still end
    if report.kind in OF_NODES:
        return _is_member(state, report.subject)
    return True


def _is_member(state: ClusterState, name: str) -> bool:
    return any(member.info.name == name for member in state.members.values())


def _open(state: ClusterState, report: ProblemReport) -> None:
    job = state.jobs[state.job_uids[report.subject]] if report.kind in OF_JOBS else None
    if report.recheck:
        found = [*broken_expectations(state, job, state.now_ms), stall_of(state, job, state.now_ms)] if job else []
        confirmed = next((each for each in found if each is not None and each.kind is report.kind), None)
        if confirmed is None:
            return
        report = replace(report, run_id=confirmed.run_id, reason=confirmed.reason)
    slot_ms = newest_held_up_slot(state, job) if job is not None and report.kind is ProblemKind.STALLED else 0
    reason = stored(state.level, report.reason)
    open_problem(state, report.kind, report.subject, run_id=report.run_id, reason=reason, slot_ms=slot_ms)


def _close(state: ClusterState, problem: OpenAlert) -> None:
    """Close a problem. For a job this is no all-clear: a success would have closed the problem already."""
    if problem.kind is ProblemKind.REPEATS and not _is_member(state, problem.subject):
        worker = worker_named(state, problem.subject)
        is_online = worker is not None and worker.open
        close_problem(state, problem.kind, problem.subject, why="" if is_online else coded("over_gone"))
        return
    if problem.kind not in OF_JOBS or state.level not in rules.ALERT_OUTCOMES:
        close_problem(state, problem.kind, problem.subject)
        return
    job = state.jobs[state.job_uids[problem.subject]]
    if problem.kind is ProblemKind.STALLED:
        forget_skipped_slots(state, job)
    close_problem(state, problem.kind, problem.subject, why=_why_over(state, job, problem))


def _why_over(state: ClusterState, job: Job, problem: OpenAlert) -> str:
    if problem.kind in (ProblemKind.NO_SUCCESS, ProblemKind.STALLED):
        if job.paused or state.cursors[job.uid].paused_through_ms > problem.since_ms:
            return coded("over_paused")
        if state.paused or state.paused_through_ms > problem.since_ms:
            return coded("over_cluster_paused")
    run = state.runs.get(problem.run_id)
    if problem.kind is ProblemKind.LATE and run is not None and attempts_of(state, run):
        return coded("over_started", run.id)
    if job.updated_ms > problem.since_ms:
        return coded("over_edited")
    return coded("over_calendar" if is_by_calendar(problem.reason) else "over_gone")
