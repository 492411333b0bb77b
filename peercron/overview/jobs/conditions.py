"""The condition of each job: one word for how it is doing."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.jobs import Job
from peercron.core.model.runs import RunState
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.runs.lookups import last_entry
from peercron.core.queries.runs.packed_runs import quoted_outcome
from peercron.first_use import dataclass
from peercron.formats.api.overview import Condition
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.views.runs.error_lines import FAILURES, error_line_by_id

FAILING_KINDS: Final = frozenset({ProblemKind.FAILED, ProblemKind.MISSED})
OVERDUE_KINDS: Final = frozenset(
    {ProblemKind.LATE, ProblemKind.LONG, ProblemKind.NO_SUCCESS, ProblemKind.STALLED, ProblemKind.FLOW_LATE}
)
#: A job can have failed without an open problem, for example before it was moved.
_OF_OUTCOMES: Final = {b'"succeeded"': Condition.SUCCEEDED, b'"cancelled"': Condition.CANCELLED} | {
    f'"{outcome.value}"'.encode(): Condition.FAILING for outcome in FAILURES
}


@dataclass(frozen=True, slots=True)
class Unwell:
    """The keys of the jobs that are failing, and of those that are overdue. A job can be both."""

    failing: set[str] = field(default_factory=set)
    overdue: set[str] = field(default_factory=set)


async def unwell_jobs(state: ClusterState, slow: Iterable[str]) -> Unwell:
    """Return the jobs with an open problem. `slow`: ids of runs that take much longer than usual."""
    unwell = Unwell(overdue={state.runs[run_id].job_key for run_id in slow if run_id in state.runs})
    async for problem in iterate_cooperatively(list(state.problems.values())):
        if problem.kind in FAILING_KINDS:
            unwell.failing.add(problem.subject)
        elif problem.kind in OVERDUE_KINDS:
            unwell.overdue.add(problem.subject)
    return unwell


def conditions_of(state: ClusterState, job: Job, unwell: Unwell) -> list[Condition]:
    """Return all conditions that a job is in, the most urgent first. There is at least one."""
    key = job.definition.key
    found: list[Condition] = []
    if key in unwell.failing:
        found.append(Condition.FAILING)
    if key in unwell.overdue:
        found.append(Condition.OVERDUE)
    if live := state.live_runs.get(job.uid):
        states = {state.runs[run_id].state for run_id in live}
        if RunState.RUNNING in states:
            found.append(Condition.RUNNING)
        if RunState.QUEUED in states:
            found.append(Condition.WAITING)
    if job.paused:
        found.append(Condition.PAUSED)
    if not found:
        entries = state.ledger.get(job.uid)
        found.append(_OF_OUTCOMES.get(quoted_outcome(entries[-1]), Condition.SKIPPED) if entries else Condition.NEW)
    return found


def last_error_line(state: ClusterState, job: Job) -> str:
    """Return the error line of the run with which a job is failing, or "" if there is none."""
    failed = problem_of(state, ProblemKind.FAILED, job.key)
    if failed is not None:
        return error_line_by_id(state, failed.run_id).text
    last = last_entry(state, job.uid)
    return error_line_by_id(state, last.run_id).text if last is not None and last.outcome in FAILURES else ""
