"""Routes for the copies of outputs that nodes keep for one another."""

from __future__ import annotations

import asyncio

from aiohttp import web

from peercron.execution.outputs.copies import NewCopy
from peercron.formats.api import runs as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.outputs.packing import PACKED_BYTES_MAX
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import BACKGROUND, CLOCK, OUTPUT_COPIES
from peercron.http_api.responses.errors import BadRequest

_TIME_DIGITS_MAX = 15


@serves(api.KEEP_OUTPUT)
async def put_output(request: web.Request, _: NoQuery) -> api.OutputKept:
    """Keep a copy of a run's output, in case the run's node is lost. The body is the output, compressed with gzip.

    The answer comes when the copy is synced. An intact copy is replaced only by one that has more.
    """
    data = bytearray()
    async for chunk in request.content.iter_any():
        data += chunk
        if len(data) > PACKED_BYTES_MAX:
            raise BadRequest("body", f"must have at most {PACKED_BYTES_MAX} bytes", code="too_large", status=413)
    name, written = request.match_info["name"], request.headers.get(api.WRITTEN, "")
    is_time = written.isascii() and written.isdecimal() and len(written) <= _TIME_DIGITS_MAX
    written_ms = min(int(written), request.app[CLOCK].wall_ms()) if is_time else None
    try:
        await asyncio.to_thread(request.app[OUTPUT_COPIES].add, name, bytes(data), written_ms)
    except ValueError as error:
        raise BadRequest("body", str(error)) from None
    request.app[BACKGROUND].output_sender.replicator.note_copy(name, request.headers.get(api.HOLDER, ""))
    return {"bytes": len(data)}


@serves(api.KEEP_OUTPUTS)
async def keep_outputs(request: web.Request, body: api.OutputsToKeep) -> api.OutputsKept:
    """Keep copies of several short outputs. The answer comes when all are synced.

    If one copy is invalid, none is stored. An intact copy is replaced only by one that has more.
    """
    now_ms = request.app[CLOCK].wall_ms()
    copies = [NewCopy(each.name, each.base64, min(each.written_ms, now_ms)) for each in body.copies]
    try:
        await asyncio.to_thread(request.app[OUTPUT_COPIES].add_all, copies)
    except ValueError as error:
        raise BadRequest("copies", str(error)) from None
    for copy in copies:
        request.app[BACKGROUND].output_sender.replicator.note_copy(copy.name, body.holder)
    return {"copies": len(copies)}


@serves(api.CHECK_OUTPUTS)
async def check_outputs(request: web.Request, body: api.OutputsToCheck) -> api.OutputsChecked:
    """Read outputs on this node, and tell which ones are whole. Members ask each other, to keep each output twice."""
    return await request.app[BACKGROUND].output_sender.replicator.answer(body.names, body.damaged)
