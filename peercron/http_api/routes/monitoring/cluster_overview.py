"""Routes of the overview: what happens in the cluster now, on one screen. Long tables are cut to their top rows."""

from __future__ import annotations

import asyncio
import heapq
from itertools import islice
from typing import Final

from aiohttp import web

from peercron.access.sight import sight_of
from peercron.access.visible_events import last_events
from peercron.clock import Clock
from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.attempts.uncertain_attempts import is_disconnected
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.formats.api import overview as api
from peercron.formats.api import problems as problems_api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.api.field_types import millis
from peercron.http_api.auth.visible_node import fresh_visible_state, visible_node
from peercron.http_api.endpoints import serves, serves_response
from peercron.http_api.interfaces import CLOCK
from peercron.http_api.parsing.request_parameters import fresh_state, now_ms, start_ms
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.responses.polled_results import current_problems, polled_response, reused, slow_run_ids
from peercron.http_api.routes.coordination.locks import lock_view
from peercron.http_api.routes.coordination.queues import queue_view
from peercron.http_api.routes.monitoring.events import event_view
from peercron.http_api.routes.monitoring.status import status_for
from peercron.overview.activity.activity import activity_since, fitting_step_ms
from peercron.overview.jobs.navigation import navigation_of
from peercron.overview.jobs.next_slots import soonest_slots
from peercron.overview.problems.problem_views import problems_view
from peercron.system.cooperative_iteration import filter_cooperatively
from peercron.views import json_rows as views
from peercron.views.runs.waiting_runs import present_reason, wait_of

#: Finding the next slots means a search through all jobs, so its result is reused for this time.
NEXT_SLOTS_REUSED_S: Final = 1.0


class NextSlots:
    """The jobs that run next, for the overview. Requests within NEXT_SLOTS_REUSED_S share the result of one search."""

    def __init__(self) -> None:
        self._slots: list[tuple[int, str]] = []
        self._valid_until_s = float("-inf")
        self._searching = asyncio.Lock()

    async def soonest(self, state: ClusterState, clock: Clock) -> list[tuple[int, str]]:
        """Return (UTC ms of the next slot, job key) of the jobs that run next, the soonest first, at most ROWS_MAX."""
        now_s = clock.monotonic()
        async with self._searching:  # a request that comes during the search waits for its result
            if now_s >= self._valid_until_s:
                found = await soonest_slots(state, clock.wall_ms())
                self._slots = [(at_ms, job.key) for at_ms, job in islice(found, api.ROWS_MAX)]
                self._valid_until_s = now_s + NEXT_SLOTS_REUSED_S
            return self._slots


NEXT_SLOTS: web.AppKey[NextSlots] = web.AppKey("next_slots", NextSlots)


@serves(api.OVERVIEW)
async def overview(request: web.Request, query: api.OverviewQuery) -> api.Overview:
    """Show what happens now: members, live attempts, waiting runs, next slots, queues, locks and recent events.

    `limit` is the number of rows in each table: the longest queues, the locks with the most waiters, and so on.
    """
    limit = query.limit
    state = await fresh_visible_state(request)
    searcher = request.app[NEXT_SLOTS] if sight_of(state).is_whole else NextSlots()
    slots = await searcher.soonest(state, request.app[CLOCK])
    queued = await filter_cooperatively(lambda run: run.state is RunState.QUEUED, state.runs.values())
    return {
        "at": views.instant(request.app[CLOCK].wall_ms()),
        "status": status_for(request),
        "counts": _counts(state, len(queued)),
        "runs": _live_attempts(state, limit),
        "queued": _queued_views(state, queued, limit, now_ms(request)),
        "coming": [{"job": key, "at": views.instant(at_ms)} for at_ms, key in slots[:limit]],
        "queues": [queue_view(state, state.queues[key]) for key in _longest_queues(state, limit)],
        "locks": [{**lock_view(state, key), "line": []} for key in _busiest_locks(state, limit)],
        "events": [event_view(event) for event in last_events(state, limit)],
    }


@serves_response(api.NAVIGATION)
async def navigation(request: web.Request, _: NoQuery) -> web.Response:
    """Count the open problems, and the jobs of each namespace. The response is small, so that a page can poll it."""
    await fresh_state(request)

    async def compute() -> api.Navigation:
        found = await current_problems(request)
        return await navigation_of(visible_node(request), found, await slow_run_ids(request), now_ms(request))

    return polled_response(request, await reused(request, compute))


@serves_response(problems_api.LIST)
async def list_problems(request: web.Request, query: problems_api.ProblemsQuery) -> web.Response:
    """List what needs attention, grouped by cause and with its repair, and what has ended since an instant.

    Jobs share a problem if their error lines name the same cause, or if they missed slots for the same reason. An
    equal exit code is not enough. A flow that has stopped is one problem. ?id= returns one problem with more jobs.
    """
    await fresh_state(request)

    async def compute() -> problems_api.Problems:
        found = await current_problems(request, start_ms(request, query.since))
        return await problems_view(visible_node(request), found, now_ms(request), query)

    return polled_response(request, await reused(request, compute))


@serves_response(problems_api.ACTIVITY)
async def activity(request: web.Request, query: problems_api.ActivityQuery) -> web.Response:
    """Count the runs in each step of a period, and list the oldest running runs and the next slots."""
    await fresh_state(request)
    until_ms = now_ms(request)
    since_ms = min(max(0, start_ms(request, query.since)), until_ms)
    step_ms = millis(query.step, fitting_step_ms(until_ms - since_ms))
    if (until_ms - since_ms) >= step_ms * problems_api.STEPS_MAX:
        raise BadRequest("query.step", f"must divide the period into at most {problems_api.STEPS_MAX} steps")
    found = await reused(request, lambda: activity_since(visible_node(request), since_ms, until_ms, step_ms))
    return polled_response(request, found)


def _counts(state: ClusterState, queued: int) -> api.Counts:
    return {
        "jobs": len(state.jobs),
        "runs": len(state.runs),
        "waiting": len(state.unplaced),
        "queued": queued,
        "queues": len(state.queues),
        "items": state.item_count,
        "locks": len(state.locks),
        "waiters": state.lock_waiting,
    }


def _live_attempts(state: ClusterState, limit: int) -> list[api.LiveAttempt]:
    """Return the live attempts, the oldest first, because an attempt that hangs is one of the oldest."""
    sees = sight_of(state).run
    live = [(token, run_id) for runs in state.live_attempts.values() for run_id, token in runs.items() if sees(run_id)]
    return [_attempt_view(state, run_id) for _, run_id in heapq.nsmallest(limit, live)]


def _attempt_view(state: ClusterState, run_id: str) -> api.LiveAttempt:
    run = state.runs[run_id]
    attempt = run.attempts[-1]
    view: api.LiveAttempt = {
        "id": run.id,
        "job": run.job_key,
        "node": name_of(state, attempt.member),
        "attempt": attempt.n,
        "state": attempt.state.value,
        "scheduled_for": views.instant(run.slot_ms),
        "since": views.instant(attempt.started_ms or attempt.assigned_ms),
    }
    if is_disconnected(state, attempt):
        view["disconnected"] = True
    return view


def _queued_views(state: ClusterState, queued: list[Run], limit: int, at_ms: int) -> list[api.QueuedRun]:
    """Return the oldest queued runs. Shards come last, because those of one run would hide all other runs."""
    first = heapq.nsmallest(limit, queued, key=lambda run: bool(run.parent))
    return [_queued_view(state, state.runs[run.id], at_ms) for run in first if run.id in state.runs]


def _queued_view(state: ClusterState, run: Run, at_ms: int) -> api.QueuedRun:
    reason = present_reason(state, run, at_ms)
    view: api.QueuedRun = {"id": run.id, "job": run.job_key, "since": views.instant(run.created_ms), "reason": reason}
    views.add_wait(view, wait_of(state, run, at_ms))
    return view


def _longest_queues(state: ClusterState, limit: int) -> list[str]:
    return heapq.nlargest(limit, state.queues, key=lambda key: len(state.items.get(key, ())))


def _busiest_locks(state: ClusterState, limit: int) -> list[str]:
    """Return the locks with the most waiters, then other locks that are held."""
    waited_for = heapq.nlargest(limit, state.lock_waiters, key=lambda key: len(state.lock_waiters[key]))
    held = (key for key in state.lock_grants if key not in state.lock_waiters)
    return [*waited_for, *islice(held, limit - len(waited_for))]
