"""Clients that do not finish their TLS handshake are disconnected, and do not keep other clients out."""

from __future__ import annotations

import asyncio
import select
import socket
import ssl
from collections import Counter
from contextlib import ExitStack

import pytest
import trustme

from peercron.system.net import acceptor
from peercron.system.net.acceptor import Acceptor
from tests.polling import until
from tests.reserved_ports import free_port

pytestmark = pytest.mark.usefixtures("idle_time")

HOST = "127.0.0.1"


class Greeter(asyncio.Protocol):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        transport.write(b"hello")
        transport.close()


async def test_silent_connections_end_and_others_get_through(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(acceptor, "OPENING_MAX", 4)
    monkeypatch.setattr(acceptor, "OPENING_S", 0.5)
    (server, client), port = contexts(), free_port()
    accepting = Acceptor(Greeter, tls=lambda _: server)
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


def contexts() -> tuple[ssl.SSLContext, ssl.SSLContext]:
    authority = trustme.CA()
    server, client = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), ssl.create_default_context()
    authority.issue_cert(HOST).configure_cert(server)
    authority.configure_trust(client)
    return server, client


def first_message(client: ssl.SSLContext) -> bytes:
    outgoing = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        client.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=HOST).do_handshake()
    return outgoing.read()


async def test_stalled_handshakes_never_exceed_the_limit_and_keep_no_client_out(monkeypatch) -> None:
    monkeypatch.setattr(acceptor, "OPENING_MAX", 4)
    monkeypatch.setattr(acceptor, "STALLED_S", 0.02)
    monkeypatch.setattr(acceptor, "STALLED_HANDSHAKE_S", 0.1)
    monkeypatch.setattr(acceptor, "OPENING_S", 60)
    (server, client), port, unfinished = contexts(), free_port(), []

    def admit() -> bool:
        unfinished.append(len(accepting._opening))
        return True

    accepting = Acceptor(Greeter, tls=lambda _: server, admit=admit)
    await accepting.listen(HOST, port)
    with ExitStack() as stack:
        for _ in range(24):
            stack.enter_context(socket.create_connection((HOST, port))).sendall(first_message(client))
        async with asyncio.timeout(20):
            reader, writer = await asyncio.open_connection(HOST, port, ssl=client)
            assert await reader.read() == b"hello"
        writer.close()
        await accepting.close()
    assert max(unfinished) == 3


async def test_a_burst_waits_in_the_backlog_and_no_handshake_is_cancelled(monkeypatch) -> None:
    monkeypatch.setattr(acceptor, "OPENING_MAX", 2)
    monkeypatch.setattr(acceptor, "STALLED_S", 60)
    monkeypatch.setattr(acceptor, "STALLED_HANDSHAKE_S", 60)
    (server, client), port = contexts(), free_port()
    accepting = Acceptor(Greeter, tls=lambda _: server)
    await accepting.listen(HOST, port)
    async with asyncio.timeout(20):
        opened = await asyncio.gather(*[asyncio.open_connection(HOST, port, ssl=client) for _ in range(16)])
        assert [await reader.read() for reader, _ in opened] == [b"hello"] * 16
    for _, writer in opened:
        writer.close()
    await accepting.close()


@pytest.mark.skipif(not hasattr(select, "POLLRDHUP"), reason="only Linux can tell")
async def test_a_client_that_has_given_up_costs_no_handshake() -> None:
    (server, client), port, begun = contexts(), free_port(), []
    server.sni_callback = lambda *_: begun.append(None)
    accepting = Acceptor(Greeter, tls=lambda _: server)
    await accepting.listen(HOST, port)
    for _ in range(4):
        with socket.create_connection((HOST, port)) as gone:
            gone.sendall(first_message(client))
    async with asyncio.timeout(20):
        reader, writer = await asyncio.open_connection(HOST, port, ssl=client)
        assert await reader.read() == b"hello"
    writer.close()
    await accepting.close()
    assert len(begun) == 1


@pytest.mark.parametrize(("long_turn_s", "per_turn"), [(60, [12, 12, 8]), (-1, [6, 3, *[1] * 23])])
async def test_only_a_few_handshakes_begin_in_one_turn_and_fewer_after_a_long_one(monkeypatch, long_turn_s, per_turn):
    monkeypatch.setattr(acceptor, "LONG_TURN_S", long_turn_s)
    (server, client), port, turn, begun, admitted = contexts(), free_port(), 0, Counter(), []
    server.sni_callback = lambda *_: begun.update([turn])
    accepting = Acceptor(Greeter, tls=lambda _: server, admit=lambda: admitted.append(None) or True)
    await accepting.listen(HOST, port)
    with ExitStack() as stack:
        clients = [stack.enter_context(socket.create_connection((HOST, port))) for _ in range(32)]
        async with asyncio.timeout(20):
            while len(admitted) < 32:  # noqa: ASYNC110 - counts turns
                await asyncio.sleep(0)
            for each in clients:
                each.sendall(first_message(client))
            while begun.total() < 32:
                turn += 1
                await asyncio.sleep(0)
        await accepting.close()
    assert list(begun.values()) == per_turn


async def test_a_cancelled_handshake_leaves_its_socket_to_the_transport(monkeypatch) -> None:
    handed_over, (server, client), port = asyncio.Queue(), contexts(), free_port()

    async def connect_accepted_socket(protocol, accepted, **_):
        protocol()
        handed_over.put_nowait(accepted)
        await asyncio.Event().wait()

    monkeypatch.setattr(asyncio.get_running_loop(), "connect_accepted_socket", connect_accepted_socket)
    accepting = Acceptor(Greeter, tls=lambda _: server)
    await accepting.listen(HOST, port)
    with socket.create_connection((HOST, port)) as connection:
        connection.sendall(first_message(client))
        with await handed_over.get() as accepted:
            await accepting.close()
            assert accepted.fileno() >= 0


async def test_a_client_that_waits_for_its_turn_keeps_its_place(monkeypatch) -> None:
    for name, value in {"OPENING_MAX": 8, "LONG_TURN_S": -1, "STALLED_S": 0.05, "STALLED_HANDSHAKE_S": 60}.items():
        monkeypatch.setattr(acceptor, name, value)
    (server, client), port, loop = contexts(), free_port(), asyncio.get_running_loop()
    accepting, wait = Acceptor(Greeter, tls=lambda _: server), acceptor._Turns.wait

    async def wait_long(turns, accepted):
        await asyncio.sleep(0.2)
        return await wait(turns, accepted)

    monkeypatch.setattr(acceptor._Turns, "wait", wait_long)
    await accepting.listen(HOST, port)
    with ExitStack() as stack:
        clients = [stack.enter_context(socket.create_connection((HOST, port))) for _ in range(12)]
        for each in clients:
            each.sendall(first_message(client))
            each.setblocking(False)
        assert await loop.sock_recv(clients[0], 1)
        await accepting.close()


async def test_it_listens_at_exactly_the_given_addresses() -> None:
    accepting, port = Acceptor(asyncio.Protocol), free_port()

    def is_open(host: str) -> bool:
        with socket.socket() as client:
            return client.connect_ex((host, port)) == 0

    assert list(accepting.listen_at([HOST, "127.0.0.2", "192.0.2.77"], port)) == ["192.0.2.77"]
    assert is_open(HOST)
    assert accepting.listen_at(["127.0.0.2"], port) == {}
    await until(lambda: not is_open(HOST))
    assert is_open("127.0.0.2")
    await accepting.close()


async def test_a_name_needs_only_one_address_of_this_host(monkeypatch: pytest.MonkeyPatch) -> None:
    async def look_up(_: str) -> list[str]:
        return ["192.0.2.77", HOST]

    monkeypatch.setattr("peercron.system.net.acceptor.look_up", look_up)
    accepting = Acceptor(asyncio.Protocol)
    await accepting.listen("both", free_port())
    assert accepting.hosts() == [HOST]
    await accepting.close()
