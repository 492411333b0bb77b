"""The WebSocket of a worker carries whole messages, within limits of its own. aiohttp's client is the other side."""

from __future__ import annotations

import asyncio
import resource
import ssl
from contextlib import suppress

import aiohttp
import pytest
import trustme

from peercron.core.limits import WORKERS_MAX
from peercron.formats.api.worker_connections import CONNECT
from peercron.formats.wire.worker_messages import CONNECT_PATH, FROM_WORKER_BYTES_MAX
from peercron.http_api.routes.cluster import worker_connections
from peercron.http_api.server import connection_limits
from peercron.http_api.server.connection_limits import CONNECTIONS
from peercron.node.workers.connections import Origin
from tests.http_api.conftest import Site


class Voter:
    """Takes the place of the node, and gives the test the voter's end of each connection."""

    def __init__(self, site: Site) -> None:
        self.site, self.opened, self.messages = site, asyncio.Queue(), asyncio.Queue()
        site.node.serve_worker = self.serve

    async def serve(self, connection, origin) -> None:
        self.opened.put_nowait((connection, origin))
        while (message := await connection.receive()) is not None:
            self.messages.put_nowait(message)
        self.messages.put_nowait(None)

    def connect(self, **options):
        return self.site.session.ws_connect(self.site.url + CONNECT_PATH, max_msg_size=0, **options)


@pytest.fixture
def voter(site: Site) -> Voter:
    return Voter(site)


async def test_messages_of_every_length_arrive_whole_and_uncompressed_and_before_the_close(voter: Voter) -> None:
    assert CONNECT.path == CONNECT_PATH
    async with voter.connect(headers={"Authorization": "Bearer pcr_1"}, compress=15) as socket:
        connection, origin = await voter.opened.get()
        assert (origin, socket.compress) == (Origin("pcr_1", is_private=True, address="127.0.0.1"), 0)
        messages = [b"m" * size for size in (0, 125, 126, 65_535, 65_536, 300_000)]
        for message in messages:
            await socket.send_bytes(message)
            connection.send(await voter.messages.get())
        connection.close()
        connection.send(b"too late")
        assert [message.data async for message in socket] == messages
        assert socket.close_code == aiohttp.WSCloseCode.OK
        assert await voter.messages.get() is None


async def test_the_voter_learns_when_the_worker_has_read_its_messages(voter: Voter) -> None:
    async with voter.connect(autoping=False) as socket:
        connection, _ = await voter.opened.get()
        connection.send(b"spec")
        received = asyncio.ensure_future(connection.wait_received())
        assert [(await socket.receive()).type.name for _ in range(2)] == ["BINARY", "PING"]
        await socket.ping(b"of a proxy")
        assert (await socket.receive()).data == b"of a proxy"
        assert not received.done()
        await socket.pong()
        await received


@pytest.mark.parametrize("message", ["text", bytes(FROM_WORKER_BYTES_MAX + 1)], ids=["text", "too long"])
async def test_a_wrong_frame_closes_the_connection(voter: Voter, message) -> None:
    async with voter.connect() as socket:
        with suppress(ConnectionError):
            await (socket.send_str if isinstance(message, str) else socket.send_bytes)(message)
        assert await voter.messages.get() is None


async def test_a_worker_that_does_not_read_loses_its_connection(voter: Voter) -> None:
    async with voter.connect():
        connection, _ = await voter.opened.get()
        for _ in range(64):
            connection.send(bytes(1 << 20))
        assert await voter.messages.get() is None


async def test_workers_and_clients_have_separate_limits(voter: Voter) -> None:
    connections = voter.site.app[CONNECTIONS]
    connections.most, connections.workers_max = 1, 3
    sockets = [await voter.connect() for _ in range(3)]
    with pytest.raises(aiohttp.WSServerHandshakeError, match="429"):
        await voter.connect()
    async with voter.site.session.get(f"{voter.site.url}/livez") as response:
        assert response.status == 200
    assert len(connections.of_workers) == 3
    await sockets.pop().close()
    async with asyncio.timeout(10):
        while len(connections.of_workers) == 3:  # noqa: ASYNC110 - no event
            await asyncio.sleep(0)
    for socket in (await voter.connect(), *sockets):
        await socket.close()


@pytest.mark.parametrize("files", [1_024, 8_192, 1 << 20])
def test_connections_leave_files_for_the_node_and_enough_of_them_hold_all_workers(monkeypatch, files) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (files, files))
    workers = connection_limits.worker_connections_max()
    assert workers + connection_limits.connections_max() <= files * 7 / 8
    assert (workers > WORKERS_MAX) == (files >= 8_192)


async def test_a_tls_connection_keeps_only_a_small_read_buffer_and_still_reads_all() -> None:
    authority, accepted = trustme.CA(), asyncio.Queue()
    tls, client = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    authority.issue_cert("127.0.0.1").configure_cert(tls)
    authority.configure_trust(client)
    async with await asyncio.start_server(lambda *ends: accepted.put_nowait(ends), "127.0.0.1", 0, ssl=tls) as server:
        _, sender = await asyncio.open_connection(*server.sockets[0].getsockname(), ssl=client)
        reader, writer = await accepted.get()
        worker_connections._shrink_read_buffer(writer.transport)
        sender.write(data := bytes(range(256)) * 1_000)
        assert await reader.readexactly(len(data)) == data
        assert len(writer.transport._ssl_protocol._ssl_buffer) == worker_connections.READ_BYTES
        writer.close()
        sender.close()
        await asyncio.gather(writer.wait_closed(), sender.wait_closed())


async def test_messages_that_follow_each_other_share_one_write(voter: Voter, monkeypatch) -> None:
    async with voter.connect() as one, voter.connect() as other:
        first, second = [(await voter.opened.get())[0] for _ in range(2)]
        writes, write = [], type(first._transport).write
        monkeypatch.setattr(type(first._transport), "write", lambda to, data: (writes.append(data), write(to, data)))
        for connection, message in ((first, b"a"), (first, b"b"), (second, b"c"), (first, b"d")):
            connection.send(message)
        assert [await one.receive_bytes() for _ in range(3)] == [b"a", b"b", b"d"]
        assert await other.receive_bytes() == b"c"
        assert [len(data) for data in writes] == [6, 3, 3]
