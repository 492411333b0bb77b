"""AsyncConnection: how it divides a timeout among the nodes, and how it handles cancellations and faulty responses."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import aiohttp
import pytest

from peercron.client.blocking_connection import Answer
from peercron.client.connection import CONNECT_S, SEPARATE_REQUESTS_MAX, AsyncConnection
from peercron.client.request_encoding import Request
from peercron.errors import ConfigError, OutcomeUnknown, PeercronError, Unreachable
from peercron.formats.api.frames import ResponseFrame
from tests.local_server import serving
from tests.manual_time_loop import run_in_manual_time

pytestmark = pytest.mark.usefixtures("idle_time")


@pytest.mark.parametrize(
    ("level", "method", "parts"),
    [
        (0, "GET", 3),
        (2, "GET", 3),
        (0, "PUT", 1),  # 0: no node has reported a level yet
        (2, "PUT", 2),
    ],
)
async def test_the_first_node_leaves_time_for_those_that_may_be_asked_after_it(
    monkeypatch: pytest.MonkeyPatch, level: int, method: str, parts: int
) -> None:
    timeouts_s: list[float] = []

    async def send(_: AsyncConnection, address: str, request: Request, timeout_s: float) -> Answer:
        timeouts_s.append(timeout_s)
        return Answer(200, {}, b"")

    monkeypatch.setattr(AsyncConnection, "_send", send)
    connection = AsyncConnection(["http://a:1", "http://b:1", "http://c:1"], timeout_s=600)
    connection._record_progress(1, level)
    await connection.request(method, "/v1/x")
    assert timeouts_s[-1] == pytest.approx(600 / parts, abs=5)


async def test_a_cancellation_at_the_moment_of_a_timeout_is_not_lost(idle_time) -> None:
    """If a program cancels a request just as the request times out, the program must not wait for ever."""
    with socket.create_server(("127.0.0.1", 0)) as silent:  # accepts connections, and never answers
        connection = AsyncConnection([f"http://127.0.0.1:{silent.getsockname()[1]}"], timeout_s=0.2)
        asking, loop = asyncio.create_task(connection.request("GET", "/v1/status")), asyncio.get_running_loop()
        # The event loop is busy when the timeout and the cancellation are due, so it handles both together.
        loop.call_later(0.1, idle_time.advance, 0.2)
        loop.call_later(0.25, asking.cancel)
        await asyncio.wait([asking])
        assert asking.cancelled()
        await connection.close()


class Frames:
    """Takes the place of `FrameConnections`. A connection opens after `opens_s` seconds, or never if that is None."""

    def __init__(self, opens_s: float | None, headers: dict[str, str] | None = None, status: int = 200) -> None:
        self.opens_s, self.headers, self.status = opens_s, headers or {}, status
        self.timeouts_s: list[float] = []

    def find(self, address: str, request: Request) -> Frames | None:
        return self if self.opens_s == 0 else None

    async def find_opened(self, address: str, request: Request, timeout_s: float) -> Frames | None:
        self.timeouts_s.append(timeout_s)
        await asyncio.sleep(timeout_s if self.opens_s is None else self.opens_s)
        return None if self.opens_s is None else self

    async def request(self, request: Request, timeout_s: float) -> ResponseFrame:
        self.timeouts_s.append(timeout_s)
        return ResponseFrame(1, self.status, self.headers, b"{}")


@pytest.mark.parametrize(
    ("under_way", "opens_s", "timeouts_s"),
    [
        (SEPARATE_REQUESTS_MAX - 1, None, [6.0]),
        (SEPARATE_REQUESTS_MAX, None, [3.0, 3.0]),
        (SEPARATE_REQUESTS_MAX, 1.0, [3.0, 5.0]),
        (SEPARATE_REQUESTS_MAX, 0.0, [6.0]),
    ],
)
def test_a_write_waits_for_the_frame_connection_only_if_many_separate_requests_are_under_way(
    monkeypatch: pytest.MonkeyPatch, under_way: int, opens_s: float | None, timeouts_s: list[float]
) -> None:
    connection = AsyncConnection(["http://a:1"])
    frames: Any = Frames(opens_s)
    connection._frames, connection._separate_count = frames, under_way

    async def send(address: str, request: Request, timeout_s: float) -> Answer:
        assert connection._separate_count == under_way + 1
        frames.timeouts_s.append(timeout_s)
        return Answer(200, {}, b"{}")

    monkeypatch.setattr(connection, "_send_separately", send)
    run_in_manual_time(connection._send("http://a:1", Request("PUT", "/v1/x"), 6.0))
    assert (frames.timeouts_s, connection._separate_count) == (timeouts_s, under_way)


@pytest.mark.parametrize(("headers", "index"), [({}, "9"), ({"Peercron-Index": "5"}, "5")])
def test_a_framed_answer_has_the_index_of_its_response_or_the_last_known_one(
    headers: dict[str, str], index: str
) -> None:
    """The client knows index 9. If a node that is behind answers with index 5, the answer must have index 5."""
    connection = AsyncConnection(["http://a:1"])
    frames: Any = Frames(0.0, headers)
    connection._frames = frames
    connection._record_progress(9, 2)
    answer = run_in_manual_time(connection.request("PUT", "/v1/x"))
    assert answer == Answer(200, {"peercron-index": index}, b"{}")


@pytest.mark.parametrize(("status", "next_node"), [(399, 1), (400, 0)])
def test_the_node_that_has_carried_out_a_request_is_asked_next(status: int, next_node: int) -> None:
    connection = AsyncConnection(["http://a:1", "http://b:1"])
    frames: Any = Frames(0.0, status=status)
    connection._frames = frames
    with nullcontext() if status < 400 else pytest.raises(PeercronError):
        run_in_manual_time(connection._send("http://b:1", Request("PUT", "/v1/x"), 6.0))
    assert connection._first == next_node


async def test_a_redirect_is_not_followed() -> None:
    """A redirected write could be repeated as a GET."""
    requests: list[bytes] = []

    async def redirect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append((await reader.readuntil(b"\r\n\r\n")).splitlines()[0])
        writer.write(b"HTTP/1.1 302 Found\r\nLocation: /elsewhere\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(redirect, "127.0.0.1", 0) as server:
        address = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        connection = AsyncConnection([address])
        with pytest.raises(Unreachable, match="unexpected HTTP 302 response"):
            await connection._send(address, Request("POST", "/v1/x"), 20.0)
        await connection.close()
    assert requests == [b"POST /v1/x HTTP/1.1"]


class SilentStream:
    """A node whose stream falls silent after its first line, for longer than the client allows."""

    status, headers = 200, {"Peercron-Index": "7"}

    def __init__(self) -> None:
        #: How long the client allows the stream to be silent, in seconds.
        self.silence_s: float | None = None
        self.hung_up = False

    async def get(self, *_: object, timeout: aiohttp.ClientTimeout, **__: object) -> SilentStream:
        self.silence_s = timeout.sock_read
        return self

    async def __aenter__(self) -> None: ...

    async def __aexit__(self, *_: object) -> None:
        self.hung_up = True

    @property
    async def content(self) -> AsyncIterator[bytes]:
        yield b"one\n"
        raise aiohttp.SocketTimeoutError


async def test_a_stream_that_falls_silent_breaks_off(monkeypatch: pytest.MonkeyPatch) -> None:
    connection, node = AsyncConnection(["http://a:1"]), SilentStream()
    monkeypatch.setattr(connection, "_http_session", lambda: node)
    lines = connection.stream_lines("/v1/events", {})
    assert (await anext(lines), node.hung_up) == (b"one\n", False)
    with pytest.raises(Unreachable, match=r"^the stream of http://a:1 broke off: timed out$"):
        await anext(lines)
    assert (node.silence_s, node.hung_up) == (15.0, True)


async def test_bytes_of_a_server_that_does_not_speak_http_are_not_shown() -> None:
    async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"PCRN\x00\x1b[2J\r\n\r\n")

    async with serving(greet) as server:
        address = f"http://{server}"
        connection = AsyncConnection([address])
        with pytest.raises(Unreachable, match=r"it is not an HTTP server; .* \+ 1000$"):
            await connection._send(address, Request("GET", "/v1/status"), 20.0)
        await connection.close()


async def test_a_write_whose_response_is_cut_off_has_an_unknown_outcome() -> None:
    async def begin(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nPeercron-Index: 7\r\nContent-Length: 99\r\n\r\n{")

    async with serving(begin) as server:
        connection = AsyncConnection([f"http://{server}"])
        with pytest.raises(OutcomeUnknown, match="the response was cut off; the request may have been carried out"):
            await connection._send(f"http://{server}", Request("POST", "/v1/x"), 20.0)
        await connection.close()


@pytest.mark.parametrize(("timeout_s", "connect_s"), [(60.0, CONNECT_S), (0.5, 0.5)])
async def test_connecting_may_take_only_a_part_of_a_long_timeout(
    monkeypatch: pytest.MonkeyPatch, timeout_s: float, connect_s: float
) -> None:
    """A host that is gone does not refuse connections. So the client must give up early and ask another node."""
    limits_s: list[float | None] = []

    def refuse(*_: object, timeout: aiohttp.ClientTimeout, **__: object) -> None:
        limits_s.append(timeout.sock_connect)
        raise OSError(111, "refused")

    connection = AsyncConnection(["http://a:1"])
    monkeypatch.setattr(connection, "_http_session", lambda: SimpleNamespace(request=refuse))
    with pytest.raises(Unreachable, match="refused"):
        await connection._send("http://a:1", Request("GET", "/v1/x"), timeout_s)
    assert limits_s == [connect_s]


async def test_a_closed_connection_sends_nothing() -> None:
    connection = AsyncConnection(["http://a:1"])
    await connection.close()
    with pytest.raises(PeercronError, match="this client is closed"):
        await connection.request("GET", "/v1/status")


def test_addresses_may_lack_their_scheme_and_must_have_a_valid_host() -> None:
    assert AsyncConnection([" a:8400/", "https://b/x/"]).addresses == ("http://a:8400", "https://b/x")
    with pytest.raises(ConfigError, match=r"^addresses: must be URLs like http://host:8400, got 'ftp://a'$"):
        AsyncConnection(["http://a:8400", "ftp://a"])


def test_the_certificates_of_nodes_are_checked() -> None:
    context = AsyncConnection(["https://a:1"])._tls()
    assert (context.verify_mode, context.check_hostname) == (ssl.CERT_REQUIRED, True)
