"""Route that explains how a past slot of a job ended."""

from __future__ import annotations

import sqlite3
from datetime import UTC, datetime
from typing import Any, Final

from aiohttp import web

from peercron.core.model.history_rows import HistoryRow
from peercron.core.schedule.zones import zone_named
from peercron.errors import JobNotFound
from peercron.formats.api import history as api
from peercron.http_api.auth.visible_node import fresh_visible_state, visible_node
from peercron.http_api.endpoints import serves
from peercron.http_api.parsing.request_parameters import now_ms
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.routes.jobs.jobs import job_key
from peercron.node.history.history_queries import missing
from peercron.node.history.queries import Window, following_slot, incidents, is_known, slots_of_job
from peercron.system.text.instant_parser import parse_period
from peercron.views.jobs.explain_slot import MINUTE_MS, NEAR_MS, explain_slot, local_zone
from peercron.views.json_rows import instant
from peercron.views.runs.history import history_view, row_of_run

#: Latest year that a request may name. Python's dates end in 9999, and one spare year is needed: the next slot, or the
#: same instant in another time zone, can fall into the following year.
YEAR_MAX: Final = 9_998
#: An explanation covers the minute that begins at the requested instant. It lists the live runs of that minute and at
#: most this many ended slots, and says so if there are more.
SLOTS_MAX: Final = 20
#: How many incidents around a slot are examined.
INCIDENTS_MAX: Final = 50


@serves(api.EXPLAIN_SLOT)
async def explain_past_slot(request: web.Request, query: api.SlotQuery) -> api.SlotExplanation:
    """Explain how a past slot ended, and why.

    ?at= selects the slot by an instant, a time of day like 02:00, or a duration like 8h (8 hours ago). A time of day
    means its last occurrence in the time zone of the job's schedule.
    """
    state, history, key = await fresh_visible_state(request), visible_node(request).history, job_key(request)
    job = state.jobs[state.job_uids[key]] if key in state.job_uids else None
    at_ms = _read_at(request, query.at, local_zone(job))
    until_ms, now = at_ms + MINUTE_MS - 1, now_ms(request)

    def question(connection: sqlite3.Connection) -> dict[str, Any]:
        return {
            "known": is_known(connection, key),
            "rows": slots_of_job(connection, key, at_ms, until_ms, SLOTS_MAX + 1),
            "following": following_slot(connection, key, until_ms),
            "incidents": incidents(connection, at_ms - NEAR_MS, at_ms + NEAR_MS, INCIDENTS_MAX)[::-1],
            "missing": missing(connection, history, Window(at_ms, min(now, at_ms + NEAR_MS), (), [key])),
        }

    found = await history.ask(question)
    if job is None and not found["known"]:
        raise JobNotFound(key)
    live = [state.runs[run_id] for run_id in state.live_runs.get(job.uid, ())] if job is not None else []
    rows: list[HistoryRow] = [row_of_run(state, run) for run in live if at_ms <= run.slot_ms <= until_ms]
    rows += found["rows"][:SLOTS_MAX]
    more_from_ms = found["rows"][SLOTS_MAX].slot_ms if len(found["rows"]) > SLOTS_MAX else None
    why = explain_slot(
        state, job, at_ms, rows, found["following"], found["incidents"], now_ms=now, more_from_ms=more_from_ms
    )
    runs = [history_view(row, now) for row in rows]
    return {"job": key, "at": instant(at_ms), "why": list(why), "runs": runs, "missing": found["missing"]}


def _read_at(request: web.Request, text: str, zone: str) -> int:
    now = datetime.fromtimestamp(now_ms(request) / 1_000, UTC)
    try:
        at = parse_period(text, now, zone_named(zone) or UTC).first
        if at.year > YEAR_MAX:
            raise ValueError(f"must not be after the year {YEAR_MAX}")
    except ValueError as error:
        raise BadRequest("query.at", str(error)) from None
    return max(0, int(at.timestamp()) * 1_000)
