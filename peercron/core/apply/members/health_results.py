"""Results of health checks. A member reports the first result of a check, and then each change."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from peercron.core.apply.declaration import applies
from peercron.core.apply.runs.placement_history import note_unfit
from peercron.core.apply.triggers.probes import note_probe
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.health_results import ReportHealth
from peercron.core.limits import HEALTH_DETAIL_LENGTH_MAX, HEALTH_REPORTS_MAX
from peercron.core.model.health_checks import TRIGGER_CHECK, HealthReport, Opinion
from peercron.core.model.jobs import Definition, Job
from peercron.core.queries.nodes.health_checks import health_problem, is_probed_by_members
from peercron.core.queries.nodes.member_names_and_sessions import find_node, has_open_session, node_of
from peercron.core.reasons import free_text

#: Called with (check, member id of the checked node, member id of the observer, passing). Returns whether to drop this
#: result.
Gone = Callable[[str, str, str, bool], bool]


@applies(ReportHealth)
def report_health(state: ClusterState, command: ReportHealth) -> Verdict:
    """Store the check results that a member reports. Returns how many of them are new or have changed.

    Results for jobs, checks or members that no longer exist are ignored.
    """
    if not has_open_session(state, command.observer, command.session):
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", command.session, command.observer)
    if len(command.reports) > HEALTH_REPORTS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_reports", HEALTH_REPORTS_MAX)
    return Done(state.index, sum(_store_result(state, command.observer, report) for report in command.reports))


def drop_results_of_session(state: ClusterState, member_id: str) -> None:
    """After a member's session has ended, drop all results that it reported, and all passing results about it.

    When the member returns, it must pass its checks again.
    """
    _drop(
        state,
        member_id,
        lambda _check, subject, observer, well: observer == member_id or (subject == member_id and well),
    )


def drop_passing_results_of_member(state: ClusterState, member_id: str) -> None:
    """After a member has restarted, drop the passing results of its self-checks, and all results of its trigger probes.

    The member's services may not be running again yet, so it must pass its health checks again. Failed checks stay
    failed until the member reports a new result, so that the member does not count as healthy too early.
    """
    _drop(
        state,
        member_id,
        lambda check, subject, observer, well: subject == observer == member_id and (well or check == TRIGGER_CHECK),
    )


def drop_results_about(state: ClusterState, member_id: str) -> None:
    """Drop the results about a member that has left the cluster."""
    _drop(state, member_id, lambda _check, subject, _observer, _well: subject == member_id)
    for uid, edges in tuple(state.edges.items()):
        if edges.pop(member_id, None) is not None and not edges:
            del state.edges[uid]


def drop_results_of_changed_checks(state: ClusterState, job: Job, before: Definition) -> None:
    """Drop the results of checks that the job's new definition changes or removes."""
    kept = {check.name for check in job.definition.watched if check in before.watched}
    if bool(job.definition.workers) != bool(before.workers):  # other nodes run the checks now
        kept = set()
    if TRIGGER_CHECK not in kept:
        state.edges.pop(job.uid, None)
    if job.definition.trigger != before.trigger:
        state.seen_files.pop(job.uid, None)
    _drop_in_job(state, job.uid, lambda check, _subject, _observer, _well: check not in kept)


def drop_results_of_job(state: ClusterState, job_uid: str) -> None:
    """Drop the results of a deleted job."""
    state.health.pop(job_uid, None)
    state.edges.pop(job_uid, None)
    state.seen_files.pop(job_uid, None)


def _store_result(state: ClusterState, observer: str, report: HealthReport) -> bool:
    job = state.jobs.get(report.job_uid)
    if job is None or find_node(state, report.subject) is None:
        return False
    if not _is_asked(state, job, observer, report):
        return False
    if not any(check.name == report.check for check in job.definition.watched):
        return False
    results = state.health.setdefault(report.job_uid, {})
    member = node_of(state, report.subject)
    was_fit = not health_problem(state, job.definition, member)
    key = (report.check, report.subject, observer)
    present = results.get(key)
    if present is not None and present.well is report.well:
        return False
    detail = free_text(state.level, report.detail)[:HEALTH_DETAIL_LENGTH_MAX]
    results[key] = Opinion(report.well, state.now_ms, detail)
    facts = {"job": job.key, "check": report.check, "observer": node_of(state, observer).info.name}
    state.record_event(
        "health", "good" if report.well else "bad", member.info.name, **facts, detail=results[key].detail
    )
    if was_fit and health_problem(state, job.definition, member):
        note_unfit(state, member)
    state.touch(report.job_uid)
    state.touch_worker(report.subject)
    if report.check == TRIGGER_CHECK and report.subject == observer:
        note_probe(state, job, observer, report.file)
    return True


def _is_asked(state: ClusterState, job: Job, observer: str, report: HealthReport) -> bool:
    """Return whether the result is expected. For a job with `workers`, each node reports only about itself.

    The members probe endpoints and URLs of its trigger. The workers of its groups run all other checks.
    """
    worker, definition = state.workers.get(observer), job.definition
    if not definition.workers:
        return worker is None and report.subject not in state.workers
    if report.subject != observer:
        return False
    if report.check == TRIGGER_CHECK and is_probed_by_members(definition):
        return worker is None
    return worker is not None and worker.group in definition.workers


def _drop(state: ClusterState, node_id: str, gone: Gone) -> None:
    """Drop results by or about this node. Those of a job with `workers` are looked up, as it may have thousands."""
    for job_uid in tuple(state.health):
        definition = state.jobs[job_uid].definition
        if definition.workers:
            _drop_in_job(state, job_uid, gone, [(check.name, node_id, node_id) for check in definition.watched])
        elif node_id not in state.workers:
            _drop_in_job(state, job_uid, gone)


def _drop_in_job(
    state: ClusterState, job_uid: str, gone: Gone, keys: Iterable[tuple[str, str, str]] | None = None
) -> None:
    results = state.health.get(job_uid, {})
    dropped = [key for key in (results if keys is None else keys) if key in results and gone(*key, results[key].well)]
    for key in dropped:
        del results[key]
    if dropped:
        state.touch(job_uid)
        if not results:
            del state.health[job_uid]
