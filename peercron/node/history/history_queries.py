"""Queries this node's history: finds an ended run, and reports the periods for which runs may be missing."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from contextlib import suppress
from operator import attrgetter

from peercron.core.limits import DELETED_JOBS_KEPT
from peercron.core.model.history_rows import HistoryRow
from peercron.errors import Refused
from peercron.formats.api.history import MissingTime
from peercron.node.history.forks import FORK_LACKS, forks, incomplete_forks
from peercron.node.history.history_file import Gap
from peercron.node.history.queries import Window, dropped_ms, find_run, gaps, job_keys, too_old_ms
from peercron.node.port import HistoryPort, NodePort
from peercron.views.json_rows import instant
from peercron.views.problems.activity_report import ReportLine
from peercron.views.problems.repairs import Look
from peercron.views.problems.team_repairs import within_sight


async def find_old_run(node: NodePort, run_id: str) -> HistoryRow | None:
    """Return a run from the history, or None if the run is unknown or this node keeps no history.

    Raises:
        Refused: this node cannot read its history now, so it is unknown whether the run exists.
    """
    try:
        return await node.history.ask(lambda connection: find_run(connection, run_id))
    except Refused as refused:
        if refused.code != "not_found":
            raise
        return None


async def former_job_keys(node: NodePort) -> dict[str, str]:
    """Return uid -> key of the jobs in the history, if the state may lack some: after a recovery, or many deletions."""
    if node.state.generation > 1 or len(node.state.deleted_jobs) >= DELETED_JOBS_KEPT:
        with suppress(Refused):
            return await node.history.ask(job_keys)
    return {}


def missing(connection: sqlite3.Connection, history: HistoryPort, window: Window) -> list[MissingTime]:
    """Return a JSON list of the periods in which runs may be missing from the history, each with the reason.

    Only the period and the jobs of `window` are checked. The list is empty if the history is complete for them.
    """
    since_ms, until_ms = window.since_ms, window.until_ms
    found = []
    if since_ms < (kept_since_ms := too_old_ms(connection, window.jobs)):
        found.append(_missing(since_ms, min(until_ms, kept_since_ms), "older runs were deleted (--keep-history)"))
    if through_ms := dropped_ms(connection, since_ms, window.jobs):
        why = "older runs of some jobs were deleted (--history-max, or `keep` of the job)"
        found.append(_missing(since_ms, min(until_ms, through_ms), why))
    return found + unknown_periods(connection, history, since_ms, until_ms)


def unknown_periods(
    connection: sqlite3.Connection, history: HistoryPort, since_ms: int, until_ms: int
) -> list[MissingTime]:
    """Return the periods in which runs may be missing although the limits of the history would keep them."""
    found = [_gap_view(gap, history.copy_problem) for gap in gaps(connection, since_ms, until_ms)]
    found += [
        _missing(fork.from_ms or None, fork.lacks_runs_ms, f"runs may be missing; {FORK_LACKS}")
        for fork in incomplete_forks(forks(connection), attrgetter("lacks_runs_ms"))
        if fork.from_ms <= until_ms and since_ms <= fork.lacks_runs_ms
    ]
    if history.problem:
        found.append(_missing(None, until_ms, f"this node cannot write its history: {history.problem}"))
    elif history.is_behind:
        found.append(_missing(None, until_ms, "this node is still adding runs to its history"))
    return found


def unknown_lines(node: NodePort, periods: Sequence[MissingTime], since_ms: int) -> list[ReportLine]:
    """Return the line of a report which says that a part of its period is unknown, and so cannot be called fine."""
    if not periods:
        return []
    last = max(periods, key=lambda period: period["to"])
    why = f"not all is known before {last['to']}: {last['why']}"
    return [ReportLine("history", node.name, since_ms, why, within_sight(node.state, Look()))]


def _gap_view(gap: Gap, copy_problem: str) -> MissingTime:
    rest = gap.copy_status(copy_problem)
    return _missing(gap.from_ms or None, gap.through_ms, f"runs may be missing, or lack their duration; {rest}")


def _missing(from_ms: int | None, to_ms: int, why: str) -> MissingTime:
    return {"from": instant(from_ms), "to": instant(to_ms), "why": why}
