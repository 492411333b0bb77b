"""Route that opens the WebSocket of a worker, which carries the messages of `formats/wire/worker_messages.py`."""

from __future__ import annotations

import asyncio
import struct
from typing import Any, Final
from weakref import WeakKeyDictionary

from aiohttp import WSMsgType, web

from peercron.errors import Busy
from peercron.formats.api import worker_connections as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.wire.worker_messages import FROM_WORKER_BYTES_MAX
from peercron.http_api.auth.auth import bearer_token
from peercron.http_api.endpoints import serves_response
from peercron.http_api.interfaces import node_of
from peercron.http_api.server.connection_limits import CONNECTIONS, Connection, abort
from peercron.node.workers.connections import Origin
from peercron.system.net.address import is_loopback

#: If more than this is unsent when another message follows, the worker does not read, and loses its connection.
UNSENT_BYTES_MAX: Final = 4 << 20
#: How long a closed connection may take to deliver its last messages.
CLOSE_S: Final = 1.0
#: How much is read from a worker at a time. It is the size of the largest TLS record.
READ_BYTES: Final = 17 << 10
#: First byte of a whole frame with this opcode, and the two marks of a long payload (RFC 6455, section 5.2).
FINAL_FRAME, LENGTH_IN_2_BYTES, LENGTH_IN_8_BYTES = 0x80, 126, 127
NORMAL_CLOSURE: Final = (1000).to_bytes(2)


@serves_response(api.CONNECT)
async def connect_worker(request: web.Request, _: NoQuery) -> web.StreamResponse:
    """Open the WebSocket of a worker. Only `peercron worker` uses this route.

    A new worker sends a token with scope `worker`. A known one sends its key in its first message. The messages are in
    msgpack, and one of them says why a worker is refused.
    """
    connections = request.app[CONNECTIONS]
    if len(connections.of_workers) >= connections.workers_max:
        advice = "connect to another voter, or raise this one's limit of open files (ulimit -n)"
        raise Busy(f"this node holds {connections.workers_max} connections of workers, and can take no more; {advice}")
    socket = web.WebSocketResponse(timeout=CLOSE_S, autoping=False, compress=False, max_msg_size=FROM_WORKER_BYTES_MAX)
    await socket.prepare(request)
    if request.transport is None:
        return socket
    if isinstance(request.protocol, Connection):
        connections.count_as_worker(request.protocol)
    remote = request.remote or ""
    origin = Origin(bearer_token(request), request.secure or is_loopback(remote.removeprefix("::ffff:")), remote)
    await node_of(request).serve_worker(WorkerSocket(socket, request.transport), origin)
    return socket


class _Cork:
    """Joins frames that follow each other on one connection, such as a list of assignments and its spec.

    They then need one TLS record and one system call, and wake the worker once. The frames leave as soon as another
    connection gets one, or else in the next turn. So the sender's own time slice pays for them.
    """

    def __init__(self) -> None:
        self._transport: asyncio.Transport | None = None
        self._frames: list[bytes] = []
        self._size = 0
        self._is_scheduled = False

    def write(self, transport: asyncio.Transport, frame: bytes) -> None:
        if transport is not self._transport:
            self.flush()
        self._transport, self._size = transport, self._size + len(frame)
        self._frames.append(frame)
        if self._size >= READ_BYTES:
            self.flush()
        elif not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._flush_last)

    def _flush_last(self) -> None:
        self._is_scheduled = False
        self.flush()

    def flush(self) -> None:
        transport, frames = self._transport, self._frames
        self._transport, self._frames, self._size = None, [], 0
        if transport is not None and not transport.is_closing():
            transport.write(b"".join(frames))


_CORKS: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, _Cork]] = WeakKeyDictionary()


class WorkerSocket:
    """A `WorkerConnection` on a WebSocket.

    aiohttp reads the frames. It sends only from coroutines, which would cost a task and a wake-up for each confirmation
    of a heartbeat. So this class writes its frames to the transport.
    """

    def __init__(self, socket: web.WebSocketResponse, transport: asyncio.Transport) -> None:
        self._socket, self._transport = socket, transport
        self._cork = _CORKS.setdefault(asyncio.get_running_loop(), _Cork())
        self._is_closed = False
        #: Set when the last ping has its pong. A worker answers a ping after it has read all messages before it.
        self._received = asyncio.Event()
        _shrink_read_buffer(transport)

    async def receive(self) -> bytes | None:
        while not self._is_closed:
            message = await self._socket.receive()
            if message.type is WSMsgType.BINARY:
                data: bytes = message.data
                return data
            if message.type is WSMsgType.PONG and not self._received.is_set():
                self._received.set()
            elif message.type in {WSMsgType.PING, WSMsgType.PONG}:
                if message.type is WSMsgType.PING:
                    self._write(WSMsgType.PONG, message.data)
                await asyncio.sleep(0.01)  # a flood of them must not keep the event loop busy
            else:
                self.close()
        return None

    def send(self, message: bytes) -> None:
        self._write(WSMsgType.BINARY, message)

    async def wait_received(self) -> None:
        if not self._is_closed:
            self._received.clear()
            self._write(WSMsgType.PING, b"")
            await self._received.wait()

    def close(self) -> None:
        if self._is_closed:
            return
        self._write(WSMsgType.CLOSE, NORMAL_CLOSURE)
        self._cork.flush()  # aiohttp may write a frame of its own next
        self._is_closed = True
        self._received.set()
        # The worker's answer to the frame ends a waiting `receive`. So does the abort, if the worker is gone.
        asyncio.get_running_loop().call_later(CLOSE_S, abort, self._transport)

    def _write(self, opcode: WSMsgType, payload: bytes) -> None:
        if self._is_closed or self._transport.is_closing():
            return
        if self._transport.get_write_buffer_size() > UNSENT_BYTES_MAX:
            self._transport.abort()
            return
        first, size = FINAL_FRAME | opcode, len(payload)
        if size < LENGTH_IN_2_BYTES:
            header = bytes((first, size))
        elif size < 1 << 16:
            header = struct.pack("!BBH", first, LENGTH_IN_2_BYTES, size)
        else:
            header = struct.pack("!BBQ", first, LENGTH_IN_8_BYTES, size)
        self._cork.write(self._transport, header + payload)


def _shrink_read_buffer(transport: asyncio.Transport) -> None:
    """Read in small pieces. asyncio keeps 256 KiB for each TLS connection, and allocates as much for each read."""
    reader: Any = getattr(transport, "_ssl_protocol", transport)
    if hasattr(reader, "max_size"):
        reader.max_size = READ_BYTES
    if hasattr(reader, "_ssl_buffer_view"):
        reader._ssl_buffer = bytearray(READ_BYTES)  # noqa: SLF001
        reader._ssl_buffer_view = memoryview(reader._ssl_buffer)  # noqa: SLF001
