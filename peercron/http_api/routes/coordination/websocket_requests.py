"""Route that opens a frame connection: a WebSocket on which one client sends many requests."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

import msgspec
from aiohttp import WSCloseCode, web

from peercron.core.commands.locks import ReleaseLock
from peercron.core.commands.shared_state import PutKey
from peercron.errors import Busy, NoLeader, PeercronError
from peercron.formats.api import batches as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.api.frames import (
    ACCEPTED,
    MESSAGE_BYTES_MAX,
    PENDING_BYTES_MAX,
    PENDING_MAX,
    RequestFrame,
    Requests,
    ResponseFrame,
    Responses,
)
from peercron.formats.json_encoding import plain_text
from peercron.http_api.endpoints import serves_response
from peercron.http_api.interfaces import node_of
from peercron.http_api.responses.errors import BadRequest, response_to
from peercron.http_api.server.connection_limits import Connection
from peercron.http_api.server.subrequests import InnerRequest
from peercron.http_api.server.write_fast_path import (
    DirectWrites,
    acquire_directly,
    acquire_route,
    direct_write,
    frame_of,
    lock_to_acquire,
    may_write,
)

#: Interval between two pings. The server disconnects a client that does not answer a ping within half of this time.
HEARTBEAT_S: Final = 20.0
#: When the server stops, it waits this long for pending requests, and then as long again for the client to disconnect.
CLOSE_S: Final = 0.25

_requests = msgspec.msgpack.Decoder(Requests)
_encode = msgspec.msgpack.Encoder(enc_hook=plain_text).encode


@serves_response(api.OPEN_FRAMES)
async def serve_frames(request: web.Request, _: NoQuery) -> web.StreamResponse:
    """Open a WebSocket for many requests of the Python client. The responses may come in any order.

    The requests can use the same routes as the operations of `POST /v1/batch`. The access token is checked again for
    each of them. Other programs should use `POST /v1/batch`: the messages here are in msgpack, and may change with any
    release.
    """
    socket = web.WebSocketResponse(
        timeout=CLOSE_S, heartbeat=HEARTBEAT_S, compress=False, max_msg_size=MESSAGE_BYTES_MAX
    )
    await socket.prepare(request)
    await FrameConnection(request, socket).serve()
    return socket


class FrameConnection:
    """Answers the requests of one client. Responses that are ready at the same time are sent in one message."""

    def __init__(self, request: web.Request, socket: web.WebSocketResponse) -> None:
        self._request, self._socket, self._app = request, socket, request.app
        self._acquire_route, self._writes = acquire_route(request.app), DirectWrites(request)
        #: Id of a pending request -> the task that answers it.
        self._pending: dict[int, asyncio.Task[None]] = {}
        #: Id -> pending request, except for the writes that `DirectWrites` carries out. A request may be waiting, for
        #: example for a lock, so it must be told when the client disconnects.
        self._inner: dict[int, InnerRequest] = {}
        self._pending_bytes = 0
        self._responses: list[ResponseFrame] = []
        self._has_responses = asyncio.Event()
        self._is_stopping = False

    async def serve(self) -> None:
        """Answer requests until the client disconnects or the server stops."""
        open_connections = self._app[FRAME_CONNECTIONS]
        open_connections.add(self)
        if isinstance(self._request.protocol, Connection):
            self._request.protocol.is_idle = lambda: not self._pending
        sending = asyncio.get_running_loop().create_task(self._send_responses())
        try:
            async for message in self._socket:
                try:
                    self._receive(_requests.decode(message.data))
                except (msgspec.MsgspecError, TypeError):
                    await self._socket.close(code=WSCloseCode.UNSUPPORTED_DATA, message=b"no valid requests")
        finally:
            open_connections.discard(self)
            sending.cancel()
            await self._abandon_all()

    async def stop(self) -> None:
        """Refuse new requests, finish the pending ones if that is possible within CLOSE_S, and disconnect."""
        self._is_stopping = True
        if self._pending:
            await asyncio.wait(self._pending.values(), timeout=CLOSE_S)
        await asyncio.sleep(0)  # the event loop sends the last responses in its next turn
        await self._socket.close(code=WSCloseCode.GOING_AWAY)

    def _receive(self, message: Requests) -> None:
        for id_ in message.abandoned:
            if id_ in self._inner:
                self._inner[id_].is_abandoned = True
        create_task, is_direct = asyncio.get_running_loop().create_task, may_write(self._request)
        for frame in message.requests:
            refusal = self._refusal(frame)
            command = direct_write(frame) if is_direct and refusal is None else None
            if command is not None:
                self._pending[frame.id] = create_task(self._write(frame, command))
            else:
                inner = InnerRequest(
                    self._request, method=frame.method, target=frame.target, headers=frame.headers, body=frame.body
                )
                if refusal is not None:
                    self._send(frame_of(frame.id, response_to(refusal, inner)))
                    continue
                if "Prefer" in frame.headers:
                    inner.on_accepted = partial(self._accept, frame)
                self._inner[frame.id] = inner
                names = lock_to_acquire(frame) if is_direct else None
                self._pending[frame.id] = create_task(self._answer(frame, inner, names))
            self._pending_bytes += len(frame.body)

    def _refusal(self, frame: RequestFrame) -> PeercronError | None:
        """Return the error with which to refuse this request, or None if the request can be carried out."""
        if self._is_stopping:
            return NoLeader("this node is stopping")
        if frame.id in self._pending:
            return BadRequest("id", f"request {frame.id} is still pending")
        unanswered = len(self._pending) + len(self._responses)
        if unanswered >= PENDING_MAX or self._pending_bytes + len(frame.body) > PENDING_BYTES_MAX:
            return Busy("too many or too large requests are pending on this connection")
        return None

    async def _write(self, frame: RequestFrame, command: PutKey | ReleaseLock) -> None:
        try:
            self._send(await self._writes.write(frame, command, partial(self._accept, frame)))
        finally:
            self._forget(frame)

    async def _answer(self, frame: RequestFrame, inner: InnerRequest, names: dict[str, str] | None) -> None:
        """Answer a request that does not use `DirectWrites`.

        `names` has the path parameters for `acquire_directly`. If it is None, the request goes through normal routing.
        """
        try:
            responding = (
                inner.respond() if names is None else acquire_directly(self._request, self._acquire_route, inner, names)
            )
            self._send(frame_of(frame.id, await responding))
        except ConnectionError:  # the client has abandoned the request, such as its wait for a lock
            pass
        finally:
            del self._inner[frame.id]
            self._forget(frame)

    def _forget(self, frame: RequestFrame) -> None:
        del self._pending[frame.id]
        self._pending_bytes -= len(frame.body)

    def _accept(self, frame: RequestFrame) -> None:
        self._send(ResponseFrame(frame.id, ACCEPTED, {}, b""))

    def _send(self, response: ResponseFrame) -> None:
        self._responses.append(response)
        self._has_responses.set()

    async def _send_responses(self) -> None:
        """Send the responses as they become ready. A client that reads slowly delays only its own responses."""
        node = node_of(self._request)
        while True:
            await self._has_responses.wait()
            self._has_responses.clear()
            message = Responses(node.state.index, node.state.level, self._responses)
            self._responses = []
            try:
                await self._socket.send_bytes(_encode(message))
            except ConnectionError:  # the client has disconnected, and `serve` ends
                return

    async def _abandon_all(self) -> None:
        """Tell the pending requests that the client has disconnected, and wait until they have ended."""
        for inner in self._inner.values():
            inner.is_abandoned = True
        tasks = tuple(self._pending.values())
        try:
            await asyncio.gather(*tasks, return_exceptions=True)
        finally:
            for task in tasks:
                task.cancel()


FRAME_CONNECTIONS: web.AppKey[set[FrameConnection]] = web.AppKey("frame_connections")


async def stop_frame_connections(app: web.Application) -> None:
    """Disconnect all WebSocket clients when the server stops. This is a callback for `app.on_shutdown`."""
    await asyncio.gather(*[connection.stop() for connection in tuple(app[FRAME_CONNECTIONS])], return_exceptions=True)
