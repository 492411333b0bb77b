"""The problems of flows that did not reach their end, although no step has failed."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Protocol

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import RunState
from peercron.core.names import short_name
from peercron.core.planner.joins import waiting_join_slots
from peercron.core.queries.flows.jobs_of_flow import first_job, flow_before_step
from peercron.core.queries.flows.joins import has_schedule, job_of
from peercron.core.queries.flows.unfinished_flows import Cause, is_merged
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.queries.runs.own_input import step_has_input
from peercron.core.reasons import words
from peercron.views.json_rows import instant
from peercron.views.problems.problem import LATER_SUCCESS, NOT_MADE_UP, RUNS_AGAIN, STOPPED, ListedProblem, Standing
from peercron.views.problems.run_repairs import backfill_of_step, scheduled_slots


class Unfinished(Protocol):
    """The skipped or cancelled slots of one job. See `peercron.node.history.slot_outcomes`."""

    @property
    def newest(self) -> HistoryRow: ...
    @property
    def cause(self) -> Cause: ...
    @property
    def slots(self) -> int: ...
    @property
    def by_hand(self) -> bool: ...
    @property
    def recovered(self) -> bool: ...


def unfinished_problems(
    state: ClusterState, found: Collection[Unfinished], before: Collection[ListedProblem]
) -> Iterator[ListedProblem | None]:
    """Yield a problem for each job that was skipped or cancelled in a flow, and None where the caller can pause.

    A step that only follows from an earlier step is covered by the problem of that step. `before`: the problems of
    failed and missed slots.
    """
    problems = []
    for each in found:
        yield None
        if state.job_uids.get(each.newest.job_key) == each.newest.job_uid:
            problems.append((each.cause, _problem(state, each)))
    listed = {problem.subject: problem for problem in before}
    wrong = {each.subject: each for each in (*before, *(problem for _, problem in problems)) if each.is_open}
    stopped = {problem.subject: problem for cause, problem in problems if cause is Cause.STOPPED}
    for cause, problem in problems:
        covering = stopped if cause is Cause.STOPPED else wrong if problem.is_open else listed | wrong
        upstream = "" if cause is Cause.OWN else _upstream_among(state, problem.subject, covering)
        yield problem._replace(covered_by=covering.get(upstream))


def _is_orphan(state: ClusterState, found: Unfinished) -> bool:
    """Return whether the step belongs to a slot of a first job that has been deleted.

    A slot that never began has no flow. A new first job can make up for it, if it has a slot at that instant.
    """
    row = found.newest
    if "/" in row.flow:
        return row.flow.partition("/")[0] not in state.jobs
    first = job_of(state, first_job(state, row.job_key))
    is_new = row.outcome == RunState.SKIPPED and first.uid != row.job_uid and first.created_ms >= row.ended_ms
    return is_new and not scheduled_slots(state, first, row.slot_ms, row.slot_ms)


def _problem(state: ClusterState, found: Unfinished) -> ListedProblem:
    row = found.newest
    step = state.flow_steps.get(row.flow, {}).get(row.job_key)
    is_retried = row.flow in state.flows and (step is None or not step.ended_ms)
    is_retried = is_retried or bool(flow_before_step(state, row.job_key, row.slot_ms))
    is_live = is_retried or any(run.slot_ms == row.slot_ms for run in live_runs(state, row.job_uid))
    is_stopped = found.cause is Cause.STOPPED
    # The params and results of a flow go with its first job, so no request could give them to the step.
    is_orphan = _is_orphan(state, found)
    is_repaired = found.recovered and found.by_hand and not is_stopped
    has_input, gives_way = step_has_input(state, row), is_merged(state, row.job_key, row.reason)
    if is_orphan or is_repaired or (gives_way and not has_input):
        standing = Standing.OVER
    elif is_stopped or (is_live and found.slots == 1):
        standing = Standing.EXPECTED
    elif gives_way:  # the job's `overlap` asks for that, so it needs no attention
        standing = Standing.RECOVERED
    else:
        standing = Standing.RECOVERED if found.recovered and not has_schedule(state, row.job_key) else Standing.OPEN
    kind, reason = STOPPED if is_stopped else ProblemKind.UNFINISHED.value, f"{row.outcome}: {words(row.reason)}"
    later = NOT_MADE_UP if has_input and standing is not Standing.OVER else LATER_SUCCESS
    notes: tuple[str, ...] = (RUNS_AGAIN,) if is_live else (later,) if found.recovered else ()
    notes += ("the first job of its flow has been deleted",) * is_orphan
    return ListedProblem(
        kind, row.job_key, row.slot_ms, row.ended_ms, reason, standing, found.slots, row.run_id, notes, row=row
    )


def _upstream_among(state: ClusterState, key: str, keys: Collection[str]) -> str:
    """Return one of these jobs that is upstream of the job `key`, directly or not. Empty: none is."""
    seen, left = set[str](), [key] if key in state.job_uids else []
    while left:
        for upstream in job_of(state, left.pop()).definition.after:
            if upstream in keys:
                return upstream
            if upstream not in seen:
                seen.add(upstream)
                left.append(upstream)
    return ""


def lacking_partner(state: ClusterState, job_uid: str, now_ms: int) -> ListedProblem | None:
    """Return the problem of a join that waits for a backfill that nobody has started."""
    job = state.jobs.get(job_uid)
    lacking = [
        (join_slot.slot_ms, partner)
        for join_slot in (waiting_join_slots(state, job, now_ms) if job is not None else ())
        for partner in join_slot.partners
        if not (partner.has_ended or partner.is_coming)
    ]
    if job is None or not lacking:
        return None
    join_slot_ms, key = lacking[-1][0], lacking[-1][1].key
    slots = [partner.slot_ms for _, partner in lacking if partner.key == key]
    why = f"waits for {short_name(key)}, which has no run for the slot of {instant(join_slot_ms)}"
    problem = ListedProblem(ProblemKind.UNFINISHED.value, job.key, join_slot_ms, join_slot_ms, why, times=len(slots))
    return problem._replace(known_repair=backfill_of_step(state, key, slots[0], slots[-1]))
