"""Parses the period that a request to the history asks for."""

from __future__ import annotations

from aiohttp import web

from peercron.core.limits import INSTANT_MS_MAX
from peercron.formats.api.parameters import instant_ms
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.units import parse_duration_ms, parse_instant_ms

_YEAR_1_MS = parse_instant_ms("0001-01-01T00:00:00Z")


def now_ms(request: web.Request) -> int:
    """Return the current time in ms: the later of this node's wall clock and the time in the replicated state."""
    return max(node_of(request).state.now_ms, request.app[CLOCK].wall_ms())


def start_ms(request: web.Request, since: str) -> int:
    """Return the instant that a valid ?since names. A duration is subtracted from now."""
    try:
        return max(0, now_ms(request) - parse_duration_ms(since))
    except ValueError:
        return min(max(instant_ms(since), _YEAR_1_MS), INSTANT_MS_MAX)  # the response must be able to show it
