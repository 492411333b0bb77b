"""Clients cannot use up the connections of a node."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

import aiohttp
import pytest
import trustme
from aiohttp import web

from peercron.formats.api.frames import PATH
from peercron.http_api.server import connection_limits
from tests.http_api.conftest import Site, StartSite
from tests.polling import until

MOST = 8
HALF = b"GET /livez HTTP/1.1\r\nHost: localhost\r\n"
SLOW_BODY = b"PUT /v1/state/default/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nabc"


class Strangers:
    """Clients that open a connection, and send nothing or only the beginning of a request."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.writers: list[asyncio.StreamWriter] = []

    async def open(self, begun: bytes) -> asyncio.StreamReader:
        host, port = self.site.url.removeprefix("http://").split(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        writer.write(begun)
        await writer.drain()
        self.writers.append(writer)
        return reader


@pytest.fixture
async def strangers(start_site: StartSite, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Strangers]:
    """Clients of a node with a low connection limit."""
    monkeypatch.setattr(connection_limits, "CONNECTIONS_MAX", MOST)
    found = Strangers(await start_site())
    yield found
    for writer in found.writers:
        writer.close()


async def is_closed(reader: asyncio.StreamReader) -> bool:
    async with asyncio.timeout(20):
        try:
            while await reader.read(65_536):
                pass
        except ConnectionError:
            pass
    return True


@pytest.mark.parametrize("begun", [b"", HALF, SLOW_BODY])
async def test_unfinished_requests_make_room_for_others(strangers: Strangers, begun: bytes) -> None:
    site = strangers.site
    async with site.session.get(f"{site.url}/v1/events") as following:
        first = await strangers.open(begun)
        for _ in range(4 * MOST):
            await strangers.open(begun)
            assert (await site.get("/livez")).status == 200
        assert await is_closed(first)
        await site.put_job()
        async with asyncio.timeout(20):
            while b"default/hello" not in await following.content.readline():
                pass


async def test_idle_frame_connections_make_room_for_others(strangers: Strangers) -> None:
    site = strangers.site
    async with AsyncExitStack() as stack:
        sockets = [await stack.enter_async_context(site.session.ws_connect(site.url + PATH)) for _ in range(2 * MOST)]
        assert (await site.get("/livez")).status == 200
        assert (await sockets[0].receive()).type in (aiohttp.WSMsgType.CLOSED, aiohttp.WSMsgType.ERROR)


async def test_a_request_must_arrive_in_time(strangers: Strangers, monkeypatch: pytest.MonkeyPatch) -> None:
    for limit in ("HEAD_S", "BODY_PAUSE_S", "SWEEP_S"):
        monkeypatch.setattr(connection_limits, limit, 0.05)
    for begun in (b"", HALF, SLOW_BODY):
        assert await is_closed(await strangers.open(begun))
    second = await strangers.open(HALF + b"\r\n")
    await second.readuntil(b"\r\n\r\n")
    strangers.writers[-1].write(HALF)
    assert await is_closed(second)
    assert (await strangers.site.get("/livez")).status == 200


async def test_a_tls_connection_that_was_closed_twice_does_not_end_the_search_for_overdue_ones() -> None:
    """Both ends of a WebSocket may close it. asyncio's transport then raises in most methods."""
    authority, connections, server = trustme.CA(), connection_limits.Connections(MOST), web.Server(lambda _: None)
    ours, theirs = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), ssl.create_default_context()
    authority.issue_cert("127.0.0.1").configure_cert(ours)
    authority.configure_trust(theirs)
    loop = asyncio.get_running_loop()
    async with await loop.create_server(lambda: connections.protocol(server), "127.0.0.1", 0, ssl=ours) as listener:
        _, writer = await asyncio.open_connection(*listener.sockets[0].getsockname(), ssl=theirs)
        try:
            await until(lambda: bool(connections.open))
            (connection,) = connections.open
            connection.head_since_s = None
            for _ in range(2):
                connection.transport.close()
            assert not connection.is_overdue
            connection.abort()
        finally:
            writer.transport.abort()
            connections.close()
        await until(lambda: not connections.open)
