"""Route of the weekly statistics of a job."""

from __future__ import annotations

import sqlite3
from typing import Any, Final

from aiohttp import web

from peercron.core.model.tokens import Scope
from peercron.core.views.json_rows import instant
from peercron.errors import JobNotFound
from peercron.history.queries import Window, is_known
from peercron.history.weekly_statistics import Week, monday_before, weeks_of_job
from peercron.http.history_periods import now_ms
from peercron.http.interfaces import node_of
from peercron.http.request_parameters import READ_PARAMETERS, Route, fresh_state, query_integer
from peercron.http.response import json_response
from peercron.http.routes.jobs import JOB, job_key
from peercron.node.history_queries import missing

DAY_MS: Final = 86_400_000
DAYS: Final = 28
DAYS_MAX: Final = 3_660


async def job_history(request: web.Request) -> web.Response:
    """Show the statistics of a job for each week of the last ?days: runs, failures, missed slots and durations.

    Weeks begin on Monday, 00:00 UTC, and the newest comes first. `change` compares the median duration of the newest
    week with that of the oldest one.
    """
    state, history, key = await fresh_state(request), node_of(request).history, job_key(request)
    now = now_ms(request)
    since_ms = monday_before(max(0, now - query_integer(request, "days", DAYS, low=1, high=DAYS_MAX) * DAY_MS))

    def question(connection: sqlite3.Connection) -> tuple[bool, list[Week], list[Any]]:
        window = Window(since_ms, now, (), [key])
        return (
            is_known(connection, key),
            weeks_of_job(connection, key, since_ms, now),
            missing(connection, history, window),
        )

    known, weeks, lacking = await history.ask(question)
    if not known and key not in state.job_uids:
        raise JobNotFound(key)
    rows = [{"week": instant(week.monday_ms), **week._asdict()} for week in weeks]
    for row in rows:
        del row["monday_ms"]
    return json_response({"job": key, "weeks": rows, "change": _change(weeks), "missing": lacking})


def _change(weeks: list[Week]) -> float | None:
    """Return the relative growth of the median duration from the oldest week to the newest one, or None if unknown.

    `weeks`: the newest week comes first. Weeks without a median are ignored.

    >>> def week(median_ms): return Week(0, 1, 0, 0, median_ms, 0, 0, None, None)
    >>> _change([week(48), week(None), week(36)])
    0.33
    """
    medians = [week.median_ms for week in weeks if week.median_ms is not None]
    return round(medians[0] / medians[-1] - 1, 2) if len(medians) > 1 and medians[-1] else None


ROUTES = (Route("GET", f"{JOB}/history", job_history, Scope.READ, READ_PARAMETERS | {"days"}),)
