"""The activity of the cluster: runs in each step of a period, running runs, and next slots."""

from __future__ import annotations

import sqlite3
from contextlib import suppress
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.alerts.expectations import long_runs
from peercron.core.schedule.slots import ScheduleError, mean_period_ms
from peercron.errors import Refused
from peercron.formats.api import problems as api
from peercron.formats.api.history import MissingTime
from peercron.formats.api.overview import ComingSlot
from peercron.node.history.history_queries import missing
from peercron.node.history.queries import Window, count_outcomes
from peercron.node.history.slot_outcomes import Usual
from peercron.node.port import NodePort
from peercron.overview.activity.running import COMPARED_MAX, oldest_running, usual_of
from peercron.overview.jobs.job_summaries import backlog_of
from peercron.overview.jobs.next_slots import soonest_slots
from peercron.system.cooperative_iteration import filter_cooperatively, iterate_cooperatively
from peercron.views.json_rows import instant
from peercron.views.runs.disconnected_attempts import disconnection
from peercron.views.runs.error_lines import FAILURES
from peercron.views.runs.long_runs import is_too_long, started_ms

RUNNING_NAMED: Final = 8
NEXT_NAMED: Final = 10
#: A job that runs at least this often would fill the list of the next slots.
FREQUENT_MS: Final = 5 * 60_000
_STEPS_MINUTES: Final = (1, 5, 15, 30, 60, 180, 360, 720, 1_440)
_STEPS_WANTED: Final = 60


def fitting_step_ms(period_ms: int) -> int:
    """Return the shortest round step that divides a period into at most 60 steps.

    >>> [fitting_step_ms(hours * 3_600_000) // 60_000 for hours in (1, 24, 168)]
    [1, 30, 180]
    """
    steps_ms = [minutes * 60_000 for minutes in _STEPS_MINUTES]
    days_ms = (period_ms // (_STEPS_WANTED * steps_ms[-1]) + 1) * steps_ms[-1]
    return next((step_ms for step_ms in steps_ms if period_ms <= _STEPS_WANTED * step_ms), days_ms)


async def activity_since(node: NodePort, since_ms: int, now_ms: int, step_ms: int) -> api.Activity:
    """Return the body of GET /v1/overview/activity."""

    def question(connection: sqlite3.Connection) -> tuple[list[api.ActivityStep], list[MissingTime]]:
        steps = [_step(connection, at_ms, step_ms) for at_ms in range(since_ms, now_ms + 1, step_ms)]
        return steps, missing(connection, node.history, Window(since_ms, now_ms))

    try:
        (steps, lacking), history_error = await node.history.ask(question), ""
    except Refused as refused:
        steps, lacking, history_error = [], [], str(refused)
    oldest = await oldest_running(node, COMPARED_MAX)
    usual, state = await usual_of(node, {run.job_key for run in oldest}), node.state
    still = iterate_cooperatively(filter(_is_running, filter(None, (state.runs.get(run.id) for run in oldest))))
    running = [_running_view(state, run, usual.get(run.job_key), now_ms) async for run in still]
    coming, frequent = await _next_slots(state, now_ms)
    jobs = iterate_cooperatively(filter(None, map(state.jobs.get, tuple(state.jobs))))
    backlogs = [backlog async for job in jobs if (backlog := backlog_of(state, job, now_ms))]
    return {
        "step_ms": step_ms,
        "steps": steps,
        "history_error": history_error,
        "missing": lacking,
        "running": sorted(running, key=lambda run: not run["overdue"])[:RUNNING_NAMED],
        "running_count": len(await filter_cooperatively(_is_running, state.runs.values())),
        "backlogs": backlogs[:RUNNING_NAMED],
        "backlog_count": len(backlogs),
        "next": coming,
        "frequent": frequent,
    }


def _step(connection: sqlite3.Connection, at_ms: int, step_ms: int) -> api.ActivityStep:
    counts = count_outcomes(connection, at_ms, min(at_ms + step_ms - 1, 1 << 60))
    failed = sum(counts.get(outcome, 0) for outcome in (*FAILURES, RunState.MISSED))
    return {"at": instant(at_ms), "runs": sum(counts.values()) - counts.get(RunState.SKIPPED, 0), "failed": failed}


def _is_running(run: Run) -> bool:
    return run.state is RunState.RUNNING and not run.parent


def _running_view(state: ClusterState, run: Run, usual: Usual | None, now_ms: int) -> api.RunningRun:
    since_ms, job = started_ms(state, run), state.jobs.get(run.job_uid)
    breaks_limit = job is not None and any(each.id == run.id for each in long_runs(state, job, now_ms))
    view: api.RunningRun = {
        "id": run.id,
        "job": run.job_key,
        "started_at": instant(since_ms),
        "usual_ms": usual.median_ms if usual is not None else None,
        "overdue": breaks_limit or is_too_long(now_ms - since_ms, usual),
        "shards": run.shards,
        "ended_shards": len(run.ended),
        "on_hosts": bool(run.shards) and run.definition is not None and not run.definition.has_numbered_shards,
    }
    if disconnection(state, run):
        view["disconnected"] = True
    return view


async def _next_slots(state: ClusterState, now_ms: int) -> tuple[list[ComingSlot], int]:
    """Return the next slots, and the number of frequent jobs left out. Frequent jobs fill a list that is too short."""
    rare: list[tuple[int, str]] = []
    frequent: list[tuple[int, str]] = []
    async for at_ms, job in iterate_cooperatively(await soonest_slots(state, now_ms)):
        if len(rare) == NEXT_NAMED:
            break
        (frequent if _is_frequent(job) else rare).append((at_ms, job.key))
    filling = frequent[: NEXT_NAMED - len(rare)]
    return [{"job": key, "at": instant(at_ms)} for at_ms, key in sorted(rare + filling)], len(frequent) - len(filling)


def _is_frequent(job: Job) -> bool:
    with suppress(ScheduleError):
        return 0 < mean_period_ms(job.definition.trigger, "") <= FREQUENT_MS
    return False
