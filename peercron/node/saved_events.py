"""The events and the audit log as text, to keep them beside a snapshot.

A starting node gets its events by applying the log again, so it would lack all those that its snapshot covers.
"""

from __future__ import annotations

from operator import attrgetter

import msgspec

from peercron.core.model.event_log import Event, EventLog, Position

_Row = tuple[int, int, int, str, str, str, tuple[tuple[str, str | int | bool], ...]]
_Saved = tuple[int, list[tuple[Position, list[_Row]]]]
_row_of = attrgetter("index", "n", "at_ms", "kind", "what", "name", "facts")


def events_text(events: EventLog, index: int) -> str:
    """Return the events of the state with this index as JSON."""
    parts = [(part.floor, list(map(_row_of, part.after(part.floor) or ()))) for part in events.parts]
    return msgspec.json.encode((index, parts), enc_hook=str).decode()  # a reason is a subclass of str


def events_from(text: str, index: int) -> EventLog:
    """Return the saved events. If they are unreadable, or belong to another index, return an empty log."""
    events = EventLog(index)
    try:
        saved_index, parts = msgspec.json.decode(text, type=_Saved)
    except msgspec.DecodeError:
        return events
    if saved_index == index and len(parts) == len(events.parts):
        for part, (floor, saved) in zip(events.parts, parts, strict=True):
            part.floor = floor
            for row in saved:
                part.append(Event(*row))
    return events
