"""A minimal HTTP/1.1 client that adds little to the measured time. Each connection sends one request at a time."""

from __future__ import annotations

import asyncio
import json
from typing import Any


class Connection(asyncio.Protocol):
    """A keep-alive connection. `await connection.call(encode_request(...))` returns (status, body)."""

    def __init__(self) -> None:
        self._transport: asyncio.Transport | None = None
        self._buffer = bytearray()
        self._response: asyncio.Future[tuple[int, bytes]] | None = None

    @classmethod
    async def open(cls, address: tuple[str, int], timeout: float = 2.0) -> Connection:
        """Connect to (host, port). Raise OSError or TimeoutError if that fails."""
        async with asyncio.timeout(timeout):
            _, connection = await asyncio.get_running_loop().create_connection(cls, *address)
        return connection

    @property
    def usable(self) -> bool:
        return self._transport is not None and not self._transport.is_closing() and self._response is None

    async def call(self, raw: bytes) -> tuple[int, bytes]:
        """Send a request and wait for its response, without a timeout. Raise ConnectionError if the connection ends."""
        if self._transport is None or self._transport.is_closing():
            raise ConnectionResetError("the connection is closed")
        assert self._response is None, "one request at a time"
        self._response = asyncio.get_running_loop().create_future()
        self._transport.write(raw)
        try:
            return await self._response
        finally:
            self._response = None

    def close(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        if self._response is not None and not self._response.done():
            self._response.set_exception(ConnectionResetError("the connection broke"))

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        response = parse_response(self._buffer)
        if response is None or self._response is None:
            return
        self._buffer.clear()
        if not self._response.done():
            self._response.set_result(response)


def parse_response(buffer: bytes | bytearray) -> tuple[int, bytes] | None:
    r"""Return the status and the body of the response in `buffer`, or None if the response is incomplete.

    >>> parse_response(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
    (200, b'ok')
    """
    end = buffer.find(b"\r\n\r\n")
    if end < 0:
        return None
    head, body = bytes(buffer[:end]).lower(), bytes(buffer[end + 4 :])
    status = int(head[9:12])
    _, found, rest = head.partition(b"content-length:")
    if found:
        length = int(rest.split(b"\r\n", 1)[0])
        return (status, body[:length]) if len(body) >= length else None
    if b"transfer-encoding: chunked" in head:
        return (status, join_chunks(body)) if body.endswith(b"0\r\n\r\n") else None
    return status, b""


def join_chunks(body: bytes) -> bytes:
    r"""Decode a body with `Transfer-Encoding: chunked`.

    >>> join_chunks(b"2\r\nok\r\n0\r\n\r\n")
    b'ok'
    """
    parts = []
    while body:
        size, _, body = body.partition(b"\r\n")
        length = int(size, 16)
        parts.append(body[:length])
        body = body[length + 2 :] if length else b""
    return b"".join(parts)


def encode_request(method: str, path: str, body: bytes = b"", content_type: str = "application/json") -> bytes:
    """Return the bytes of a request. The same bytes can be sent many times."""
    head = f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: {content_type}\r\n"
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


async def call_api(
    address: tuple[str, int], method: str, path: str, payload: object = None, timeout: float = 5.0
) -> tuple[int, Any]:
    """Send a request on a new connection. Return the status, and the JSON body or None.

    Raises OSError or TimeoutError if no response comes.
    """
    async with asyncio.timeout(timeout):
        connection = await Connection.open(address)
        try:
            body = b"" if payload is None else json.dumps(payload).encode()
            status, content = await connection.call(encode_request(method, path, body))
        finally:
            connection.close()
    try:
        return status, json.loads(content)
    except ValueError:
        return status, None
