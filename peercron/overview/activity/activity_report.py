"""Reports what has happened since an instant, for `peercron report` and the daily digests that channels send."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from heapq import nsmallest
from operator import attrgetter
from typing import Any, Final

from peercron.core.model.alerts import ProblemKind
from peercron.core.model.problem_kinds import KINDS
from peercron.core.model.runs import Run, RunState
from peercron.errors import Refused
from peercron.formats.api.history import Report
from peercron.node.history.history_queries import missing, unknown_lines, unknown_periods
from peercron.node.history.merged_runs import ends_of_live_runs
from peercron.node.history.queries import Window, count_asked_retries, count_jobs, count_outcomes
from peercron.node.history.slot_outcomes import usual_durations
from peercron.node.port import NodePort
from peercron.overview.activity.repeated_runs import repeats_since, repeats_view
from peercron.overview.activity.running import oldest_running, slow_runs
from peercron.overview.problems.problem_list import problems_of
from peercron.system.cooperative_iteration import (
    filter_cooperatively,
    in_parts,
    iterate_cooperatively,
    list_cooperatively,
)
from peercron.views.json_rows import instant
from peercron.views.problems.activity_report import RUNNING_NAMED, problem_line, repeat_lines, running_lines
from peercron.views.problems.problem import ListedProblem

#: Of the problems that the history does not give, the report has at most this many of each kind, the oldest first.
PROBLEMS_NAMED: Final = 100


async def report_since(node: NodePort, since_ms: int, now_ms: int) -> Report:
    """Return the body of GET /v1/report. Raises Refused if this node has no history or cannot read it."""
    found = await problems_of(node, await slow_runs(node, now_ms), since_ms, now_ms)
    problems = await filter_cooperatively(lambda problem: problem.covered_by is None, found.problems)
    slow = {problem.run_id: problem.subject for problem in await filter_cooperatively(_is_slow_run, problems)}
    longest = {run.id: run.job_key for run in await oldest_running(node, RUNNING_NAMED)} | slow
    history = node.history

    def question(connection: sqlite3.Connection) -> dict[str, Any]:
        return {
            "counts": count_outcomes(connection, since_ms, now_ms),
            "retries_asked": count_asked_retries(connection, since_ms, now_ms),
            "jobs": count_jobs(connection, since_ms),
            "usual": usual_durations(connection, set(longest.values())),
            "missing": missing(connection, history, Window(since_ms, now_ms)),
            "unknown": unknown_periods(connection, history, since_ms, now_ms),
        }

    past = await history.ask(question)
    if found.history_error:
        raise Refused("not_ready", found.history_error)
    named = await _named(problems)
    lines = await list_cooperatively(problem_line(node.state, problem, since_ms) for problem in named)
    repeats = await repeats_since(node, since_ms, now_ms)
    lines += repeat_lines(repeats)
    lines += running_lines(node.state, longest, slow, past["usual"], now_ms)
    lines += unknown_lines(node, past["unknown"], since_ms)
    running = await filter_cooperatively(_is_running, node.state.runs.values())
    for row in await ends_of_live_runs(node, running):
        if row.run_id in node.state.runs and since_ms <= row.ended_ms <= now_ms and past["counts"].get(row.outcome):
            past["counts"][row.outcome] -= 1
    return {
        "cluster": node.settings.cluster,
        "since": instant(since_ms),
        "until": instant(now_ms),
        "counts": past["counts"] | {"running": len(running)},
        "repeated": repeats_view(repeats),
        "retries_asked": past["retries_asked"],
        "jobs": past["jobs"],
        "wrong": any(line.is_wrong for line in lines),
        "troubles": [line.view for line in lines],
        "more": found.is_cut or len(named) + len(slow) < len(problems),
        "missing": past["missing"],
    }


async def _named(problems: Iterable[ListedProblem]) -> list[ListedProblem]:
    """Return the problems that get a line. Critical ones come first, then those of the period's slots."""
    of_slots, others = list[ListedProblem](), dict[str, list[ListedProblem]]()
    async for part in iterate_cooperatively(in_parts(problems)):
        for problem in part:
            if not _is_slow_run(problem):
                (of_slots if problem.row is not None else others.setdefault(problem.kind, [])).append(problem)
        others = {kind: nsmallest(PROBLEMS_NAMED, each, key=attrgetter("since_ms")) for kind, each in others.items()}
    critical = [each for kind in KINDS.values() if kind.gravity == "critical" for each in others.pop(kind.name, [])]
    return [*critical, *of_slots, *(problem for each in others.values() for problem in each)]


def _is_slow_run(problem: ListedProblem) -> bool:
    return problem.kind == ProblemKind.LONG and problem.alert is None


def _is_running(run: Run) -> bool:
    return run.state is RunState.RUNNING and not run.parent
