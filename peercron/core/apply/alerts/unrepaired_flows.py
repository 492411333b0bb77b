"""Keeps the problems of unrepaired flows open, and opens one when a job has too many of these flows."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from peercron.core.apply.alerts.problems import close_problem, close_problems, open_problem
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import REASON_LENGTH_MAX, UNREPAIRED_FLOWS_BYTES, UNREPAIRED_FLOWS_PER_JOB_MAX
from peercron.core.model.alerts import OpenAlert, ProblemKind, problem_id
from peercron.core.model.jobs import Job
from peercron.core.names import short_name
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.packed_flows import KnownFlow, find_flow
from peercron.core.queries.flows.unrepaired_flows import count_problems, open_steps
from peercron.core.queries.runs.lookups import find_run
from peercron.core.reasons import coded, coded_again, parts_of, shortened
from peercron.core.row_copies import replace

_OF_FLOWS: Final = (ProblemKind.FAILED, ProblemKind.FLOW, ProblemKind.UNFINISHED)


def without_unrepaired(state: ClusterState, over: Sequence[OpenAlert]) -> list[OpenAlert]:
    """Return the problems in `over` that may be closed, because no unrepaired flow keeps them open.

    Each problem that stays open is updated to name a flow that is still unrepaired.
    """
    if not state.unrepaired_flows:
        return list(over)
    return [problem for problem in over if problem.kind not in _OF_FLOWS or not _goes_on(state, problem)]


def _goes_on(state: ClusterState, problem: OpenAlert) -> bool:
    job = state.jobs[state.job_uids[problem.subject]]
    keys = [job.key] + [first_job(state, job.key)] * (problem.kind is ProblemKind.FAILED)
    for first in [state.jobs[state.job_uids[key]] for key in dict.fromkeys(keys)]:
        for row in reversed(state.unrepaired_flows.get(first.uid, {}).values()):
            run_ids, has_failed = open_steps(state, first, row) if row.is_problem else ([], False)
            if run_id := next((each for each in run_ids if _is_about(problem, job, each, has_failed=has_failed)), ""):
                if (known := find_flow(state, row.flow_id)) is not None:
                    _name_step(state, problem, known, run_id)
                return True
    return False


def _is_about(problem: OpenAlert, job: Job, run_id: str, *, has_failed: bool) -> bool:
    if problem.kind is ProblemKind.UNFINISHED:
        return not has_failed
    return has_failed and run_id.startswith(f"{job.uid}/") is (problem.kind is ProblemKind.FAILED)


def _name_step(state: ClusterState, problem: OpenAlert, known: KnownFlow, run_id: str) -> None:
    key = state.jobs[run_id.partition("/")[0]].key
    step, run = known.steps.get(key), find_run(state, run_id)
    ended = run or (step if step is not None and step.run_id == run_id else None)
    why = coded_again(ended.reason if ended is not None else problem.reason)
    if problem.kind is ProblemKind.UNFINISHED and ended is not None:
        why = coded("flow_unfinished", known.flow.slot_ms, short_name(key), ended.state.value, why)
    state.problems[problem_id(problem.kind, problem.subject)] = replace(
        problem,
        run_id=run_id,
        reason=str(shortened(why, REASON_LENGTH_MAX)),
        slot_ms=known.flow.slot_ms,
        step="" if problem.kind is ProblemKind.FAILED else key,
    )


def close_failures(state: ClusterState, run_ids: Sequence[str], why: str, *, is_well: bool) -> None:
    """Close the problems that name these failed runs, because their work is no longer undone."""
    for run_id in run_ids:
        job = state.jobs.get(run_id.partition("/")[0])
        problem = problem_of(state, ProblemKind.FAILED, job.key) if job is not None else None
        if problem is not None and problem.run_id == run_id:
            close_problems(state, without_unrepaired(state, [problem]), why, is_well=is_well)


def note_flow_count(state: ClusterState, job_uid: str) -> None:
    """Open FLOW_LIMIT when a job reaches its limit of unrepaired flows, and close it when the job is below the limit.

    Once the limit has dropped a flow, the problem stays open until a user dismisses that flow.
    """
    job, rows = state.jobs.get(job_uid), state.unrepaired_flows.get(job_uid, {})
    if job is None:
        return
    known, most = problem_of(state, ProblemKind.FLOW_LIMIT, job.key), UNREPAIRED_FLOWS_PER_JOB_MAX
    is_full = len(rows) >= most and count_problems(state, job_uid) >= most
    if is_full and known is None:
        open_problem(state, ProblemKind.FLOW_LIMIT, job.key, reason=coded("flow_limit", most))
    elif not is_full and known is not None and not known.run_id:
        close_problem(state, ProblemKind.FLOW_LIMIT, job.key, why=coded("over_flow_limit"))


def note_dropped_flow(state: ClusterState, job_uid: str, flow_id: str) -> None:
    """Count a flow that is dropped without a repair. The problem names the last of them."""
    if (job := state.jobs.get(job_uid)) is not None:
        known = problem_of(state, ProblemKind.FLOW_LIMIT, job.key)
        count = 1 + (int(parts_of(known.reason)[1]) if known is not None and known.run_id else 0)
        why = coded("flows_dropped", count, UNREPAIRED_FLOWS_PER_JOB_MAX, UNREPAIRED_FLOWS_BYTES >> 20)
        open_problem(state, ProblemKind.FLOW_LIMIT, job.key, run_id=flow_id, reason=why)
