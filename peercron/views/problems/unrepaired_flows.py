"""The problems of flows that no schedule has begun, and their repair. They count however old they are."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import OpenAlert, ProblemKind
from peercron.core.model.flows import UnrepairedFlow
from peercron.core.model.jobs import Job
from peercron.core.names import short_name
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.joins import job_of
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.flows.unrepaired_flows import is_by_hand, open_steps
from peercron.core.queries.runs.lookups import find_run
from peercron.core.reasons import words
from peercron.core.row_copies import replace
from peercron.views.problems.problem import RUNS_AGAIN, STOPPED, ListedProblem, Standing
from peercron.views.problems.repairs import Look, RetryFlow, SuggestedRepair
from peercron.views.problems.run_repairs import SLOTS_TRIED, repair_of_flow
from peercron.views.runs.history import row_of_run

_DROPPED: Final = "find their steps with peercron run list --state failed,skipped --since …"


class _Open(NamedTuple):
    """A step that stands for an unrepaired flow."""

    kind: str
    step_uid: str
    run_id: str
    row: UnrepairedFlow


def _open_steps(state: ClusterState, first: Job) -> Iterator[_Open]:
    """Yield the open steps of the unrepaired flows that begin with `first`, ordered by each flow's first failure."""
    for row in tuple(state.unrepaired_flows.get(first.uid, {}).values()):
        run_ids, has_failed = open_steps(state, first, row) if row.is_requested else ([], False)
        kind = ProblemKind.FAILED.value if has_failed else ProblemKind.UNFINISHED.value if row.is_wrong else STOPPED
        yield from (_Open(kind, run_id.partition("/")[0], run_id, row) for run_id in run_ids)
        # If the flow's failed steps no longer exist, list the problem under the first job. For a flow that was started
        # manually, as for a scheduled one, removing the steps ends the problem instead.
        if not run_ids and row.is_problem and row.packed and not is_by_hand(row.flow_id):
            yield _Open(kind, first.uid, "", row)


def unrepaired_problems(state: ClusterState) -> Iterator[ListedProblem | None]:
    """Yield a problem for each job with failed steps, and with unfinished ones. At None, the caller can pause."""
    by_step: dict[tuple[str, str], list[_Open]] = {}
    for uid in tuple(state.unrepaired_flows):
        for each in _open_steps(state, state.jobs[uid]) if uid in state.jobs else ():
            by_step.setdefault((each.kind, each.step_uid), []).append(each)
        yield None
    yield from (_problem(state, found) for found in by_step.values())


def _problem(state: ClusterState, found: list[_Open]) -> ListedProblem | None:
    oldest, newest, sight = found[0], found[-1], sight_of(state)
    job, first, last = (
        state.jobs.get(newest.step_uid),
        *[find_flow(state, each.row.flow_id) for each in (oldest, newest)],
    )
    if job is None or first is None or last is None or not sight.key(job.key):
        return None
    run, step = find_run(state, newest.run_id), last.steps.get(job.key)
    ended = run or (step if step is not None and step.run_id == newest.run_id else None)
    reason = words(ended.reason) if ended is not None else ""
    if newest.kind != ProblemKind.FAILED:
        reason = f"{ended.state.value}: {reason}" if ended is not None else "has not run"
        reason = reason if newest.run_id else "an undone step was deleted, or has left the flow"
    return ListedProblem(
        kind=newest.kind,
        subject=job.key,
        since_ms=first.flow.created_ms,
        last_ms=last.flow.ended_ms or last.flow.created_ms,
        reason=reason,
        standing=Standing.EXPECTED if newest.kind == STOPPED else Standing.OPEN,
        times=len(found),
        run_id=newest.run_id,
        notes=(RUNS_AGAIN,) * all(each.row.flow_id in state.repair_flows for each in found),
        alert=problem_of(state, ProblemKind.FAILED, job.key) if newest.kind == ProblemKind.FAILED else None,
        row=row_of_run(state, run) if run is not None else None,
    )


def unrepaired_flows_of(state: ClusterState, job: Job, problem: ListedProblem) -> list[UnrepairedFlow]:
    """Return the rows behind a problem of this job, the oldest first. Empty: it is about slots."""
    of_all_steps = problem.kind in (ProblemKind.FLOW, ProblemKind.FLOW_LIMIT) or (
        problem.kind == ProblemKind.UNFINISHED and problem.alert is not None
    )
    if of_all_steps:
        kinds = {ProblemKind.UNFINISHED} if problem.kind == ProblemKind.UNFINISHED else {ProblemKind.FAILED}
        kinds |= {ProblemKind.UNFINISHED} if problem.kind == ProblemKind.FLOW_LIMIT else set()
        found = [each for each in _open_steps(state, job) if each.kind in kinds]
    else:
        firsts = [job_of(state, key) for key in _upstream_of(state, job.key)]
        found = [each for first in firsts for each in _open_steps(state, first) if each[:2] == (problem.kind, job.uid)]
    return [*{each.row.flow_id: each.row for each in found}.values()]


def _upstream_of(state: ClusterState, key: str) -> list[str]:
    """Return the job, and the jobs before it in its flows. A request can begin a flow at each of them."""
    first, keys = first_job(state, key), {key: None}
    left = [key]
    while left:
        if (each := left.pop()) != first:
            left += [upstream for upstream in job_of(state, each).definition.after if upstream not in keys]
            keys |= dict.fromkeys(job_of(state, each).definition.after)
    return [each for each in keys if state.job_uids[each] in state.unrepaired_flows]


def repair_of_unrepaired(state: ClusterState, rows: list[UnrepairedFlow]) -> SuggestedRepair | None:
    """Return the repair of the newest flow that a request can repair. None: all of them run again now."""
    ended = [row for row in rows if row.packed]
    waiting = (ended or [row for row in rows if row.flow_id not in state.repair_flows])[::-1]
    repairs = [_repair(state, row) for row in waiting[:SLOTS_TRIED] + waiting[SLOTS_TRIED:][-SLOTS_TRIED:]]
    repair = next((each for each in repairs if not isinstance(each, Look)), repairs[0] if repairs else None)
    if isinstance(repair, RetryFlow):
        uid = repair.flow.partition("/")[0]
        of_all = [row.flow_id for row in ended if row.flow_id.startswith(f"{uid}/") and row.awaits_repair]
        return replace(repair, all=len(of_all) > 1 and repair.flow in of_all)
    if isinstance(repair, Look) and ended:
        return replace(repair, note=f"to give the flow up: peercron flow dismiss {waiting[0].flow_id}")
    return repair


def _repair(state: ClusterState, row: UnrepairedFlow) -> SuggestedRepair:
    known = find_flow(state, row.flow_id)
    return repair_of_flow(state, known) if known is not None else Look(flow=row.flow_id)


def repair_of_limit(state: ClusterState, alert: OpenAlert, rows: list[UnrepairedFlow]) -> SuggestedRepair | None:
    """Return the repair for a job with too many unrepaired flows.

    The flows that the state still keeps come first. Then the repair says how to find the dropped flows.
    """
    if not rows and not alert.run_id:
        return Look(
            job=alert.subject, note=f"their steps are gone: peercron flow dismiss {short_name(alert.subject)} --all"
        )
    if any(row.packed for row in rows) or not alert.run_id:
        return repair_of_unrepaired(state, rows)
    return Look(job=alert.subject, note=f"{_DROPPED}; then: peercron flow dismiss {alert.run_id}")
