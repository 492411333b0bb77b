"""Serves the connections to the node's socket that carry requests. `client.host_socket` is the other end."""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress

from peercron.client.launcher.request_frames import CLOSED, DECLINED, LENGTHS, REQUEST_BYTES_MAX, frame
from peercron.clock import Clock
from peercron.http_api.requests.local_requests import LocalRequests, Sent
from peercron.node.port import NodePort
from peercron.system.host.open_files_limit import soft_limit

#: The node keeps at most so many connections, with at most this share of its descriptors. Further callers use HTTP.
CONNECTIONS_MAX, DESCRIPTORS_SHARE = 1_024, 8


class RequestConnections:
    """They do not keep the node alive. Each has at most one request and one answer in the node's memory."""

    def __init__(self, node: NodePort, clock: Clock) -> None:
        self._node, self._requests = node, LocalRequests(node, clock)
        limit = soft_limit()
        self._max = CONNECTIONS_MAX if limit < 0 else min(CONNECTIONS_MAX, limit // DESCRIPTORS_SHARE)
        #: Connection -> whether the node is answering a request on it.
        self._is_busy: dict[asyncio.StreamWriter, bool] = {}
        self._is_closed = False

    def close(self) -> None:
        """Take no further request. Those under way still get their answers."""
        self._is_closed = True
        for writer, is_busy in self._is_busy.items():
            if not is_busy:
                self._dismiss_if_closed(writer)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer requests until either end closes the connection. Raises ValueError if a frame is invalid."""
        if len(self._is_busy) >= self._max or self._is_closed:
            writer.write(self._frame(CLOSED if self._is_closed else DECLINED))
            return
        self._is_busy[writer] = False
        try:
            writer.write(self._frame(200))
            with suppress(asyncio.IncompleteReadError):
                while True:
                    sent = await _read_request(reader)
                    if writer.is_closing():  # the client has been told that this request has no effect
                        return
                    self._is_busy[writer] = True
                    answer = await self._requests.answer(sent, lambda: not (reader.at_eof() or writer.is_closing()))
                    self._is_busy[writer] = False
                    writer.write(self._frame(*answer or (DECLINED,)))
                    self._dismiss_if_closed(writer)
                    await writer.drain()
        finally:
            del self._is_busy[writer]

    def _dismiss_if_closed(self, writer: asyncio.StreamWriter) -> None:
        if self._is_closed and not writer.is_closing():
            writer.write(self._frame(CLOSED))
            writer.close()

    def _frame(self, status: int, body: bytes = b"") -> bytes:
        state = self._node.state
        return frame((status, state.index, state.level), body)


async def _read_request(reader: asyncio.StreamReader) -> Sent:
    head_bytes, body_bytes = LENGTHS.unpack(await reader.readexactly(LENGTHS.size))
    if head_bytes + body_bytes > REQUEST_BYTES_MAX:
        raise ValueError(f"a request has more than {REQUEST_BYTES_MAX} bytes")
    data = await reader.readexactly(head_bytes + body_bytes)
    method, target, headers, *_ = json.loads(data[:head_bytes].decode())
    return Sent(str(method), str(target), dict(headers), data[head_bytes:])
