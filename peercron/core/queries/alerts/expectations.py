"""Expectations of a job: how soon its runs start and end, how long its flows take, and how often a run succeeds."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind, ProblemReport, Streak
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run
from peercron.core.model.triggers import dates_of
from peercron.core.queries.alerts.streaks import last_success_ms, problem_of, resumed_ms
from peercron.core.queries.attempts.retries import due_ms
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.joins import scheduled_jobs
from peercron.core.queries.flows.packed_flows import KnownFlow, flows_of, start_of_first_run, start_of_flow
from peercron.core.queries.runs.lookups import attempts_of, live_runs
from peercron.core.reasons import coded


def broken_expectations(state: ClusterState, job: Job, now_ms: int) -> Iterator[ProblemReport]:
    """Yield a report for each expectation of the job that is not met now."""
    if (known := late_flow(state, job, now_ms)) is not None:
        reason = coded("flow_not_ended_in_time", known.flow.id)
        yield ProblemReport(ProblemKind.FLOW_LATE, job.key, True, known.flow.id, reason)
    if late := late_runs(state, job, now_ms):
        yield ProblemReport(ProblemKind.LATE, job.key, True, late[0].id, coded("not_started_in_time", late[0].id))
    if long := long_runs(state, job, now_ms):
        yield ProblemReport(ProblemKind.LONG, job.key, True, long[0].id, coded("not_ended_in_time", long[0].id))
    success_ms = job.definition.expect.success_ms
    if success_ms and not (job.paused or state.paused) and time_without_success(state, job, now_ms) >= success_ms:
        yield ProblemReport(ProblemKind.NO_SUCCESS, job.key, True, "", coded("no_success_in_time"))


def late_runs(state: ClusterState, job: Job, now_ms: int) -> list[Run]:
    """Return the live runs that have not started within `expect.start`, oldest first."""
    overdue = _overdue(state, job, job.definition.expect.start_ms, now_ms)
    return [run for run in overdue if not attempts_of(state, run)]


def long_runs(state: ClusterState, job: Job, now_ms: int) -> list[Run]:
    """Return the live runs that have not ended within `expect.end`, oldest first."""
    return _overdue(state, job, job.definition.expect.end_ms, now_ms)


def _overdue(state: ClusterState, job: Job, limit_ms: int, now_ms: int) -> list[Run]:
    runs = live_runs(state, job.uid) if limit_ms else []
    return [run for run in runs if now_ms - expected_start_ms(state, run) > limit_ms]


def late_flow(state: ClusterState, job: Job, now_ms: int) -> KnownFlow | None:
    """Return a flow of the job that has taken longer than `flow.within`, or None if there is none.

    This considers only the live flows and the last ended flow. A later step begins a flow only if it is run by hand.
    No next flow would end that problem, so its ended flows do not count.
    """
    within_ms = job.definition.flow.within_ms
    for known in flows_of(state, job.uid) if within_ms else ():
        if known.flow.ended_ms and first_job(state, job.key) != job.key:
            return None
        if duration_of_flow(state, known, now_ms) > within_ms:
            return known
        if known.flow.ended_ms:
            return None
    return None


def duration_of_flow(state: ClusterState, known: KnownFlow, now_ms: int) -> int:
    """Return how long a flow took, or has taken so far. Return 0 if the flow has not started."""
    if state.level in rules.BACKFILL_DURATIONS:
        started_ms = start_of_flow(state, known)
    else:
        started_ms = start_of_first_run(state, known.flow)
    return (known.flow.ended_ms or now_ms) - started_ms if started_ms is not None else 0


def expected_start_ms(state: ClusterState, run: Run) -> int:
    """Return when a run should have started. A manual run should start as soon as it is created. Any other run should
    start when it is due, or when it is created if that is later.
    """
    return run.created_ms if run.manual else max(run.created_ms, due_ms(state, run))


def time_without_success(state: ClusterState, job: Job, now_ms: int) -> int:
    """Return the time in ms since the job's last success, its creation or the end of a pause, whichever is latest.

    Only the time between the first and the last date of the schedule counts. A later step has those before it.
    """
    scheduled = scheduled_jobs(state, job.key) if job.definition.after else (job,)
    firsts, lasts = zip(*[dates_of(each.definition.trigger) for each in scheduled] or [(0, 0)], strict=True)
    # A success counts through its own millisecond.
    since_ms = max(job.created_ms, resumed_ms(state, job), last_success_ms(state, job) + 1, *firsts)
    return min([now_ms, *filter(None, lasts)]) - since_ms


def breaches_in_a_row(state: ClusterState, job: Job, kind: ProblemKind, now_ms: int) -> int:
    """Return how many runs, flows or slots in a row have broken the expectation behind this kind of problem.

    A single one that never ends must be told too. So it counts once for each multiple of the limit that it has taken.
    """
    expect, streak = job.definition.expect, state.streaks.get(job.uid) or Streak()
    if kind is ProblemKind.NO_SUCCESS and expect.success_ms:
        failures = [problem_of(state, each, job.key) for each in (ProblemKind.FAILED, ProblemKind.MISSED)]
        slots = streak.skipped + sum(problem.count for problem in failures if problem is not None)
        return max(slots, time_without_success(state, job, now_ms) // expect.success_ms)
    if kind is ProblemKind.FLOW_LATE and (known := late_flow(state, job, now_ms)) is not None:
        multiple = duration_of_flow(state, known, now_ms) // job.definition.flow.within_ms
        return max(streak.late_flows + (not known.flow.ended_ms), multiple)
    if kind is ProblemKind.LATE and (runs := late_runs(state, job, now_ms)):
        return max(streak.late + len(runs), (now_ms - expected_start_ms(state, runs[0])) // expect.start_ms)
    if kind is ProblemKind.LONG and (runs := long_runs(state, job, now_ms)):
        return max(streak.long + len(runs), (now_ms - expected_start_ms(state, runs[0])) // expect.end_ms)
    return 0
