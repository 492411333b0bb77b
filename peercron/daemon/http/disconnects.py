"""Detects that the client of a request has disconnected."""

from __future__ import annotations

from aiohttp import web


def is_disconnected(request: web.Request) -> bool:
    """Tell whether the client has closed the connection of this request."""
    return request.transport is None or request.transport.is_closing()
