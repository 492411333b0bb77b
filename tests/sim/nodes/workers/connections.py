"""Connections between workers and voters on the simulated network. They stand in for WebSockets."""

from __future__ import annotations

import asyncio
import struct
from collections import deque
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import urlsplit

from peercron.node.workers.connections import Origin
from peercron.worker.connections import ConnectFailed
from tests.sim.nodes.host import Process

HTTP_PORT: Final = 8400
LENGTH: Final = struct.Struct("<I")


class MessageConnection(asyncio.Protocol):
    """Carries whole messages. Implements a worker's `Connection` and a voter's `WorkerConnection`."""

    def __init__(self, process: Process, on_open: Callable[[MessageConnection], object] = lambda _: None) -> None:
        self._process, self._on_open = process, on_open
        self._transport: Any = None
        self._buffer = b""
        self._messages: deque[bytes] = deque()
        self._changed = asyncio.Event()

    def connection_made(self, transport: Any) -> None:
        self._transport = transport
        self._on_open(self)

    def data_received(self, data: bytes) -> None:
        data = self._buffer + data
        while len(data) >= LENGTH.size and len(data) >= (end := LENGTH.size + LENGTH.unpack_from(data)[0]):
            self._messages.append(data[LENGTH.size : end])
            data = data[end:]
        self._buffer = data
        self._changed.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._changed.set()

    def send(self, message: bytes) -> None:
        if not self._transport.is_closing():
            self._process.host.cluster.said_to_or_by_worker(
                self._process.host.name, self._transport.other.host, message
            )
            self._transport.write(LENGTH.pack(len(message)) + message)

    async def receive(self) -> bytes | None:
        while not self._messages and not self._transport.is_closing():
            self._changed.clear()
            await self._changed.wait()
        return self._messages.popleft() if self._messages else None

    async def wait_received(self) -> None:
        while self._transport.get_write_buffer_size() and not self._transport.is_closing():
            await asyncio.sleep(0.1)

    def close(self) -> None:
        self._messages.clear()
        self._transport.close()


class SimConnector:
    """Implements a worker's `Connector`. The first message of each connection is the token."""

    def __init__(self, process: Process, token: str) -> None:
        self._process, self._token = process, token

    async def connect(self, url: str) -> MessageConnection:
        try:
            _, connection = await self._process.loop.create_connection(
                lambda: MessageConnection(self._process), urlsplit(url).hostname, HTTP_PORT
            )
        except OSError as error:
            raise ConnectFailed(str(error)) from None
        if connection is None:
            raise ConnectFailed("the connection was reset before it was open")
        connection.send(self._token.encode())
        return connection

    async def close(self) -> None:
        """Do nothing, because no resource is open."""


def listen(process: Process) -> None:
    """Let the node of this process serve workers."""

    async def serve(connection: MessageConnection) -> None:
        if (token := await connection.receive()) is not None:
            await process.api.serve_worker(connection, Origin(token.decode()))

    def accept() -> MessageConnection:
        return MessageConnection(process, lambda connection: process.loop.create_task(serve(connection)))

    process.host.cluster.network.listen(process.loop, accept, (process.host.name, HTTP_PORT))
