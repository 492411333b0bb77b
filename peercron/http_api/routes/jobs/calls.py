"""The route that reads the result of a call, and can wait for it."""

from __future__ import annotations

from aiohttp import web

from peercron.formats.api import queues as api
from peercron.http_api.endpoints import serves
from peercron.http_api.requests import calls
from peercron.http_api.server.subrequests import HttpRequest


@serves(api.GET_CALL)
async def get_call(request: web.Request, query: api.CallQuery) -> api.CallView:
    """Read the status and the result of a call: an item that a Python job processes.

    With `wait`, the response comes as soon as the call has succeeded or finally failed, or when this time is over.
    """
    return await calls.get_call(HttpRequest(request), query)
