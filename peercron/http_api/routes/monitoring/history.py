"""Routes of the history: live runs, ended runs, and slots that got no run."""

from __future__ import annotations

import asyncio
import re
import sqlite3
from collections.abc import Iterable
from heapq import nlargest
from typing import Final

import msgspec
from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.model.event_log import END_OF_COMMAND
from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.runs import LIVE_RUN_STATES
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.runs.history_rows import marks_of_node
from peercron.core.queries.runs.lookups import attempts_of, find_run
from peercron.errors import Refused
from peercron.first_use import lazy_pattern
from peercron.formats.api import history as api
from peercron.formats.api.parameters import instant_ms
from peercron.formats.api.runs import states_of
from peercron.http_api.auth.rights import rights_of
from peercron.http_api.auth.visible_node import fresh_visible_state, readable_key, visible_node
from peercron.http_api.endpoints import serves, serves_response
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import (
    fresh_state,
    now_ms,
    start_ms,
)
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.responses.response import encoded_list, encoded_response
from peercron.node.history.audit_table import AuditFilter, AuditPage, audit_gaps, count_entries, deleted, read_page
from peercron.node.history.copies.history_pages import ALWAYS_MS, AuditCopyPage, CopyPage
from peercron.node.history.forks import forks
from peercron.node.history.history_file import Gap, Question
from peercron.node.history.history_queries import missing
from peercron.node.history.queries import (
    Page,
    Place,
    Window,
    count_rows,
    dropped_runs,
    gaps,
    incidents,
    newest_runs,
    oldest_runs,
    too_old_ms,
)
from peercron.node.history.ranges import common
from peercron.overview.activity.activity_report import report_since
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.views.json_rows import instant
from peercron.views.problems.team_repairs import note_on_scope
from peercron.views.runs.history import history_view, row_of_run

_PLACE: Final = lazy_pattern(r"([0-9]{1,15})~([0-9]{1,3})~([0-9]{1,15})~([0-9]{1,15})~([^~]{0,99})")
#: While live runs are left, the cursor begins with the creation and the id of the last listed one. A _PLACE may follow.
_LIVE_PLACE: Final = lazy_pattern(r"live~([0-9]{1,15})~([^~]{1,99})~(.*)")
_POSITION: Final = lazy_pattern(r"([0-9]{1,18})~([0-9]{1,9})")
#: A page for another node has at most this many incidents.
INCIDENTS_PER_COPY_MAX: Final = 20_000
#: The first page has at most this many incidents of the cluster.
INCIDENTS_MAX: Final = 1_000


@serves(api.LIST)
async def list_history(request: web.Request, query: api.HistoryQuery) -> api.History:
    """List the runs that have not ended, and then the runs that ended after `since`, the newest first.

    ?state= selects one or more states, separated by commas. ?job= selects one job, and ?node= one node. `missing` lists
    the periods for which the response may lack runs. If more than `limit` runs are live or have ended, the response has
    `next`. Give it as `after` to get the next page.
    """
    states, limit, node = states_of(query.state), query.limit, query.node
    in_live = _LIVE_PLACE.fullmatch(query.after or "")
    after, is_first = _read_place((in_live[3] or None) if in_live else query.after), query.after is None
    jobs = [] if query.job is None else [readable_key(request, query.job)]
    state, history, now = await fresh_visible_state(request), visible_node(request).history, now_ms(request)
    since_ms, until_ms = start_ms(request, query.since), instant_ms(query.until, now)
    wants_live = in_live or (is_first and until_ms >= now and (not states or states & LIVE_RUN_STATES))
    live, live_place = await _live_rows(state, query, jobs, in_live) if wants_live else ([], "")
    window = Window(since_ms, until_ms, states - LIVE_RUN_STATES, jobs, marks_of_node(state, node))

    def question(connection: sqlite3.Connection) -> tuple[Page, list[api.MissingTime], list[Incident]]:
        page = Page([], after if in_live else None)
        if not in_live and (not states or window.outcomes):
            page = newest_runs(connection, window, limit, after)
        happened = incidents(connection, since_ms, until_ms, INCIDENTS_MAX) if is_first else []
        return page, missing(connection, history, window), happened

    page, lacking, happened = await history.ask(question)
    # A live run has a row too if another cluster has ended it. It is still live here. But a node without a leader may
    # not have applied the end of its own log again, and then the row is newer than the state.
    trusts_state = state.generation > 1 and visible_node(request).leader() is not None
    ended = [row for row in page.rows if not (trusts_state and row.run_id in state.runs)]
    ended_ids = {row.run_id for row in ended}
    listed = (*[row for row in live if row.run_id not in ended_ids], *ended)
    views: Iterable[api.EndedRun] = (history_view(row, now) for row in listed)
    if node:
        views = await _on_node(state, views, node)
    rows = await encoded_list((_with_spans(state, view) for view in views) if query.spans else views)
    events: list[api.IncidentView] = [
        {"at": instant(each.at_ms), "kind": each.kind, "what": each.what, "name": each.name} for each in happened
    ]
    answer: api.History = {"since": instant(since_ms), "runs": rows, "missing": lacking, "incidents": events}
    if place := live_place + _place_text(page.next):
        answer["next"] = place
    return answer


async def _on_node(state: ClusterState, views: Iterable[api.EndedRun], node: str) -> list[api.EndedRun]:
    """Drop the runs that had no attempt on `node`. The history cannot tell that for runs on very many nodes.

    If the state no longer has such a run, keep it and set `node_unknown`.
    """
    kept = []
    async for view in iterate_cooperatively(views):
        if view.get("more_nodes") and node not in view["nodes"]:
            await asyncio.sleep(0)  # thousands of shards may be unpacked
            if (run := find_run(state, view["id"])) is None:
                view["node_unknown"] = True
            elif all(name_of(state, attempt.member) != node for attempt in attempts_of(state, run)):
                continue
        kept.append(view)
    return kept


def _with_spans(state: ClusterState, view: api.EndedRun) -> api.EndedRun:
    run = find_run(state, view["id"]) if view["attempts"] > 1 and not view.get("more_nodes") else None
    if run is not None:
        view["spans"] = [
            {
                "node": name_of(state, attempt.member),
                "state": attempt.state.value,
                "started_at": instant(attempt.started_ms),
                "finished_at": instant(attempt.finished_ms or None),
            }
            for attempt in attempts_of(state, run)
            if attempt.started_ms
        ]
    return view


@serves_response(api.COPY)
async def copy_rows(request: web.Request, query: api.CopyQuery) -> web.Response:
    """Return the rows of this node's history for a period, the oldest first, so that another node can copy them.

    `gaps` lists the periods for which this node itself may lack runs. Works without a leader.
    """
    after = _read_place(query.after)
    window = Window(instant_ms(query.since), instant_ms(query.until, ALWAYS_MS))
    applied_ms, recoveries = node_of(request).state.now_ms, node_of(request).state.recoveries

    def question(connection: sqlite3.Connection) -> bytes:
        page = oldest_runs(connection, window, query.limit, after)
        span = (window.since_ms, window.until_ms)
        of_page = after.ended_ms if after else window.since_ms, page.next.ended_ms if page.next else window.until_ms
        lacking, kept_since_ms = gaps(connection, *span), too_old_ms(connection)
        in_gaps = [] if after else common([span], [gap[:2] for gap in lacking])
        if window.since_ms < kept_since_ms:
            lacking.append(Gap(0, kept_since_ms - 1, final=True))
        copy = CopyPage(
            rows=page.rows,
            incidents=incidents(connection, *of_page, INCIDENTS_PER_COPY_MAX),
            gaps=[(*gap,) for gap in lacking],
            next=_place_text(page.next),
            applied_ms=applied_ms,
            kept_since_ms=kept_since_ms,
            held=sum(count_rows(connection, period) for period in in_gaps),
            dropped=[] if page.next else dropped_runs(connection, window.since_ms),
            forks=forks(connection),
            recoveries=recoveries,
        )
        return msgspec.json.encode(copy)

    return await _copy(request, question)


@serves_response(api.COPY_AUDIT)
async def copy_audit_log(request: web.Request, query: api.AuditCopyQuery) -> web.Response:
    """Return the entries of this node's audit log, the oldest first, so that another node can copy them.

    Changes of data are left out. Works without a leader. People and programs read `/v1/events?kind=audit`.
    """
    found = _POSITION.fullmatch(query.after or "")
    if query.after and found is None:
        raise BadRequest("query.after", f"{query.after!r:.80}: must be the `next` of the previous page")
    after = (int(found[1]), int(found[2])) if found else (query.first, 0)
    applied, recoveries = node_of(request).state.index, node_of(request).state.recoveries

    def question(connection: sqlite3.Connection) -> bytes:
        page = AuditPage([], None)
        if query.entries:
            page = read_page(connection, after, (query.last, END_OF_COMMAND), AuditFilter())
        lacking = [gap for gap in audit_gaps(connection) if gap.last >= query.first and gap.first <= query.last]
        in_gaps = [] if found else common([(query.first, query.last)], [gap[:2] for gap in lacking])
        held = sum(count_entries(connection, indexes) for indexes in in_gaps)
        cursor = "~".join(map(str, page.rest[0])) if page.rest else ""
        gone = deleted(connection)
        copy = AuditCopyPage(page.entries, lacking, cursor, applied, gone, held, forks(connection), recoveries)
        return msgspec.json.encode(copy)

    return await _copy(request, question)


async def _copy(request: web.Request, question: Question[bytes]) -> web.Response:
    """Answer another node, but only from a file that has all that this node has applied, or a gap for it."""
    history = node_of(request).history
    if history.is_behind or history.problem or not await history.flush():
        raise Refused("not_ready", "the history of this node is not up to date yet; try again later")
    return encoded_response(await history.ask(question))


def _place_text(place: Place | None) -> str:
    return "" if place is None else "~".join(map(str, place))


@serves(api.REPORT)
async def report(request: web.Request, query: api.ReportQuery) -> api.Report:
    """Report what has happened since an instant: the number of runs with each outcome, and what went wrong.

    `troubles` has failed and missed slots, runs that wait for a node, long runs, lost nodes, and other open problems.
    It leaves out slots that were rerun successfully. A trouble may name a command that helps. `wrong` is true if one of
    the troubles needs attention.
    """
    await fresh_state(request)
    found = await report_since(visible_node(request), start_ms(request, query.since), now_ms(request))
    for repair in filter(None, (line.get("repair") for line in found["troubles"])):
        if note := note_on_scope(rights_of(request), repair):
            repair["note"] = "; ".join(filter(None, (note, repair.get("note"))))
    return found


async def _live_rows(
    state: ClusterState, query: api.HistoryQuery, jobs: list[str], after: re.Match[str] | None
) -> tuple[list[HistoryRow], str]:
    """Return a page of the runs that have not ended, the newest first, and its _LIVE_PLACE if there are more.

    A run that ends meanwhile may be left out.
    """
    states, node, found = states_of(query.state), query.node, list[tuple[int, str]]()
    before = (int(after[1]), after[2]) if after else (ALWAYS_MS, "")
    async for run_id in iterate_cooperatively(list(reversed(state.runs))):
        run = state.runs.get(run_id)
        if run is None or run.parent or (states and run.state not in states) or (jobs and run.job_key not in jobs):
            continue
        if (run.created_ms, run_id) >= before:
            continue
        if not node or any(name_of(state, attempt.member) == node for attempt in attempts_of(state, run)):
            found.append((run.created_ms, run_id))
    last = nlargest(query.limit, found)[-1] if len(found) > query.limit else None
    ids = [place[1] for place in found if last is None or place >= last]
    rows = [row_of_run(state, state.runs[each]) async for each in iterate_cooperatively(ids) if each in state.runs]
    return rows, f"live~{last[0]}~{last[1]}~" if last else ""


def _read_place(text: str | None) -> Place | None:
    """Return the pagination cursor from ?after=, or None if the request is for the first page."""
    if text is None:
        return None
    found = _PLACE.fullmatch(text)
    if found is None:
        raise BadRequest("query.after", f"{text!r:.80}: must be the `next` of the previous page")
    ended_ms, outcome, job, slot_ms, name = found.groups()
    return Place(int(ended_ms), int(outcome), int(job), int(slot_ms), name)
