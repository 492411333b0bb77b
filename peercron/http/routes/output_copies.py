"""Route for the copies of outputs that nodes keep for one another."""

from __future__ import annotations

import asyncio

from aiohttp import web

from peercron.core.model.tokens import Scope
from peercron.execution.constants import OUTPUT_FILE_BYTES_MAX
from peercron.http.errors import BadRequest
from peercron.http.interfaces import OUTPUT_COPIES
from peercron.http.request_parameters import Route
from peercron.http.response import json_response

#: A compressed output can be a little longer than the output itself.
BODY_BYTES_MAX = OUTPUT_FILE_BYTES_MAX + OUTPUT_FILE_BYTES_MAX // 100


async def put_output(request: web.Request) -> web.Response:
    """Keep a copy of a run's output, in case the run's node is lost. The body is the output, compressed with gzip."""
    data = bytearray()
    async for chunk in request.content.iter_any():
        data += chunk
        if len(data) > BODY_BYTES_MAX:
            raise BadRequest("body", f"must have at most {BODY_BYTES_MAX} bytes", code="too_large", status=413)
    try:
        await asyncio.to_thread(request.app[OUTPUT_COPIES].add, request.match_info["name"], bytes(data))
    except ValueError as error:
        raise BadRequest("body", str(error)) from None
    return json_response({"bytes": len(data)})


ROUTES = (Route("PUT", "/v1/outputs/{name}", put_output, Scope.ADMIN),)
