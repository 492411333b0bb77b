"""Recognizes the command line of release 0.5.0 and older, some of whose requests keep their old meaning."""

from __future__ import annotations

from aiohttp import web

from peercron.daemon.http.subrequests import InnerRequest


def may_be_older_command(request: web.Request) -> bool:
    """Return whether the request may come from the command line of release 0.5.0 or older, which sends no User-Agent.

    Requests inside a batch or a WebSocket frame have no User-Agent either, but that command line never sends them.
    """
    return "User-Agent" not in request.headers and not isinstance(request, InnerRequest)
