"""Recognizes the command line of release 0.5.0 and older, some of whose requests keep their old meaning."""

from __future__ import annotations

from aiohttp import web

from peercron.daemon.http.subrequests import InnerRequest


def may_be_older_command(request: web.Request) -> bool:
    """Return whether it may be the sender. It sends no User-Agent, and no batch or frame, whose requests lack one."""
    return "User-Agent" not in request.headers and not isinstance(request, InnerRequest)
