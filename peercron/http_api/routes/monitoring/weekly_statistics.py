"""Routes for the statistics of a job: by week, and its durations for a chart."""

from __future__ import annotations

import sqlite3
from typing import Final

from aiohttp import web

from peercron.errors import JobNotFound
from peercron.formats.api import history as api
from peercron.http_api.auth.visible_node import fresh_visible_state, visible_node
from peercron.http_api.endpoints import serves
from peercron.http_api.parsing.request_parameters import now_ms, start_ms
from peercron.http_api.routes.jobs.jobs import job_key
from peercron.node.history.durations import Durations, Step, durations_of_job
from peercron.node.history.history_queries import missing
from peercron.node.history.queries import Window, is_known
from peercron.node.history.weekly_statistics import Week, monday_before, weeks_of_job
from peercron.views.json_rows import instant

DAY_MS: Final = 86_400_000
#: A chart of durations has at most this many steps. Their length is one of STEPS_MS, or else whole days.
STEPS_MAX: Final = 100
STEPS_MS: Final = (1_000, 5_000, 15_000, *(minutes * 60_000 for minutes in (1, 5, 15, 30, 60, 120, 240, 720)))


@serves(api.WEEKS)
async def job_history(request: web.Request, query: api.WeeksQuery) -> api.JobHistory:
    """Show the statistics of a job for each week of the last ?days: runs, failures, missed slots and durations.

    Weeks begin on Monday, 00:00 UTC, and the newest comes first. `change` compares the median duration of the newest
    week with that of the oldest one.
    """
    state, history, key = await fresh_visible_state(request), visible_node(request).history, job_key(request)
    now = now_ms(request)
    since_ms = monday_before(max(0, now - query.days * DAY_MS))

    def question(connection: sqlite3.Connection) -> tuple[bool, list[Week], list[api.MissingTime]]:
        window = Window(since_ms, now, (), [key])
        return (
            is_known(connection, key),
            weeks_of_job(connection, key, since_ms, now),
            missing(connection, history, window),
        )

    known, weeks, lacking = await history.ask(question)
    if not known and key not in state.job_uids:
        raise JobNotFound(key)
    rows = [_week_view(week) for week in weeks]
    return {"job": key, "weeks": rows, "change": _change(weeks), "missing": lacking}


def _week_view(week: Week) -> api.JobWeek:
    return {
        "week": instant(week.monday_ms),
        "runs": week.runs,
        "failed": week.failed,
        "missed": week.missed,
        "median_ms": week.median_ms,
        "p95_ms": week.p95_ms,
        "longest_ms": week.longest_ms,
        "cpu_ms": week.cpu_ms,
        "peak_bytes": week.peak_bytes,
    }


def _change(weeks: list[Week]) -> float | None:
    """Return the relative growth of the median duration from the oldest week to the newest one, or None if unknown.

    `weeks`: the newest week comes first. Weeks without a median are ignored.

    >>> def week(median_ms): return Week(0, 1, 0, 0, median_ms, 0, 0, None, None)
    >>> _change([week(48), week(None), week(36)])
    0.33
    """
    medians = [week.median_ms for week in weeks if week.median_ms is not None]
    return round(medians[0] / medians[-1] - 1, 2) if len(medians) > 1 and medians[-1] else None


@serves(api.DURATIONS)
async def job_durations(request: web.Request, query: api.ReportQuery) -> api.JobDurations:
    """Show how long the runs of a job took since an instant: the usual durations, and one run for each step of time."""
    state, history, key = await fresh_visible_state(request), visible_node(request).history, job_key(request)
    now = now_ms(request)
    since_ms = min(now, start_ms(request, query.since))
    least_ms = (now - since_ms) // STEPS_MAX
    step_ms = next((step_ms for step_ms in STEPS_MS if step_ms >= least_ms), (least_ms // DAY_MS + 1) * DAY_MS)

    def question(connection: sqlite3.Connection) -> tuple[bool, Durations, list[api.MissingTime]]:
        found = durations_of_job(connection, key, since_ms, now, step_ms)
        return is_known(connection, key), found, missing(connection, history, Window(since_ms, now, (), [key]))

    known, found, lacking = await history.ask(question)
    if not known and key not in state.job_uids:
        raise JobNotFound(key)
    return {
        "job": key,
        "since": instant(since_ms),
        "until": instant(now),
        "step_ms": step_ms,
        "bars": [_bar_view(step) for step in found.steps],
        "succeeded": found.succeeded,
        "failed": sum(step.failed for step in found.steps),
        "median_ms": found.median_ms,
        "p95_ms": found.p95_ms,
        "longest_ms": found.longest_ms,
        "cpu_ms": found.cpu_ms,
        "peak_bytes": found.peak_bytes,
        "missing": lacking,
    }


def _bar_view(step: Step) -> api.DurationBar:
    return {
        "at": instant(step.at_ms),
        "run": step.run_id,
        "scheduled_for": instant(step.slot_ms),
        "state": step.outcome.value,
        "took_ms": step.took_ms,
        "slots": step.slots,
        "failed": step.failed,
    }
