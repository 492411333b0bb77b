"""Route of events: what happens in the cluster, as server-sent events. A client can continue the stream at any node."""

from __future__ import annotations

import re
from typing import cast

import msgspec
from aiohttp import web

from peercron.core.cluster_state import Resource
from peercron.core.model.event_log import AUDIT, END_OF_COMMAND, AuditLog, Event, EventLog, Position
from peercron.core.reasons import words
from peercron.core.reasons.outcomes import outcome_code
from peercron.daemon.http.endpoints import serves_response
from peercron.daemon.http.errors import BadRequest
from peercron.daemon.http.interfaces import node_of
from peercron.daemon.http.request_parameters import DEFAULT_NAMESPACE, fresh_state
from peercron.daemon.http.streaming import stream
from peercron.errors import Compacted
from peercron.formats.api import events as api
from peercron.formats.api.streams import LEADER, SSE, EventView
from peercron.views import json_rows

#: Maximum number of events in a batch, so that a client that is far behind does not block the event loop.
BATCH_MAX = 500
_ID = re.compile(r"(\d{1,18})(?:\.(\d{1,9}))?")


@serves_response(api.FOLLOW)
async def events(request: web.Request, query: api.EventQuery) -> web.StreamResponse:
    """Stream what happens in the cluster, as server-sent events.

    Each event has the keys `id`, `at`, `kind`, `what` and `name`. Some kinds of events have further keys.

    The stream starts now. With Last-Event-ID (or ?from=ID), it continues after that event, at any node.
    ?kind=run,job and ?name= select events. With ?last=N, the stream starts with the last N of the selected events.
    With ?follow=0, the stream ends after the events that exist already, and by default it starts at the oldest one.

    ?kind=audit returns the audit log, which says who changed what. This kind cannot be combined with others.

    An "index" event has the position of the stream. An "error" event ends the stream. If some of the requested events
    have been dropped, the code of the error is `compacted`, and the error's `index` says where to continue.
    """
    state, follow = await fresh_state(request), query.follow == "1"
    source = _EventSource(request, frozenset(filter(None, query.kind.split(","))), query.name)
    source.start(query, (state.index, END_OF_COMMAND) if follow else source.event_log.floor)
    return await stream(request, source, SSE, follow=follow)


class _EventSource:
    """The events for one client; a `Source` for `stream`."""

    def __init__(self, request: web.Request, kinds: frozenset[str], name: str) -> None:
        self._request, self._node = request, node_of(request)
        self._kinds = kinds
        self._names = frozenset({name, f"{DEFAULT_NAMESPACE}/{name}"}) if name else frozenset()
        self._position: Position = (0, 0)
        self._leader = self._node.leader()

    @property
    def event_log(self) -> EventLog | AuditLog:
        event_log = self._node.state.event_log
        assert event_log is not None, "a node records events from its start"
        return event_log.audit if AUDIT in self._kinds else event_log

    @property
    def resource(self) -> Resource:
        return "event", "", ""

    def start(self, query: api.EventQuery, default: Position) -> None:
        """Start the stream at the position given by Last-Event-ID, ?from= or ?last=, or else at `default`."""
        given = [_read_id(text) for text in (self._request.headers.get("Last-Event-ID"), query.after) if text]
        if given:
            self._position = given[0]
        elif query.last is not None:
            self._position = self._before_last(query.last)
        else:
            self._position = default

    def take(self) -> bytes:
        encoded = self._leader_change()
        while batch := self._next_batch():
            encoded += b"".join([_encoded_event(event) for event in batch if self._is_selected(event)])
            if encoded:
                break
        return encoded

    def position(self) -> bytes:
        index, number = self._position
        id_ = str(index) if number == END_OF_COMMAND else f"{index}.{number}"
        return f'event: index\nid: {id_}\ndata: {{"index":{index},"id":"{id_}"}}\n\n'.encode()

    def _next_batch(self) -> list[Event]:
        batch = self.event_log.after(self._position, BATCH_MAX)
        if batch is None:
            index = self.event_log.floor[0]
            raise Compacted(index, f"some of the requested events have been dropped; continue after index {index}")
        # If the batch is empty, the client has all events up to this node's index. A client that has read from a faster
        # node may even be further ahead, so never move its position back.
        self._position = batch[-1].position if batch else max(self._position, (self._node.state.index, END_OF_COMMAND))
        return batch

    def _before_last(self, count: int) -> Position:
        """Return the position before the last `count` selected events."""
        floor = self.event_log.floor
        kept = [event for event in self.event_log.after(floor) or () if self._is_selected(event)]
        return kept[-count - 1].position if count < len(kept) else floor

    def _is_selected(self, event: Event) -> bool:
        return (not self._kinds or event.kind in self._kinds) and (not self._names or event.name in self._names)

    def _leader_change(self) -> bytes:
        """Return an event if the leader has changed since the last call and the client wants such events, else b''."""
        before, self._leader = self._leader, self._node.leader()
        if before == self._leader or (self._kinds and LEADER not in self._kinds) or self._names:
            return b""
        event = {"id": None, "at": json_rows.instant(self._node.state.now_ms), "kind": LEADER, "what": "changed"}
        return b"data: %b\n\n" % msgspec.json.encode(event | {"name": self._leader or "", "before": before or ""})


def event_view(event: Event) -> EventView:
    """Return the JSON of an event.

    `at` is null for an event before the cluster's first command, because event times come from the timestamps of
    commands.
    """
    view: EventView = {
        "id": f"{event.index}.{event.n}",
        "at": json_rows.instant(event.at_ms or None),
        "kind": event.kind,
        "what": event.what,
        "name": event.name,
    }
    facts = dict(event.facts)
    if isinstance(reason := facts.get("reason"), str):
        facts |= {
            "reason": words(reason),
            "reason_code": outcome_code(event.what if event.kind == "run" else "", reason),
        }
    return cast("EventView", {**view, **facts})  # each kind of event has its own facts


def _encoded_event(event: Event) -> bytes:
    return b"id: %d.%d\ndata: %b\n\n" % (event.index, event.n, msgspec.json.encode(event_view(event)))


def _read_id(text: str) -> Position:
    found = _ID.fullmatch(text)
    if found is None:
        raise BadRequest("query.from", f"{text!r}: must be the id of an event, like 42.1, or an index")
    return int(found[1]), int(found[2]) if found[2] else END_OF_COMMAND
