"""The problems as people see them: the open ones by cause, and those that have ended by themselves."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Sequence
from operator import attrgetter, itemgetter
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import ProblemKind
from peercron.core.queries.streaks import problem_of
from peercron.daemon.overview.activity_report import report_since
from peercron.daemon.overview.problem_groups import Case, Cause, Groups, open_groups
from peercron.daemon.overview.problem_views import group_view
from peercron.daemon.overview.running import usual_of
from peercron.errors import Refused
from peercron.formats.api import problems as api
from peercron.formats.api.history import ReportTrouble
from peercron.node.cooperative_iteration import in_parts, iterate_cooperatively
from peercron.node.port import NodePort

#: Maximum number of jobs that a problem lists, and of those that it lists if it is asked for alone.
JOBS_NAMED: Final = 10
JOBS_OF_ONE_MAX: Final = 1_000
ENDED_NAMED: Final = 20
#: These kinds come first, in this order. All others follow.
_URGENT: Final = ("node_lost", "lost", "no_spare", "flow", "failed", "missed", "unfinished", "long", "late", "waiting")
#: Lines of the report that `open_groups` knows better: it is not limited to a period.
_KNOWN: Final = frozenset({"waiting", "running"})


async def problems_since(
    node: NodePort, slow: Iterable[str], since_ms: int, now_ms: int, query: api.ProblemsQuery
) -> api.Problems:
    """Return the body of GET /v1/problems. `slow`: ids of the runs that take much longer than usual."""
    try:
        report, history_error = await report_since(node, since_ms, now_ms), ""
    except Refused as refused:
        report, history_error = None, str(refused)
    state, troubles = node.state, report["troubles"] if report else []
    groups = await open_groups(state, slow, now_ms)
    for trouble in troubles:
        if trouble["wrong"] and not _has_alert(state, trouble):
            groups.add_trouble(trouble)
    shown = await _first_causes(groups, query)
    usual = await usual_of(node, [cause.text for cause in shown if cause.kind == ProblemKind.LONG])
    problems = []
    async for cause in iterate_cooperatively(shown):
        cases = groups.by_cause[cause]
        named = await _first_cases(cases, JOBS_OF_ONE_MAX if query.id else JOBS_NAMED)
        problems.append(await group_view(node.state, cause, cases, named, usual))
    ended = sorted((_ended_view(each) for each in troubles if _has_ended(state, each)), key=itemgetter("at"))[::-1]
    return {
        "problems": problems,
        "total": len(groups.by_cause) - groups.silenced,
        "silenced": groups.silenced,
        "more": len(groups.by_cause) - len(shown),
        "ended": ended[:ENDED_NAMED],
        "ended_count": len(ended),
        "more_ended": bool(report and report["more"]),
        "counts": report["counts"] if report else {},
        "history_error": history_error,
    }


def _has_alert(state: ClusterState, trouble: ReportTrouble) -> bool:
    """Return whether `open_groups` covers a line of the report."""
    kind = ProblemKind.NODE_LOST.value if trouble["what"] == "lost" else trouble["what"]
    return kind in _KNOWN or f"{kind} {trouble['name']}" in state.problems


def _has_ended(state: ClusterState, trouble: ReportTrouble) -> bool:
    if trouble["wrong"] or trouble["what"] not in ("failed", "missed"):
        return trouble["what"] == "away"
    key = trouble["name"]
    return key in state.job_uids and problem_of(state, ProblemKind(trouble["what"]), key) is None


def _ended_view(trouble: ReportTrouble) -> api.EndedProblem:
    return {
        "kind": trouble["what"],
        "subject": trouble["name"],
        "at": trouble["at"],
        "count": trouble["count"],
        "run": trouble["run"],
        "reason": trouble["why"],
    }


async def _first_causes(groups: Groups, query: api.ProblemsQuery) -> list[Cause]:
    """Return the causes to list. A group keeps its place while its jobs fail again, so that a page does not jump."""

    def place(cause: Cause) -> tuple[bool, int, int, str]:
        urgency = _URGENT.index(cause.kind) if cause.kind in _URGENT else len(_URGENT)
        return bool(cause.silenced_until_ms), urgency, -groups.by_cause[cause][0].since_ms, cause.text

    first: list[Cause] = []
    async for part in iterate_cooperatively(in_parts(groups.by_cause)):
        wanted = [cause for cause in part if not query.id or cause.id == query.id]
        first = heapq.nsmallest(query.limit, first + wanted, key=place)
    return first


async def _first_cases(cases: Sequence[Case], limit: int) -> list[Case]:
    first: list[Case] = []
    async for part in iterate_cooperatively(in_parts(cases, 2 * JOBS_OF_ONE_MAX)):
        first = heapq.nsmallest(limit, first + part, key=attrgetter("subject"))
    return first
