"""Sends changes as a stream (NDJSON or server-sent events), with heartbeats."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import Protocol

from aiohttp import web

from peercron.core.cluster_state import Resource
from peercron.errors import Compacted, NoLeader, PeercronError
from peercron.formats.api.streams import SSE
from peercron.formats.json_encoding import encode_json
from peercron.http_api.auth.auth import authorize_again
from peercron.http_api.interfaces import node_of

#: Changes within this time are sent to a client in one write.
COALESCE_S = 0.05
#: After this time without a change, the stream sends its position. The client then knows that the stream is alive.
HEARTBEAT_S = 5.0


class Source(Protocol):
    """Supplies the changes of a resource to one client's stream. Its position marks how far the stream has got."""

    @property
    def resource(self) -> Resource:
        """The resource whose changes the stream waits for."""
        ...

    def take(self) -> bytes | Awaitable[bytes]:
        """Return the next batch of changes, encoded, and advance the position. Return b"" if there are no new changes.

        Raises:
            Compacted: changes after the position have been dropped.
        """
        ...

    def position(self) -> bytes:
        """Return a message with the position up to which the client has the changes."""
        ...


async def stream(request: web.Request, source: Source, content_type: str, *, follow: bool = True) -> web.StreamResponse:
    """Send the changes of the source. With `follow`, the stream then waits for new changes, else it ends.

    An error before the first byte becomes an error response. A later error is the last item of the stream.
    """
    first = source.position() + await _take(source)
    response = web.StreamResponse()
    response.content_type = content_type
    await response.prepare(request)
    if request.method == "HEAD":
        return response
    try:
        await response.write(first)
        await _send_changes(request, response, source, follow=follow)
    except PeercronError as error:
        with suppress(ConnectionError):
            await response.write(_encoded_error(error, as_event=content_type == SSE))
    except ConnectionError:
        pass  # the client has disconnected
    return response


async def _send_changes(request: web.Request, response: web.StreamResponse, source: Source, *, follow: bool) -> None:
    """Send batch after batch. A client that reads slowly delays only its own stream, and costs one batch of memory."""
    node, woken = node_of(request), False
    while True:
        authorize_again(request)
        batch = await _take(source)
        if batch:
            await response.write(batch)
        elif not follow:
            await response.write(source.position())
            return
        if batch or woken:
            await asyncio.sleep(COALESCE_S if follow else 0)
            woken = False
            continue
        woken = await node.wait_for(source.resource, HEARTBEAT_S)
        if not woken:
            if node.leader() is None:
                raise NoLeader("this node has no leader and receives no changes; connect to another node")
            await response.write(source.position())


async def _take(source: Source) -> bytes:
    batch = source.take()
    return batch if isinstance(batch, bytes) else await batch


def _encoded_error(error: PeercronError, *, as_event: bool) -> bytes:
    index = {"index": error.index} if isinstance(error, Compacted) else {}
    line = encode_json({"error": {"code": error.code, "detail": error.message, **index}})
    return b"event: error\ndata: %b\n\n" % line if as_event else line + b"\n"
