"""Helpers for the routes that query the history: parse the requested period, and report gaps in the answer."""

from __future__ import annotations

import sqlite3
from typing import Any, Final

from aiohttp import web

from peercron.core.model.history_rows import HistoryRow
from peercron.core.views.json_rows import instant
from peercron.errors import Refused
from peercron.history.history_file import Gap
from peercron.history.queries import Window, dropped_ms, find_run, gaps, too_old_ms
from peercron.http.errors import BadRequest
from peercron.http.interfaces import CLOCK, node_of
from peercron.http.request_parameters import query_instant_ms
from peercron.node.port import HistoryPort, NodePort
from peercron.units import parse_duration_ms

#: How far back an answer reaches if the request has no ?since.
SINCE_MS: Final = 24 * 3_600_000


def now_ms(request: web.Request) -> int:
    """Return the current time in ms: the later of this node's wall clock and the time in the replicated state."""
    return max(node_of(request).state.now_ms, request.app[CLOCK].wall_ms())


def query_since_ms(request: web.Request, default_ms: int = SINCE_MS) -> int:
    """Return the instant in ?since. The client can also send a duration, which is subtracted from now."""
    text = request.query.get("since", "")
    try:
        return max(0, now_ms(request) - (parse_duration_ms(text) if text else default_ms))
    except ValueError:
        try:
            return query_instant_ms(request, "since", 0)
        except BadRequest:
            form = "a duration like 8h, or an instant like 2026-12-01T10:00:00Z"
            raise BadRequest("query.since", f"{text!r:.80} is not {form}") from None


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


def missing(connection: sqlite3.Connection, history: HistoryPort, window: Window) -> list[Any]:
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
    found += [_gap_view(gap) for gap in gaps(connection, since_ms, until_ms)]
    if history.problem:
        found.append(_missing(None, until_ms, f"this node cannot write its history: {history.problem}"))
    return found


def _gap_view(gap: Gap) -> dict[str, Any]:
    rest = "no other node has these runs" if gap.final else "this node is copying runs from other nodes"
    return _missing(gap.from_ms or None, gap.through_ms, f"runs may be missing, or lack their duration; {rest}")


def _missing(from_ms: int | None, to_ms: int, why: str) -> dict[str, Any]:
    return {"from": instant(from_ms), "to": instant(to_ms), "why": why}
