"""Expectations of a job: how soon its runs start and end, how long its flows take, and how often a run succeeds."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind, ProblemReport
from peercron.core.model.flows import Flow
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.packed_flows import flows_of, start_of_flow
from peercron.core.queries.packed_runs import has_outcome
from peercron.core.queries.retries import due_ms
from peercron.core.queries.runs import attempts_of, last_ended_run, packed_since
from peercron.core.reasons import coded


def broken_expectations(state: ClusterState, job: Job, now_ms: int) -> Iterator[ProblemReport]:
    """Yield a report for each expectation of the job that is not met now."""
    if (flow := late_flow(state, job, now_ms)) is not None:
        reason = coded("flow_not_ended_in_time", flow.id)
        yield ProblemReport(ProblemKind.FLOW_LATE, job.key, True, flow.id, reason)
    expect, runs = job.definition.expect, [state.runs[run_id] for run_id in state.live_runs.get(job.uid, ())]
    late = [run for run in runs if expect.start_ms and now_ms - _due_ms(state, run) > expect.start_ms]
    late = [run for run in late if not attempts_of(state, run)]
    if late:
        yield ProblemReport(ProblemKind.LATE, job.key, True, late[0].id, coded("not_started_in_time", late[0].id))
    long = [run for run in runs if expect.end_ms and now_ms - _due_ms(state, run) > expect.end_ms]
    if long:
        yield ProblemReport(ProblemKind.LONG, job.key, True, long[0].id, coded("not_ended_in_time", long[0].id))
    if expect.success_ms and not (job.paused or state.paused) and _lacks_success(state, job, now_ms):
        yield ProblemReport(ProblemKind.NO_SUCCESS, job.key, True, "", coded("no_success_in_time"))


def late_flow(state: ClusterState, job: Job, now_ms: int) -> Flow | None:
    """Return a flow of the job that has taken longer than `flow.within`, or None if there is none.

    This considers only the live flows and the last ended flow.
    """
    within_ms = job.definition.flow.within_ms
    for known in flows_of(state, job.uid) if within_ms else ():
        if duration_of_flow(state, known.flow, now_ms) > within_ms:
            return known.flow
        if known.flow.ended_ms:
            return None
    return None


def duration_of_flow(state: ClusterState, flow: Flow, now_ms: int) -> int:
    """Return how long a flow took, or has taken so far. Return 0 if the flow has not started."""
    started_ms = start_of_flow(state, flow)
    return (flow.ended_ms or now_ms) - started_ms if started_ms is not None else 0


def _due_ms(state: ClusterState, run: Run) -> int:
    """Return when a run should have started. A manual run should start as soon as it is created. Any other run should
    start when it is due, or when it is created if that is later.
    """
    return run.created_ms if run.manual else max(run.created_ms, due_ms(state, run))


def _lacks_success(state: ClusterState, job: Job, now_ms: int) -> bool:
    since_ms = now_ms - job.definition.expect.success_ms
    resumed_ms = max(state.paused_through_ms, state.cursors[job.uid].paused_through_ms)
    if max(job.created_ms, resumed_ms) > since_ms:
        return False
    recent = packed_since(state, job.uid, since_ms)
    if any(has_outcome(packed, RunState.SUCCEEDED) for packed in recent):
        return False
    if len(recent) < len(state.ledger.get(job.uid, ())) or not recent:
        return True
    # The ledger does not reach back to `since_ms`, so it may have dropped a recent success. Report a lack of success
    # only if it is certain: either no run has ended after `since_ms`, or the job's "failed" problem has been open the
    # whole time (a success would have closed it).
    last = last_ended_run(state, job.uid)
    failing = state.problems.get(f"{ProblemKind.FAILED} {job.key}")
    if last is None or (last.finished_ms is not None and last.finished_ms < since_ms):
        return True
    return failing is not None and failing.since_ms <= since_ms
