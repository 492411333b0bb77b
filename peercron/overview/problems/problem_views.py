"""The list of problems as GET /v1/problems has it: the groups with their jobs, and the problems that are over."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Mode
from peercron.core.model.problem_kinds import RANKS
from peercron.core.model.runs import RunState
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.queries.alerts.streaks import last_success_ms, problem_of
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.jobs.revisions import last_change
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.runs.history_rows import named_nodes
from peercron.core.queries.runs.lookups import find_run, last_entry
from peercron.errors import Refused
from peercron.formats.api import problems as api
from peercron.formats.service_steps import step_views
from peercron.node.history.queries import count_asked_retries, count_outcomes
from peercron.node.history.slot_outcomes import Usual
from peercron.node.port import NodePort
from peercron.overview.activity.repeated_runs import repeats_since, repeats_view
from peercron.overview.activity.running import usual_of
from peercron.overview.jobs.job_summaries import recent_slots
from peercron.overview.problems.problem_groups import Cause, Groups, group_problems
from peercron.overview.problems.problem_list import ProblemList, verdict_for
from peercron.system.cooperative_iteration import (
    filter_cooperatively,
    in_parts,
    iterate_cooperatively,
    list_cooperatively,
)
from peercron.system.text.error_lines import with_error_line
from peercron.units import counted
from peercron.views.json_rows import instant
from peercron.views.problems.advice import Advice, advice_for, repair_of_edit
from peercron.views.problems.problem import AWAY, DISCONNECTED, ListedProblem, Standing, error_of, wording_of
from peercron.views.problems.problem_list import FOLLOW_FROM_FAILURES
from peercron.views.problems.repairs import repair_view, steps_of_repair
from peercron.views.runs.disconnected_attempts import visible_disconnected
from peercron.views.runs.error_lines import FAILURES
from peercron.views.runs.history import row_of_run

#: Maximum number of jobs that a problem lists, and of those that it lists if it is asked for alone.
JOBS_NAMED: Final = 10
JOBS_OF_ONE_MAX: Final = 1_000
ENDED_NAMED: Final = 20
SLOTS_SHOWN: Final = 12
NODES_NAMED: Final = 3
_FAILURES: Final = (ProblemKind.FAILED, ProblemKind.FLOW)


async def problems_view(node: NodePort, found: ProblemList, now_ms: int, query: api.ProblemsQuery) -> api.Problems:
    """Return the body of GET /v1/problems."""
    groups = await group_problems(node.state, found.problems, now_ms)
    shown = await _first_causes(groups, query)
    usual = await usual_of(node, [cause.text for cause in shown if cause.kind == ProblemKind.LONG])
    problems = []
    async for cause in iterate_cooperatively(shown):
        limit = JOBS_OF_ONE_MAX if query.id else JOBS_NAMED
        problems.append(await _group_view(node.state, cause, groups.by_cause[cause], limit, usual, found.since_ms))
    ended = await filter_cooperatively(lambda problem: _has_ended(node.state, problem), found.problems)
    view: api.Problems = {
        "verdict": await verdict_for(node, found),
        "problems": problems,
        "total": groups.open,
        "recovered": groups.recovered,
        "silenced": groups.silenced,
        "more": len(groups.by_cause) - len(shown),
        "ended": [_ended_view(node.state, each) for each in heapq.nlargest(ENDED_NAMED, ended, key=_slot_or_start_ms)],
        "ended_count": len(ended),
        "more_ended": found.is_cut,
        "counts": await _counts(node, found.since_ms, now_ms),
        "history_error": found.history_error,
    }
    with suppress(Refused):
        view["repeated"] = repeats_view(await repeats_since(node, found.since_ms, now_ms))
        view["retries_asked"] = await node.history.ask(
            partial(count_asked_retries, since_ms=found.since_ms, until_ms=now_ms)
        )
    return view


async def _counts(node: NodePort, since_ms: int, now_ms: int) -> dict[str, int]:
    try:
        counts = await node.history.ask(lambda connection: count_outcomes(connection, since_ms, now_ms))
    except Refused:
        return {}
    running = await filter_cooperatively(
        lambda run: run.state is RunState.RUNNING and not run.parent, node.state.runs.values()
    )
    return counts | {"running": len(running)}


def _has_ended(state: ClusterState, problem: ListedProblem) -> bool:
    if problem.covered_by is not None:
        return False
    if problem.standing is not Standing.OVER or problem.kind not in (ProblemKind.FAILED, ProblemKind.MISSED):
        return problem.kind == AWAY
    job = state.jobs.get(state.job_uids.get(problem.subject, ""))
    return job is not None and not (problem.kind == ProblemKind.FAILED and _awaits_retry(state, job))


def _awaits_retry(state: ClusterState, job: Job) -> bool:
    """Return whether failed work is still in the job's queue. That needs no attention, but it is not over either."""
    if job.definition.queue not in state.items:
        return False
    last = last_entry(state, job.uid)
    is_failing = last is not None and last.outcome in FAILURES
    return is_failing or bool(queue_index(state, job.definition.queue).failed)


def _slot_or_start_ms(problem: ListedProblem) -> int:
    return problem.row.slot_ms if problem.row is not None else problem.since_ms


def _ended_view(state: ClusterState, problem: ListedProblem) -> api.EndedProblem:
    return {
        "kind": problem.kind,
        "subject": problem.subject,
        "at": instant(_slot_or_start_ms(problem)),
        "count": problem.times,
        "run": problem.run_id,
        "reason": problem.with_notes(with_error_line(problem.reason, error_of(state, problem).text)),
    }


async def _first_causes(groups: Groups, query: api.ProblemsQuery) -> list[Cause]:
    """Return the causes to list. A group keeps its place while its jobs fail again, so that a page does not jump."""
    since_ms = {
        cause: min(problem.since_ms for problem in group)
        async for cause, group in iterate_cooperatively(groups.by_cause.items())
    }

    def place(cause: Cause) -> tuple[bool, bool, int, int, str]:
        return bool(cause.silenced_until_ms), cause.is_recovered, RANKS[cause.kind], -since_ms[cause], cause.text

    first: list[Cause] = []
    async for part in iterate_cooperatively(in_parts(groups.by_cause)):
        wanted = [cause for cause in part if not query.id or cause.id == query.id]
        first = heapq.nsmallest(query.limit, first + wanted, key=place)
    return first


async def _first_problems(problems: Sequence[ListedProblem], limit: int) -> list[ListedProblem]:
    first: list[ListedProblem] = []
    async for part in iterate_cooperatively(in_parts(problems, 2 * JOBS_OF_ONE_MAX)):
        first = heapq.nsmallest(limit, first + part, key=attrgetter("subject"))
    return first


async def _group_view(
    state: ClusterState,
    cause: Cause,
    group: Sequence[ListedProblem],
    limit: int,
    usual: Mapping[str, Usual],
    since_ms: int,
) -> api.ProblemGroup:
    """Return the JSON of a group, with at most `limit` of its jobs."""
    named = await _first_problems(group, limit)
    first = named[0]
    of_jobs = group if cause.is_of_jobs else _held_jobs(state, first) if cause.kind == DISCONNECTED else []
    listed = named if cause.is_of_jobs else of_jobs[:limit]
    of_first = advice_for(state, first, since_ms)  # it takes long for a wide flow, so the job's view gets it too
    repair = of_first.repair
    view: api.ProblemGroup = {
        "id": cause.id,
        "kind": cause.kind,
        "wording": wording_of(cause.kind),
        "subject": first.subject,
        "since": instant(min(map(attrgetter("since_ms"), group))),
        "last": instant(max(map(attrgetter("last_ms"), group))),
        "reason": first.with_notes(first.reason),
        "last_line": error_of(state, first).text,
        "command": repair.command if repair is not None else "",
        "repair": repair_view(repair) if repair is not None else None,
        "steps": step_views(*steps_of_repair(repair)),
        "jobs": await list_cooperatively(
            _job_view(state, job, each, usual, of_first if each is first else advice_for(state, each, since_ms))
            for job, each in _with_jobs(state, listed)
        ),
        "job_count": len(of_jobs),
    }
    if cause.is_recovered:
        view["recovered"] = True
    if cause.silenced_until_ms:
        view["silenced_until"] = instant(cause.silenced_until_ms)
    if cause.flow_id and (known := find_flow(state, cause.flow_id)) is not None:
        skipped = sum(step.state is RunState.SKIPPED and step.failed for step in known.steps.values())
        view["flow"] = {"id": cause.flow_id, "job": known.flow.job_key, "skipped": skipped}
    if cause.kind in _FAILURES and (change := _preceding_change(state, named)):
        view["change"] = change
    return view


def _held_jobs(state: ClusterState, problem: ListedProblem) -> list[ListedProblem]:
    """Return the problem of a node with disconnected attempts once for each job that has one of them."""
    ids = [node_id for node_id in state.live_attempts if name_of(state, node_id) == problem.subject]
    runs = {run.job_key: run.parent or run.id for node_id in ids for run, _ in visible_disconnected(state, node_id)}
    return [problem._replace(subject=key, run_id=runs[key]) for key in sorted(runs)]


def _with_jobs(state: ClusterState, problems: Iterable[ListedProblem]) -> Iterator[tuple[Job, ListedProblem]]:
    found = ((state.jobs.get(state.job_uids.get(problem.subject, "")), problem) for problem in problems)
    return ((job, problem) for job, problem in found if job is not None)


def _job_view(
    state: ClusterState, job: Job, problem: ListedProblem, usual: Mapping[str, Usual], advice: Advice
) -> api.AffectedJob:
    run = find_run(state, problem.run_id) if problem.run_id else None
    row = row_of_run(state, run) if run is not None else problem.row
    also = FOLLOW_FROM_FAILURES if problem.kind in _FAILURES and problem.is_open else ()
    repair, open_slots = advice
    view: api.AffectedJob = {
        "key": job.key,
        "run": problem.run_id,
        "count": problem.times,
        "since": instant(problem.since_ms),
        "last": instant(problem.last_ms),
        "reason": problem.with_notes(problem.reason),
        "outcome": row.outcome if row else "",
        "attempts": row.attempts if row else 0,
        "nodes": named_nodes(row.nodes)[0][:NODES_NAMED] if row else [],
        "started_at": instant(row.started_ms if row else None),
        "last_success": instant(last_success_ms(state, job) or None),
        "also": [kind.value for kind in also if problem_of(state, kind, job.key) is not None],
        "application": isinstance(job.definition.task, ApplicationTask),
        "live": job.uid in state.live_runs,
        "slots": recent_slots(state, job.uid, SLOTS_SHOWN),
        "open_slots": open_slots,
        "repair": repair_view(repair) if repair is not None else None,
    }
    if job.definition.mode is Mode.PARALLEL:
        view["failed_shards"] = ""
        if run is not None and (failed := sum(shard.state in FAILURES for shard in run.ended)):
            view["failed_shards"] = (
                f"{failed:,} of {counted(run.shards, 'part' if job.definition.for_each else 'shard')}"
            )
    if job.key in usual:
        view["usual_ms"] = usual[job.key].median_ms
    return view


def _preceding_change(state: ClusterState, problems: Iterable[ListedProblem]) -> api.PrecedingChange | None:
    """Return the first edit among these jobs that came after the job's last success, and before its first failure."""
    for job, problem in _with_jobs(state, problems):
        change = last_change(job)
        if change.number > 1 and change.at_ms and last_success_ms(state, job) <= change.at_ms <= problem.since_ms:
            view: api.PrecedingChange = {
                "job": job.key,
                "at": instant(change.at_ms),
                "by": change.author,
                "revision_number": change.number,
            }
            if (repair := repair_of_edit(state, job)) is not None:
                view["repair"] = repair_view(repair)
            return view
    return None
