"""Route for the copies of outputs that nodes keep for one another."""

from __future__ import annotations

import asyncio

from aiohttp import web

from peercron.daemon.http.endpoints import serves
from peercron.daemon.http.errors import BadRequest
from peercron.daemon.http.interfaces import OUTPUT_COPIES
from peercron.formats.api import runs as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.outputs.packing import PACKED_BYTES_MAX


@serves(api.KEEP_OUTPUT)
async def put_output(request: web.Request, _: NoQuery) -> api.OutputKept:
    """Keep a copy of a run's output, in case the run's node is lost. The body is the output, compressed with gzip."""
    data = bytearray()
    async for chunk in request.content.iter_any():
        data += chunk
        if len(data) > PACKED_BYTES_MAX:
            raise BadRequest("body", f"must have at most {PACKED_BYTES_MAX} bytes", code="too_large", status=413)
    try:
        await asyncio.to_thread(request.app[OUTPUT_COPIES].add, request.match_info["name"], bytes(data))
    except ValueError as error:
        raise BadRequest("body", str(error)) from None
    return {"bytes": len(data)}
