"""Clients that do not finish their TLS handshake are disconnected, and do not keep other clients out."""

from __future__ import annotations

import asyncio
import socket
import ssl

import pytest
import trustme

from peercron.net import acceptor
from peercron.net.acceptor import Acceptor
from tests.reserved_ports import free_port

HOST = "127.0.0.1"


class Greeter(asyncio.Protocol):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        transport.write(b"hello")
        transport.close()


async def test_silent_connections_end_and_others_get_through(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(acceptor, "OPENING_MAX", 4)
    monkeypatch.setattr(acceptor, "OPENING_S", 0.5)
    authority, port = trustme.CA(), free_port()
    server, client = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), ssl.create_default_context()
    authority.issue_cert(HOST).configure_cert(server)
    authority.configure_trust(client)
    accepting = Acceptor(Greeter, tls=lambda: server)
    await accepting.listen(HOST, port)
    silent = [await asyncio.open_connection(HOST, port) for _ in range(12)]
    async with asyncio.timeout(20):
        assert await silent[0][0].read() == b"", "the oldest connection must make room for a new one"
        reader, writer = await asyncio.open_connection(HOST, port, ssl=client)
        assert await reader.read() == b"hello"
        assert [await reader.read() for reader, _ in silent] == [b""] * 12, "the time for a handshake must be limited"
    await accepting.close()
    for _, each in (*silent, (reader, writer)):
        each.close()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(HOST, port)


async def test_an_address_in_use_is_an_error() -> None:
    with socket.create_server((HOST, 0)) as taken:
        accepting = Acceptor(Greeter)
        with pytest.raises(OSError, match="in use"):
            await accepting.listen(HOST, taken.getsockname()[1])
        await accepting.close()


async def test_a_cancelled_close_frees_the_address() -> None:
    accepting, port = Acceptor(Greeter), free_port()
    await accepting.listen(HOST, port)
    closing = asyncio.ensure_future(accepting.close())
    await asyncio.sleep(0)
    closing.cancel()
    await asyncio.gather(closing, return_exceptions=True)
    assert closing.cancelled()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(HOST, port)
