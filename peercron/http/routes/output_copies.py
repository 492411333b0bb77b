"""Route for the copies of outputs that nodes keep for one another."""

from __future__ import annotations

import asyncio

from aiohttp import web

from peercron.api import runs as api
from peercron.api.endpoint import NoQuery
from peercron.execution.output_copies import COPY_BYTES_MAX
from peercron.http.endpoints import serves
from peercron.http.errors import BadRequest
from peercron.http.interfaces import OUTPUT_COPIES


@serves(api.KEEP_OUTPUT)
async def put_output(request: web.Request, _: NoQuery) -> api.OutputKept:
    """Keep a copy of a run's output, in case the run's node is lost. The body is the output, compressed with gzip."""
    data = bytearray()
    async for chunk in request.content.iter_any():
        data += chunk
        if len(data) > COPY_BYTES_MAX:
            raise BadRequest("body", f"must have at most {COPY_BYTES_MAX} bytes", code="too_large", status=413)
    try:
        await asyncio.to_thread(request.app[OUTPUT_COPIES].add, request.match_info["name"], bytes(data))
    except ValueError as error:
        raise BadRequest("body", str(error)) from None
    return {"bytes": len(data)}
