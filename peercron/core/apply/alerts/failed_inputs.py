"""Keeps a job from being called well because it has succeeded with other input than that which failed."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import FAILING_ITEMS_KEPT
from peercron.core.model.alerts import OpenAlert, ProblemKind, problem_id
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.runs.own_input import failure_with_other_input
from peercron.core.row_copies import replace


def note_failed_item(state: ClusterState, run: Run, item_id: int) -> None:
    """Add the item of a run that has just failed to the problem of its job."""
    job = state.jobs.get(run.job_uid)
    problem = problem_of(state, ProblemKind.FAILED, job.key) if job is not None else None
    if job is None or problem is None or problem.run_id != run.id or state.level not in rules.FAILED_INPUTS:
        return
    earlier = [each for each in _failing_items(state, job, problem) if each != item_id]
    items = (*earlier[: FAILING_ITEMS_KEPT - 1], item_id)
    state.problems[problem_id(problem.kind, problem.subject)] = replace(problem, items=items)


def has_failing_item(state: ClusterState, job: Job, problem: OpenAlert) -> bool:
    """Return whether an item that has caused the problem is still in the job's queue."""
    return bool(_failing_items(state, job, problem))


def _failing_items(state: ClusterState, job: Job, problem: OpenAlert) -> list[int]:
    items = state.items.get(job.definition.queue, {})
    return [each for each in problem.items if each in items]


def unrepeated_failure(state: ClusterState, job: Job, over: list[OpenAlert], success: Run) -> str:
    """Return the id of a run of these problems whose params or payload no success has had, or ""."""
    failed = next((problem for problem in over if problem.kind is ProblemKind.FAILED), None)
    if failed is None or state.level not in rules.FAILED_INPUTS:
        return ""
    return failure_with_other_input(state, job, success, failed.since_ms)
