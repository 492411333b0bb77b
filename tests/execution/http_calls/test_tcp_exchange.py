"""TCP exchanges, most of them with real servers on loopback."""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

from peercron.clock import SystemClock
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import TcpTask
from peercron.execution.constants import TCP_ANSWER_BYTES_MAX
from peercron.execution.http_calls import tcp_exchange
from peercron.execution.http_calls.http_and_tcp_attempts import HttpAttempts
from peercron.execution.http_calls.tcp_exchange import exchange
from peercron.execution.interfaces import AttemptResult, AttemptSpec
from tests.manual_time_loop import run_in_manual_time

pytestmark = pytest.mark.usefixtures("idle_time")

Serve = Callable[[Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]], Awaitable[int]]


@pytest.fixture
async def serve() -> AsyncIterator[Serve]:
    servers = []

    async def start(handle: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]) -> int:
        async def closing(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            try:
                await handle(reader, writer)
            finally:
                writer.close()

        server = await asyncio.start_server(closing, "127.0.0.1", 0)
        servers.append(server)
        port: int = server.sockets[0].getsockname()[1]
        return port

    yield start
    for server in servers:
        server.close()


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Answer in two parts, so that the expected text is split between them."""
    said = await reader.readexactly(4)
    writer.write(b"you said " + said[:2])
    await writer.drain()
    writer.write(said[2:])
    await writer.drain()
    await reader.read()


async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write(b"220 ready\n")
    await writer.drain()


async def test_an_exchange_succeeds_when_the_expected_text_arrives(serve: Serve) -> None:
    port = await serve(echo)
    received = bytearray()
    assert await exchange(TcpTask("127.0.0.1", port, b"PING", b"PING"), received) == (True, "")
    assert received == b"you said PING"


async def test_an_open_port_is_enough_if_nothing_is_expected(serve: Serve) -> None:
    port = await serve(greet)
    assert (await exchange(TcpTask("127.0.0.1", port), bytearray())).ok


@pytest.fixture
def small_buffers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give connections a small send buffer, so that the kernel cannot take all data at once."""

    async def connect(host: str, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        sock = socket.socket()
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1)
        sock.setblocking(False)
        await asyncio.get_running_loop().sock_connect(sock, (host, port))
        return await open_connection(sock=sock)

    open_connection = asyncio.open_connection
    monkeypatch.setattr(asyncio, "open_connection", connect)


@pytest.mark.usefixtures("small_buffers")
async def test_all_data_is_sent_even_if_nothing_is_expected(serve: Serve) -> None:
    got: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    async def count(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        got.set_result(len(await reader.read(-1)))

    port = await serve(count)
    assert (await exchange(TcpTask("127.0.0.1", port, b"x" * 60_000), bytearray())).ok
    assert await asyncio.wait_for(got, 10) == 60_000


@pytest.mark.usefixtures("small_buffers")
async def test_data_that_cannot_be_sent_fails_after_a_while(serve: Serve, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tcp_exchange, "TCP_ANSWER_S_MAX", 0.05)
    listener = socket.create_server(("127.0.0.1", 0))
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
    with listener:  # never accepts the connection
        task = TcpTask("127.0.0.1", listener.getsockname()[1], b"x" * 60_000)
        assert await exchange(task, bytearray()) == (False, "the data could not be sent within 0.05 s")


async def test_an_unexpected_answer_fails(serve: Serve) -> None:
    port = await serve(greet)
    received = bytearray()
    found = await exchange(TcpTask("127.0.0.1", port, expect=b"250 "), received)
    assert found == (False, "the answer (10 bytes) does not contain the expected text")
    assert received == b"220 ready\n"


async def test_an_endless_answer_is_cut_off(serve: Serve) -> None:
    async def flood(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while not writer.is_closing():
            writer.write(b"x" * 10_000)
            await writer.drain()

    port = await serve(flood)
    received = bytearray()
    found = await exchange(TcpTask("127.0.0.1", port, expect=b"y"), received)
    assert not found.ok
    assert found.reason.endswith("a TCP job reads no more than that")
    assert TCP_ANSWER_BYTES_MAX <= len(received) < 2 * TCP_ANSWER_BYTES_MAX


async def test_an_answer_that_does_not_arrive_fails_after_a_while(
    serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tcp_exchange, "TCP_ANSWER_S_MAX", 0.05)
    silent = asyncio.Event()

    async def wait(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await silent.wait()

    port = await serve(wait)
    found = await exchange(TcpTask("127.0.0.1", port, expect=b"y"), bytearray())
    silent.set()
    assert found == (False, "the expected answer did not arrive within 0.05 s")


class FakeConnection:
    """Takes the place of a writer, and records what is done with the connection."""

    def __init__(self) -> None:
        self.log: list[object] = []
        self.transport = self

    def get_extra_info(self, name: str) -> str:
        return name

    def write(self, data: bytes) -> None:
        self.log.append(data)

    async def drain(self) -> None:
        pass

    def set_write_buffer_limits(self, high: int) -> None:
        self.log.append(high)

    def abort(self) -> None:
        self.log.append("abort")


async def test_a_connection_that_the_kernel_gives_up_is_an_error_and_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    reader, connection = asyncio.StreamReader(), FakeConnection()
    reader.set_exception(TimeoutError(errno.ETIMEDOUT, "Connection timed out"))

    async def connect(*_: object) -> tuple[asyncio.StreamReader, FakeConnection]:
        return reader, connection

    monkeypatch.setattr(asyncio, "open_connection", connect)
    monkeypatch.setattr(tcp_exchange, "keep_alive", connection.log.append)
    with pytest.raises(TimeoutError, match="Connection timed out"):
        await exchange(TcpTask("127.0.0.1", 9, b"PING", b"PONG"), bytearray())
    assert connection.log == ["socket", 0, b"PING", "abort"]


def test_a_peer_that_takes_no_connection_fails_the_exchange_after_a_while(monkeypatch: pytest.MonkeyPatch) -> None:
    async def connect(*_: object) -> None:
        await asyncio.sleep(3_600)

    monkeypatch.setattr(asyncio, "open_connection", connect)
    found = run_in_manual_time(exchange(TcpTask("127.0.0.1", 9), bytearray(), has_timeout=True))
    assert found == (False, "no connection within 30 s")


async def attempt(task: TcpTask, timeout_ms: int = 0) -> AttemptResult:
    """Run the exchange as an attempt under a lease."""
    ended: asyncio.Future[AttemptResult] = asyncio.get_running_loop().create_future()
    calls = HttpAttempts(SystemClock(), lambda *_: None, ended.set_result)
    calls.set_lease(float("inf"))
    spec: dict[str, Any] = {"run_id": "1/1", "token": 1, "attempt": 1, "job_key": "default/x", "slot_ms": 1}
    calls.launch(AttemptSpec(**spec, task=task, timeout_ms=timeout_ms, kill_grace_ms=0, env={}), task)
    result = await asyncio.wait_for(ended, 10)
    await calls.close()
    return result


async def test_the_answer_is_the_output_of_the_attempt(serve: Serve) -> None:
    result = await attempt(TcpTask("127.0.0.1", await serve(echo), b"PING", b"PING"))
    assert (result.outcome, result.output_tail) == (AttemptState.SUCCEEDED, "you said PING")


async def test_an_attempt_fails_if_the_port_is_closed() -> None:
    server = await asyncio.start_server(greet, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    server.close()
    await server.wait_closed()
    result = await attempt(TcpTask("127.0.0.1", port))
    assert result.outcome is AttemptState.FAILED
    assert result.reason.startswith("the call failed: ")


async def test_the_timeout_of_the_job_applies(serve: Serve) -> None:
    async def wait(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()

    result = await attempt(TcpTask("127.0.0.1", await serve(wait), expect=b"x"), timeout_ms=50)
    assert (result.outcome, result.reason) == (AttemptState.TIMED_OUT, "timed out after 0.05 s")


async def test_all_data_arrives_although_a_greeting_was_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """If a connection is closed with unread data, the kernel resets the connection, and drops all data not sent yet."""
    listener = socket.create_server(("127.0.0.1", 0))
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
    open_connection, loop = asyncio.open_connection, asyncio.get_running_loop()
    accepted: asyncio.Future[socket.socket] = loop.create_future()

    async def connect(host: str, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        connection = await open_connection(host, port)
        peer = listener.accept()[0]
        peer.sendall(b"220 ready")
        peer.setblocking(False)
        accepted.set_result(peer)
        return connection

    monkeypatch.setattr(asyncio, "open_connection", connect)
    task = TcpTask("127.0.0.1", listener.getsockname()[1], b"x" * 60_000)
    with listener:
        sending = asyncio.create_task(exchange(task, bytearray()))
        with await accepted as peer:
            count = 0
            while data := await asyncio.wait_for(loop.sock_recv(peer, 100_000), 10):
                count += len(data)
        assert (count, await sending) == (60_000, (True, ""))
