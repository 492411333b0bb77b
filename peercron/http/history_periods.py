"""Parses the period that a request to the history asks for."""

from __future__ import annotations

from typing import Final

from aiohttp import web

from peercron.http.errors import BadRequest
from peercron.http.interfaces import CLOCK, node_of
from peercron.http.request_parameters import query_instant_ms
from peercron.units import parse_duration_ms

#: How far back an answer reaches if the request has no ?since.
SINCE_MS: Final = 24 * 3_600_000


def now_ms(request: web.Request) -> int:
    """Return the current time in ms: the later of this node's wall clock and the time in the replicated state."""
    return max(node_of(request).state.now_ms, request.app[CLOCK].wall_ms())


def query_since_ms(request: web.Request, default_ms: int = SINCE_MS) -> int:
    """Return the instant in ?since. The client can also send a duration, which is subtracted from now."""
    text = request.query.get("since", "")
    try:
        return max(0, now_ms(request) - (parse_duration_ms(text) if text else default_ms))
    except ValueError:
        try:
            return query_instant_ms(request, "since", 0)
        except BadRequest:
            form = "a duration like 8h, or an instant like 2026-12-01T10:00:00Z"
            raise BadRequest("query.since", f"{text!r:.80} is not {form}") from None
