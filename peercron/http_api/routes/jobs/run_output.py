"""Route of a run's output as a stream: as text, or in frames with offsets and times."""

from __future__ import annotations

from collections.abc import AsyncIterator

import aiohttp
from aiohttp import web

from peercron.formats.api.runs import READ_LOG, LogQuery
from peercron.formats.outputs.frames import END_FRAME, MEDIA_TYPE, Note, frame_of
from peercron.formats.outputs.pieces import gap_note
from peercron.http_api.endpoints import serves_response
from peercron.http_api.parsing.output_readers import find_attempt, reader_of
from peercron.outputs.reading.sources import Opened, open_output
from peercron.outputs.reading.stored import FORWARDED, LOG_SOURCE, MAY_BE_LOST

_TEXT = "text/plain; charset=utf-8"


@serves_response(READ_LOG)
async def run_log(request: web.Request, query: LogQuery) -> web.StreamResponse:
    """Read the output of a run as text. ?attempt=n selects an attempt; the default is the newest one.

    With ?follow=1 the response continues until the attempt ends. A line says how much is missing wherever a part was
    dropped, or is out of reach. With `Accept: application/vnd.peercron.output`, the response has frames with the
    offset and the times of each piece, so that a client can go on at any node.
    """
    wanted = await find_attempt(request, query.attempt, wait=query.follow)
    async with open_output(reader_of(request), wanted, query.offset, follow=query.follow) as opened:
        if MEDIA_TYPE in request.headers.get("Accept", ""):
            return await _send(request, MEDIA_TYPE, opened.source, _frames(opened), may_be_lost=opened.may_be_lost)
        return await _send(request, _TEXT, opened.source, _text(opened, query.offset))


async def _frames(opened: Opened) -> AsyncIterator[bytes]:
    async for part in opened.parts:
        yield frame_of(part)
    yield END_FRAME


async def _text(opened: Opened, offset: int) -> AsyncIterator[bytes]:
    async for part in opened.parts:
        if isinstance(part, Note):
            yield part.text
            offset = part.offset
        elif part.data:
            yield gap_note(part.offset - offset) + part.data if part.offset > offset else part.data
            offset = part.end


async def _send(
    request: web.Request, kind: str, source: str, chunks: AsyncIterator[bytes], *, may_be_lost: bool = False
) -> web.StreamResponse:
    response = web.StreamResponse(headers={"Content-Type": kind, LOG_SOURCE: source})
    if may_be_lost and FORWARDED in request.headers:
        response.headers[MAY_BE_LOST] = "1"
    await response.prepare(request)
    if request.method == "HEAD":  # no body, because the client would read it as the start of the next response
        return response
    try:
        async for chunk in chunks:
            await response.write(chunk)
    except (aiohttp.ClientError, OSError):
        # The status has already been sent. Aborting the connection is the only way to show that output is missing.
        if request.transport is not None:
            request.transport.abort()
        return response
    await response.write_eof()
    return response
