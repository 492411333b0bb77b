"""Watches the shared state: a response that waits for the next changes, or a stream of all changes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

from aiohttp import web

from peercron.core.cluster_state import Resource
from peercron.core.feature_level import is_served
from peercron.formats.api.shared_state import KeyList, KeysQuery
from peercron.formats.api.streams import NDJSON, SSE
from peercron.http_api.auth.auth import authorize_again
from peercron.http_api.interfaces import CLOCK, STATE_FEED, node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.requests.parameters import WAIT_MS_MAX, query_duration_ms
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.responses.response import WAIT_MS, json_response
from peercron.http_api.responses.streaming import stream
from peercron.node.coordination.shared_state_feed import Batch, ChangeLine

INDEX_DIGITS_MAX = 18


async def next_changes(request: web.Request, index: int, listing: Callable[[], Awaitable[KeyList]]) -> web.Response:
    """Return the changes after ?index=N. If there are none yet, wait for them, at most as long as ?wait.

    The response also has the fields that `listing` returns, and an `index`. To get the next changes, the client sends
    that value as ?index.
    """
    node, clock = node_of(request), request.app[CLOCK]
    await fresh_state(request)
    wait_s = query_duration_ms(request.query, "wait", WAIT_MS, max_ms=WAIT_MS_MAX) / 1_000
    until_s = clock.monotonic() + wait_s
    batch = _changes_after(request, index)
    while not batch.lines and (left_s := until_s - clock.monotonic()) > 0:
        is_changed = await node.wait_for(("key", request.match_info["namespace"], ""), left_s)
        authorize_again(request)
        batch = _changes_after(request, index)
        if not is_changed:
            break
    body: KeyList = {**await listing(), "index": batch.index, "changes": [line.raw for line in batch.lines]}
    return json_response(body, headers={"Peercron-Index": str(batch.index)})


async def watch(request: web.Request, query: KeysQuery) -> web.StreamResponse:
    """Stream the changes in order: those after the index in Last-Event-ID or ?from=, or else those from now on.

    The item {"index": N} gives the position of the stream. The item {"error": …} ends the stream and says why.
    """
    if not is_served(node_of(request).state):
        await fresh_state(request)  # a node that has just started has no changes yet
    content_type = SSE if SSE in request.headers.get("Accept", "") else NDJSON
    render = _as_events if content_type == SSE else _as_lines
    return await stream(request, _StateChanges(request, await _start_index(request, query), render), content_type)


class _StateChanges:
    """The changes of one namespace after an index; a `Source` for `stream`."""

    def __init__(self, request: web.Request, index: int, render: Callable[[Iterable[ChangeLine], int], bytes]) -> None:
        self._request, self._index, self._render = request, index, render

    @property
    def resource(self) -> Resource:
        return "key", self._request.match_info["namespace"], ""

    def take(self) -> bytes:
        batch = _changes_after(self._request, self._index)
        self._index = batch.index
        return self._render(batch.lines, batch.index) if batch.lines else b""

    def position(self) -> bytes:
        return self._render((), self._index)


async def _start_index(request: web.Request, query: KeysQuery) -> int:
    """Return the index after which the stream starts. Last-Event-ID or ?from= sets it; the default is the newest."""
    last = _last_event_index(request)
    if last is not None:
        return last
    if query.from_ is not None:
        return query.from_
    return (await fresh_state(request)).index


def _last_event_index(request: web.Request) -> int | None:
    text = request.headers.get("Last-Event-ID", "")
    if text and not (text.isascii() and text.isdigit() and len(text) <= INDEX_DIGITS_MAX):
        raise BadRequest("header.Last-Event-ID", f"{text!r:.80}: must be the index of a change")
    return int(text) if text else None


def _changes_after(request: web.Request, index: int) -> Batch:
    namespace, prefix = request.match_info["namespace"], request.query.get("prefix", "")
    return request.app[STATE_FEED].after(node_of(request).state, namespace, prefix, index)


def _as_lines(lines: Iterable[ChangeLine], index: int) -> bytes:
    return b"".join([line.json + b"\n" for line in lines]) or b'{"index":%d}\n' % index


def _as_events(lines: Iterable[ChangeLine], index: int) -> bytes:
    events = [b"id: %d\ndata: %b\n\n" % (line.change.revision, line.json) for line in lines]
    return b"".join(events) or b'event: index\nid: %d\ndata: {"index":%d}\n\n' % (index, index)


def is_watch(request: web.Request, query: KeysQuery) -> bool:
    """Tell whether the request has ?watch=1. Raises BadRequest if other parameters conflict with `watch`."""
    _last_event_index(request)  # reject an invalid header also on requests that do not use it
    if query.watch == "1" and {"index", "wait", "limit", "after"} & request.query.keys():
        message = "must not be combined with `index`, `wait`, `limit` or `after`; use `from` and `prefix` instead"
        raise BadRequest("query.watch", message)
    if query.watch == "0" and query.from_ is not None:
        raise BadRequest("query.from", "needs watch=1; without watch, use index")
    return query.watch == "1"
