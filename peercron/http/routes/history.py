"""Routes of the history: live runs, ended runs, and slots that got no run."""

from __future__ import annotations

import re
import sqlite3
from typing import Any, Final

from aiohttp import web

from peercron.background.activity_report import report_since
from peercron.background.history_copier import ALWAYS_MS, copy_page
from peercron.config.fields import nearest
from peercron.core.cluster_state import ClusterState
from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.runs import LIVE_RUN_STATES, RunState
from peercron.core.model.tokens import Scope
from peercron.core.queries.history_rows import row_of_run
from peercron.core.views.history import history_view
from peercron.core.views.json_rows import instant
from peercron.errors import Refused
from peercron.history.limits import ROWS_PER_COPY_MAX
from peercron.history.queries import (
    Page,
    Place,
    Window,
    gaps,
    incidents,
    newest_runs,
    oldest_runs,
)
from peercron.http.errors import BadRequest
from peercron.http.history_periods import now_ms, query_since_ms
from peercron.http.interfaces import node_of
from peercron.http.request_parameters import (
    READ_PARAMETERS,
    Route,
    fresh_state,
    query_instant_ms,
    query_integer,
    with_namespace,
)
from peercron.http.response import json_response
from peercron.node.history_queries import missing

_PLACE: Final = re.compile(r"([0-9]{1,15})~([0-9]{1,3})~([0-9]{1,15})~([0-9]{1,15})~([^~]{0,99})")
#: The first page has at most this many incidents of the cluster.
INCIDENTS_MAX: Final = 1_000


async def list_history(request: web.Request) -> web.Response:
    """List the runs that have not ended, and then the runs that ended after `since`, the newest first.

    ?state= selects one or more states, separated by commas. ?job= selects one job, and ?node= one node. `missing` lists
    the periods for which the response may lack runs. If more than `limit` runs have ended, the response has `next`.
    Give it as `after` to get the next page.
    """
    states, after = _read_states(request), _read_place(request)
    limit = query_integer(request, "limit", 100, low=1, high=1_000)
    jobs = [with_namespace(request.query["job"])] if "job" in request.query else []
    state, history, now = await fresh_state(request), node_of(request).history, now_ms(request)
    since_ms, until_ms = query_since_ms(request), query_instant_ms(request, "until", now)
    wants_live = after is None and until_ms >= now and (not states or states & LIVE_RUN_STATES)
    node = request.query.get("node", "")
    live = [row for row in _live_rows(state, states, jobs) if node in ("", *row.nodes.split(","))] if wants_live else []
    window = Window(since_ms, until_ms, states - LIVE_RUN_STATES, jobs, node)

    def question(connection: sqlite3.Connection) -> tuple[Page, list[Any], list[Incident]]:
        page = Page([], None)
        if not states or window.outcomes:
            page = newest_runs(connection, window, limit, after)
        happened = incidents(connection, since_ms, until_ms, INCIDENTS_MAX) if after is None else []
        return page, missing(connection, history, window), happened

    page, lacking, happened = await history.ask(question)
    rows = [history_view(row, now) for row in (*live[:limit], *page.rows)]
    more = {} if page.next is None else {"next": _place_text(page.next)}
    events = [{"at": instant(each.at_ms), "kind": each.kind, "what": each.what, "name": each.name} for each in happened]
    answer = {"since": instant(since_ms), "runs": rows, "missing": lacking, "incidents": events}
    return json_response(answer | more)


async def copy_rows(request: web.Request) -> web.Response:
    """Return the rows of this node's history for a period, the oldest first, so that another node can copy them.

    `gaps` lists the periods for which this node itself may lack runs. Works without a leader.
    """
    history, after = node_of(request).history, _read_place(request)
    window = Window(query_instant_ms(request, "from", 0), query_instant_ms(request, "to", ALWAYS_MS))
    limit = query_integer(request, "limit", 100, low=1, high=ROWS_PER_COPY_MAX)
    if history.is_behind:
        raise Refused("not_ready", "the history of this node is not up to date yet; try again later")

    def question(connection: sqlite3.Connection) -> bytes:
        page = oldest_runs(connection, window, limit, after)
        span = (window.since_ms, window.until_ms)
        happened = incidents(connection, *span, INCIDENTS_MAX) if after is None else []
        return copy_page(page.rows, happened, gaps(connection, *span), _place_text(page.next))

    return web.Response(body=await history.ask(question), content_type="application/json")


def _place_text(place: Place | None) -> str:
    return "" if place is None else "~".join(map(str, place))


async def report(request: web.Request) -> web.Response:
    """Report what has happened since an instant: the number of runs with each outcome, and what went wrong.

    `troubles` has failed and missed slots, runs that wait for a node, long runs, lost nodes, and other open problems.
    It leaves out slots that were rerun successfully. A trouble may name a command that helps. `wrong` is true if one of
    the troubles needs attention.
    """
    await fresh_state(request)
    return json_response(await report_since(node_of(request), query_since_ms(request), now_ms(request)))


def _live_rows(state: ClusterState, states: frozenset[RunState], jobs: list[str]) -> list[HistoryRow]:
    """Return the runs that have not ended, the newest first."""
    runs = [
        run
        for run in reversed(state.runs.values())
        if not run.parent and (not states or run.state in states) and (not jobs or run.job_key in jobs)
    ]
    return [row_of_run(state, run) for run in runs]


def _read_states(request: web.Request) -> frozenset[RunState]:
    names = [name.strip() for name in request.query.get("state", "").split(",") if name.strip()]
    states = [state.value for state in RunState]
    for name in names:
        if name not in states:
            message = f"{name!r:.80}: must be one of {', '.join(states)}{nearest(name, states)}"
            raise BadRequest("query.state", message)
    return frozenset(map(RunState, names))


def _read_place(request: web.Request) -> Place | None:
    """Return the pagination cursor from ?after=, or None if the request is for the first page."""
    text = request.query.get("after")
    if text is None:
        return None
    found = _PLACE.fullmatch(text)
    if found is None:
        raise BadRequest("query.after", f"{text!r:.80}: must be the `next` of the previous page")
    ended_ms, outcome, job, slot_ms, name = found.groups()
    return Place(int(ended_ms), int(outcome), int(job), int(slot_ms), name)


ROUTES = (
    Route(
        *("GET", "/v1/history", list_history, Scope.READ),
        READ_PARAMETERS | {"since", "until", "state", "job", "node", "limit", "after"},
    ),
    Route("GET", "/v1/history/rows", copy_rows, Scope.READ, READ_PARAMETERS | {"from", "to", "limit", "after"}),
    Route("GET", "/v1/report", report, Scope.READ, READ_PARAMETERS | {"since"}),
)
