"""Route of events: what happens in the cluster, as server-sent events. A client can continue the stream at any node."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import cast

from aiohttp import web

from peercron.access.sight import Sight
from peercron.access.visible_events import lost_data_changes, visible_event
from peercron.core.cluster_state import Resource
from peercron.core.model.event_log import AUDIT, END_OF_COMMAND, AuditLog, Event, EventLog, Position, is_about
from peercron.core.reasons import words
from peercron.core.reasons.outcomes import outcome_code
from peercron.core.row_copies import replace
from peercron.errors import Compacted, Refused
from peercron.first_use import lazy_pattern
from peercron.formats.api import events as api
from peercron.formats.api.history import MissingTime
from peercron.formats.api.streams import LEADER, SSE, EventView, StreamPlace
from peercron.formats.json_encoding import encode_json
from peercron.http_api.auth.rights import own_namespace, rights_of, visible_namespaces
from peercron.http_api.endpoints import serves_response
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import fresh_state, start_ms
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.responses.streaming import stream
from peercron.node.history.audit_queries import Hole, OldEntries, find_holes, read_entries
from peercron.node.history.audit_table import AuditFilter, position_before
from peercron.views import json_rows

#: Maximum number of events in a batch, so that a client that is far behind does not block the event loop.
BATCH_MAX = 500
_ID = lazy_pattern(r"(\d{1,18})(?:\.(\d{1,9}))?")


@serves_response(api.FOLLOW)
async def events(request: web.Request, query: api.EventQuery) -> web.StreamResponse:
    """Stream what happens in the cluster, as server-sent events.

    Each event has the keys `id`, `at`, `kind`, `what` and `name`. Some kinds of events have further keys.

    The stream starts now. With Last-Event-ID (or ?from=ID), it continues after that event, at any node.
    ?kind=run,job, ?name= and ?by= select events. With ?last=N, the stream starts with the last N of the selected ones.
    With ?follow=0, the stream ends after the events that exist already, and by default it starts at the oldest one.
    So does ?since=, which leaves out earlier events. With ?limit=N, the stream does not wait, and ends after N events.

    ?kind=audit returns the audit log, which says who changed what. This kind cannot be combined with others. If the
    stream may lack entries, its first "index" event has `missing`. So has a later one, if the client falls behind.

    An "index" event has the position of the stream. An "error" event ends the stream. If some of the requested events
    have been dropped, the code of the error is `compacted`, and the error's `index` says where to continue.
    """
    state, follow = await fresh_state(request), query.follow == "1" and query.limit is None
    source = _EventSource(request, query)
    await source.start(query, (state.index, END_OF_COMMAND) if follow and query.since is None else None)
    return await stream(request, source, SSE, follow=follow)


class _EventSource:
    """The events for one client; a `Source` for `stream`.

    They come from the event log. Entries of the audit log from before its floor come from the history file.
    """

    def __init__(self, request: web.Request, query: api.EventQuery) -> None:
        self._request, self._node = request, node_of(request)
        self._kinds = frozenset(filter(None, query.kind.split(",")))
        names = {query.name, f"{own_namespace(request)}/{query.name}"} if query.name else ()
        callers = {query.by, f"token {query.by}", f"user {query.by}"} if query.by else ()
        since_ms = start_ms(request, query.since) if query.since else 0
        self._filter = AuditFilter(since_ms, frozenset(names), callers=frozenset(callers))
        #: How many events may still be sent. None: any number.
        self._left = query.limit
        self._position: Position = (0, 0)
        self._leader = self._node.leader()
        #: What the history file lacks up to the position `_checked`, and whether it can be read.
        self._holes: list[Hole] = []
        self._checked: Position = (0, 0)
        self._has_file = False
        #: The stream skips holes in the audit log up to this position, because its first item has reported them to the
        #: client. A later hole ends the stream.
        self._named: Position = (0, 0)
        self._missing: list[MissingTime] = []
        #: The losses of data changes that the stream has named or passed.
        self._data_losses: set[tuple[Position, int, str]] = set()

    @property
    def event_log(self) -> EventLog | AuditLog:
        event_log = self._node.state.event_log
        assert event_log is not None, "a node records events from its start"
        return event_log.audit if AUDIT in self._kinds else event_log

    @property
    def resource(self) -> Resource:
        return "event", "", ""

    async def start(self, query: api.EventQuery, default: Position | None) -> None:
        """Start the stream at Last-Event-ID, ?from= or ?last=, or else at `default`. None: at the oldest event."""
        given = [_read_id(text) for text in (self._request.headers.get("Last-Event-ID"), query.after) if text]
        oldest = (0, END_OF_COMMAND) if AUDIT in self._kinds else self.event_log.floor
        if given:
            self._position = given[0]
        elif query.last is not None:
            self._position = await self._before_last(query.last) or oldest
        else:
            self._position = default or oldest
        if AUDIT in self._kinds and self._position < self.event_log.floor:
            await self._check_file()
            self._missing = [hole.view for hole in self._holes_ahead() if hole.is_minor or not given]
            self._named = (0, 0) if given else self._checked
        self._missing += self._lost_data(self._position)

    async def take(self) -> bytes:
        encoded = self._leader_change()
        while self._left != 0:
            before, batch = self._position, await self._next_batch()
            if missing := self._lost_data(before):
                encoded += _encoded_place(before, missing)
            if batch is None:
                break
            selected = self._selected(batch)[: self._left]
            if self._left is not None:
                self._left -= len(selected)
                self._position = self._position if self._left else selected[-1].position
            encoded += b"".join(map(_encoded_event, selected))
            if encoded:
                break
        return encoded

    def position(self) -> bytes:
        missing, self._missing = self._missing, []
        return _encoded_place(self._position, missing)

    def _lost_data(self, after: Position) -> list[MissingTime]:
        """Return the periods after a position whose data changes are lost, unless the stream has named them."""
        if not isinstance(log := self.event_log, AuditLog):
            return []
        losses = lost_data_changes(Sight(self._node.state, rights_of(self._request)), log, self._filter.names)
        known, self._data_losses = self._data_losses, set(losses)
        ahead = sorted(
            loss for loss in self._data_losses - known if loss[0] > after and loss[1] >= self._filter.since_ms
        )
        return [{"from": None, "to": json_rows.instant(at_ms), "why": why} for _, at_ms, why in ahead]

    def _with_data_changes(self, older: list[Event], after: Position, through: Position) -> list[Event]:
        log = self.event_log
        assert isinstance(log, AuditLog), "only the audit log has entries in the history file"
        return log.with_data_changes(older, after, through)

    async def _next_batch(self) -> list[Event] | None:
        """Return the next events, and move the position behind them. None: there are no more."""
        batch = self.event_log.after(self._position, BATCH_MAX)
        if batch is None and AUDIT in self._kinds:
            return await self._next_from_file()
        if batch is None:
            raise _compacted(self.event_log.floor[0], "some of the requested events have been dropped")
        # If the batch is empty, the client has all events up to this node's index. A client that has read from a faster
        # node may even be further ahead, so never move its position back.
        self._position = batch[-1].position if batch else max(self._position, (self._node.state.index, END_OF_COMMAND))
        return batch or None

    async def _next_from_file(self) -> list[Event]:
        if self._position >= self._checked:
            await self._check_file()
        through = self._checked
        if isinstance(log := self.event_log, AuditLog) and (
            data := log.data_changes.kept_after(self._position, BATCH_MAX)
        ):
            through = min(through, data[-1].position) if len(data) == BATCH_MAX else through
        for hole in self._holes_ahead():
            if not hole.is_minor and hole.last > self._named[0]:
                if hole.after <= self._position:
                    raise _compacted(hole.last, hole.view["why"])
                through = min(through, hole.after)
        page = OldEntries([], None)
        if self._has_file:
            page = await read_entries(self._node, self._position, through, self._file_filter())
        after, self._position = self._position, page.rest[0] if page.rest else through
        return self._with_data_changes(page.events, after, self._position)

    async def _check_file(self) -> None:
        self._checked = self.event_log.floor
        self._holes, self._has_file = await find_holes(self._node, self._checked[0], self._filter.since_ms)

    def _holes_ahead(self) -> list[Hole]:
        return [hole for hole in self._holes if (hole.last, END_OF_COMMAND) > self._position]

    async def _before_last(self, count: int) -> Position | None:
        """Return the position before the last `count` selected events. None: there are fewer."""
        floor = self.event_log.floor
        kept = self._selected(self.event_log.after(floor) or ())
        if count <= len(kept):
            return kept[-count - 1].position if count < len(kept) else floor
        count -= len(kept)
        rest = ((0, END_OF_COMMAND), floor) if AUDIT in self._kinds and floor[0] else None
        with suppress(Refused):  # the first item of the stream then says that the file cannot be read
            while rest is not None:
                after, through = rest
                older, rest = await read_entries(self._node, after, through, self._file_filter(), newest_first=True)
                older = self._selected(self._with_data_changes(older, rest[1] if rest else after, through))[::-1]
                if count <= len(older):
                    return position_before(older[count - 1].position)
                count -= len(older)
        return None

    def _file_filter(self) -> AuditFilter:
        return replace(self._filter, namespaces=visible_namespaces(self._request))

    def _selected(self, events: Iterable[Event]) -> list[Event]:
        """Return the wanted events as the client sees them. Its rights may have changed since the last batch."""
        sight = Sight(self._node.state, rights_of(self._request))
        visible = events if sight.is_whole else filter(None, (visible_event(sight, event) for event in events))
        return list(filter(self._is_selected, visible))

    def _is_selected(self, event: Event) -> bool:
        names, callers = self._filter.names, self._filter.callers
        is_wanted = (not self._kinds or event.kind in self._kinds) and event.at_ms >= self._filter.since_ms
        is_wanted = is_wanted and (not callers or dict(event.facts).get("by") in callers)
        return is_wanted and (not names or is_about(event, names))

    def _leader_change(self) -> bytes:
        """Return an event if the leader has changed since the last call and the client wants such events, else b''."""
        before, self._leader = self._leader, self._node.leader()
        is_left_out = (self._kinds and LEADER not in self._kinds) or self._filter.names or self._filter.callers
        if before == self._leader or is_left_out:
            return b""
        event = {"id": None, "at": json_rows.instant(self._node.state.now_ms), "kind": LEADER, "what": "changed"}
        return b"data: %b\n\n" % encode_json(event | {"name": self._leader or "", "before": before or ""})


def _compacted(index: int, why: str) -> Compacted:
    return Compacted(index, f"{why}; continue after index {index}")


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
    if isinstance(expires_ms := facts.pop("expires_ms", None), int):
        facts["expires"] = json_rows.instant(expires_ms) or ""
    return cast("EventView", {**view, **facts})  # each kind of event has its own facts


def _encoded_place(position: Position, missing: list[MissingTime]) -> bytes:
    index, number = position
    place: StreamPlace = {"index": index, "id": str(index) if number == END_OF_COMMAND else f"{index}.{number}"}
    if missing:
        place["missing"] = missing
    return b"event: index\nid: %b\ndata: %b\n\n" % (place["id"].encode(), encode_json(place))


def _encoded_event(event: Event) -> bytes:
    return b"id: %d.%d\ndata: %b\n\n" % (event.index, event.n, encode_json(event_view(event)))


def _read_id(text: str) -> Position:
    found = _ID.fullmatch(text)
    if found is None:
        raise BadRequest("query.from", f"{text!r}: must be the id of an event, like 42.1, or an index")
    return int(found[1]), int(found[2]) if found[2] else END_OF_COMMAND
