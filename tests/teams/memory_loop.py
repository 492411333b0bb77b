"""An event loop on virtual time, without threads and without a network."""

from __future__ import annotations

import asyncio

from tests.manual_time_loop import ManualTimeLoop


class MemoryLoop(ManualTimeLoop):
    """Connects a client of a Unix socket to the entry of `servers` with that name. Other connections fail."""

    def __init__(self) -> None:
        super().__init__()
        #: Name -> factory of protocols.
        self.servers = {}

    def run_in_executor(self, executor, func, *args):
        future = self.create_future()
        try:
            future.set_result(func(*args))
        except Exception as error:
            future.set_exception(error)
        return future

    async def create_unix_connection(self, protocol_factory, path):
        client, server = _End(self, protocol_factory()), _End(self, self.servers[path]())
        client.peer, server.peer = server, client
        for end in (server, client):
            end.protocol.connection_made(end)
        return client, client.protocol

    async def sock_connect(self, *_, **__):
        raise ConnectionRefusedError("this loop has no network")

    getaddrinfo = sock_connect


class _End(asyncio.Transport):
    def __init__(self, loop, protocol) -> None:
        super().__init__({"peername": ("127.0.0.1", 1), "sockname": ("127.0.0.1", 1)})
        self._loop, self.protocol, self.peer, self._is_closed = loop, protocol, self, False

    def write(self, data) -> None:
        self._loop.call_soon(self.peer._receive, bytes(data))

    def _receive(self, data) -> None:
        if not self._is_closed:
            self.protocol.data_received(data)

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._loop.call_soon(self.protocol.connection_lost, None)
            self._loop.call_soon(self.peer.close)

    def is_closing(self) -> bool:
        return self._is_closed

    def is_reading(self) -> bool:
        return not self._is_closed

    def get_write_buffer_size(self) -> int:
        return 0

    def pause_reading(self) -> None:
        pass

    abort, resume_reading = close, pause_reading
