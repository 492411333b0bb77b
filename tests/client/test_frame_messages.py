"""Each request on a frame connection ends with an answer or an error. The tests have manual time and no node."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Coroutine
from types import SimpleNamespace
from typing import Any

import aiohttp
import msgspec
import pytest

from peercron.client import frame_connections
from peercron.client.connection import AsyncConnection
from peercron.client.frame_connections import (
    BODY_BYTES_MAX,
    MESSAGE_BODIES_MAX,
    OPEN_S,
    REFUSED_S,
    REQUESTS_MAX,
    FrameConnection,
    FrameConnections,
)
from peercron.client.request_encoding import Request
from peercron.errors import OutcomeUnknown, PeercronError, Unreachable
from peercron.formats.api.frames import ACCEPTED, RequestFrame, Requests, ResponseFrame, Responses
from tests.manual_time_loop import run_in_manual_time
from tests.polling import until_idle

NODE = "http://a:1"


class FakeSocket:
    """A WebSocket whose other end is the test."""

    def __init__(self) -> None:
        self.sent: list[Requests] = []
        self.received: asyncio.Queue[Any] = asyncio.Queue()
        self.error: OSError | None = None
        #: How long it takes to send a message, in seconds.
        self.delay_s = 0.0
        self.closed = False

    async def send_bytes(self, data: bytes) -> None:
        if self.error is not None:
            raise self.error
        self.sent.append(msgspec.msgpack.decode(data, type=Requests))
        if self.delay_s:
            await asyncio.sleep(self.delay_s)

    def __aiter__(self) -> AsyncIterator[Any]:
        return self

    async def __anext__(self) -> Any:
        message = await self.received.get()
        if message is None:
            raise StopAsyncIteration
        return SimpleNamespace(data=message)

    async def close(self) -> None:
        self.closed = True

    def answer(self, *frames: ResponseFrame) -> None:
        """Let the node answer, at log index 9 and feature level 2."""
        self.received.put_nowait(msgspec.msgpack.encode(Responses(9, 2, list(frames))))


class Client:
    """A frame connection. `progress` has the log index and the feature level of each received message."""

    def __init__(self) -> None:
        self.socket: Any = FakeSocket()
        self.progress: list[tuple[int, int]] = []
        self.connection = FrameConnection(NODE, self.socket, lambda *progress: self.progress.append(progress))

    def put(
        self, key: str = "k", body: Any = b"1", timeout_s: float = 5.0, **given: Any
    ) -> asyncio.Task[ResponseFrame]:
        request = Request("PUT", f"/v1/state/default/{key}", body, **given)
        return asyncio.ensure_future(self.connection.request(request, timeout_s))


def run(test: Coroutine[object, object, None]) -> None:
    run_in_manual_time(test)


async def turn() -> None:
    await until_idle()


def test_requests_of_one_turn_are_one_message_and_each_gets_its_answer() -> None:
    async def test() -> None:
        client = Client()
        accepted: list[str] = []
        first = client.put(params={"ttl": "1s"}, headers={"Authorization": "Bearer x", "Idempotency-Key": "i"})
        second = client.put("b", {"n": 1}, on_accepted=lambda: accepted.append("b"))
        third = client.put("a%2Fb%21", None)
        await turn()
        json = {"Content-Type": "application/json", "Prefer": "respond-async"}
        frames = [
            RequestFrame(1, "PUT", "/v1/state/default/k?ttl=1s",
                         {"Content-Type": "application/octet-stream", "Idempotency-Key": "i"}, b"1"),
            RequestFrame(2, "PUT", "/v1/state/default/b", json, b'{"n": 1}'),
            RequestFrame(3, "PUT", "/v1/state/default/a%2Fb%21", {}, b""),
        ]  # fmt: skip
        assert client.socket.sent == [Requests(frames, [])]
        end = ResponseFrame(2, 200, {}, b"end")
        client.socket.answer(ResponseFrame(1, ACCEPTED, {}, b""), ResponseFrame(2, ACCEPTED, {}, b""))
        client.socket.answer(ResponseFrame(2, ACCEPTED, {}, b""), end, end, ResponseFrame(99, 200, {}, b""))
        assert await second == end
        assert (accepted, client.progress, first.done()) == (["b"], [(9, 2), (9, 2)], False)
        client.socket.answer(ResponseFrame(1, 409, {}, b"no"))
        assert (await first).status == 409
        third.cancel()
        await turn()
        assert client.connection._waiting == {}
        await client.connection.close()

    run(test())


def test_each_request_has_its_own_timeout() -> None:
    async def test() -> None:
        client, ends_s = Client(), {}

        async def wait(timeout_s: float) -> None:
            with pytest.raises(OutcomeUnknown, match="timed out"):
                await client.put(timeout_s=timeout_s)
            ends_s[timeout_s] = asyncio.get_running_loop().time()

        await asyncio.gather(*map(wait, (5.0, 3.0, 4.0, 3.0, 9.0)))
        assert ends_s == pytest.approx({timeout_s: timeout_s for timeout_s in (3.0, 4.0, 5.0, 9.0)})
        await turn()
        assert [message.abandoned for message in client.socket.sent] == [[], [2, 4], [3], [1], [5]]
        await client.connection.close()

    run(test())


def test_a_request_that_was_not_sent_had_no_effect() -> None:
    async def test() -> None:
        client = Client()
        client.socket.delay_s = 9.0  # the node does not read
        first = client.put(timeout_s=60.0)
        await turn()
        late, cancelled = client.put(timeout_s=2.0, on_accepted=bool), client.put()
        await turn()
        cancelled.cancel()
        with pytest.raises(Unreachable, match=f"cannot reach {NODE}: timed out"):
            await late
        client.socket.answer(ResponseFrame(1, 200, {}, b""))
        await first
        await asyncio.sleep(30.0)
        assert [(len(message.requests), message.abandoned) for message in client.socket.sent] == [(1, [])]
        assert client.connection._on_accepted == {}
        await client.connection.close()

    run(test())


def test_a_cancelled_request_is_abandoned_and_an_answered_one_is_not() -> None:
    async def test() -> None:
        client = Client()
        cancelled, answered = client.put(), client.put()
        await turn()
        cancelled.cancel()
        client.socket.answer(ResponseFrame(2, 200, {}, b""))
        await answered
        await turn()
        assert [message.abandoned for message in client.socket.sent[1:]] == [[1]]
        await client.connection.close()

    run(test())


def test_the_size_of_a_message_is_limited() -> None:
    async def test() -> None:
        client = Client()
        half = b"x" * (MESSAGE_BODIES_MAX // 2)
        writes = [client.put(body=half) for _ in range(3)]
        writes += [client.put(body=b"x" * (MESSAGE_BODIES_MAX + 1))]
        writes += [client.put(body=b"") for _ in range(REQUESTS_MAX + 1)]
        await turn()
        assert [len(message.requests) for message in client.socket.sent] == [2, 1, 1, REQUESTS_MAX, 1]
        await client.connection.close()
        await asyncio.gather(*writes, return_exceptions=True)

    run(test())


def test_the_end_of_a_connection_says_whether_a_request_was_sent() -> None:
    async def test() -> None:
        client = Client()
        sent = client.put()
        await turn()
        client.socket.error = BrokenPipeError(32, "Broken pipe")
        unsent = client.put(timeout_s=60)
        with pytest.raises(OutcomeUnknown, match=f"no response from {NODE}: Broken pipe"):
            await sent
        await turn()
        assert client.connection.ended == "Broken pipe"
        assert not client.connection.takes(Request("PUT", "/v1/state/default/k"))
        assert isinstance(unsent.exception(), PeercronError)
        await client.connection.close()
        assert (client.connection.ended, client.socket.closed) == ("Broken pipe", True)
        assert asyncio.get_running_loop().time() == 0.0

    run(test())


@pytest.mark.parametrize(("message", "reason"), [(None, "the node closed the connection"), (b"\xc1", "MessagePack")])
def test_a_node_can_end_the_connection(message: bytes | None, reason: str) -> None:
    async def test() -> None:
        client = Client()
        sent = client.put()
        await turn()
        client.socket.received.put_nowait(message)
        with pytest.raises(OutcomeUnknown, match=reason):
            await sent
        await client.connection.close()

    run(test())


def test_a_connection_takes_small_requests_while_it_has_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(frame_connections, "WAITING_MAX", 2)

    async def test() -> None:
        client = Client()
        small, large = (Request("PUT", "/v1/state/a/k", b"x" * size) for size in (BODY_BYTES_MAX, BODY_BYTES_MAX + 1))
        assert [client.connection.takes(each) for each in (small, large)] == [True, False]
        writes = [client.put(), client.put()]
        await client.connection.wait_for_room(1.0)
        await turn()
        assert not client.connection.takes(small)
        loop, order = asyncio.get_running_loop(), []

        async def wait(name: str, timeout_s: float) -> None:
            await client.connection.wait_for_room(timeout_s)
            order.append((name, loop.time()))

        waits = [asyncio.ensure_future(wait(*each)) for each in (("impatient", 1.0), ("first", 9.0), ("second", 9.0))]
        await asyncio.sleep(2.0)
        client.socket.answer(ResponseFrame(1, 200, {}, b""))
        await asyncio.sleep(1.0)
        client.socket.answer(ResponseFrame(2, 200, {}, b""))
        await asyncio.gather(*waits, *writes)
        assert order == [("impatient", 1.0), ("first", 2.0), ("second", 3.0)]
        await client.connection.close()

    run(test())


def test_those_that_wait_for_room_go_on_when_the_connection_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(frame_connections, "WAITING_MAX", 1)

    async def test() -> None:
        client = Client()
        write = client.put()
        await turn()
        waiting = [asyncio.ensure_future(client.connection.wait_for_room(60.0)) for _ in range(3)]
        await turn()
        await client.connection.close()
        await asyncio.gather(*waiting)
        with pytest.raises(OutcomeUnknown, match="the client was closed"):
            await write
        await client.connection.wait_for_room(60.0)
        assert asyncio.get_running_loop().time() == 0.0

    run(test())


PUT = Request("PUT", "/v1/state/default/k", b"1")


class Connections:
    """The frame connections of a client. `outcome` is what opening a socket returns or raises, after `delay_s`."""

    def __init__(self) -> None:
        self.opened_s: list[float] = []
        self.outcome: Any = None
        self.delay_s = 0.0
        self.all = FrameConnections(self._open, lambda *_: None)

    async def _open(self, address: str) -> Any:
        assert address == NODE
        self.opened_s.append(asyncio.get_running_loop().time())
        await asyncio.sleep(self.delay_s)
        if isinstance(self.outcome, Exception):
            raise self.outcome
        return self.outcome or FakeSocket()


def test_the_second_write_opens_a_connection_for_later_ones() -> None:
    async def test() -> None:
        client = Connections()
        for request in (Request("GET", "/v1/state/default/k"), Request("PUT", "/v1/jobs/j")) * 2:
            assert client.all.find(NODE, request) is None
        found = []
        for _ in range(3):
            found.append(client.all.find(NODE, PUT))
            await turn()
        assert found[:2] == [None, None]
        assert isinstance(found[2], FrameConnection)
        assert client.all.find(NODE, PUT) is found[2]
        assert client.all.find(NODE, Request("PUT", PUT.path, b"x" * (BODY_BYTES_MAX + 1))) is None
        assert client.opened_s == [0.0]
        found[2]._end("broken")
        for _ in range(2):
            found.append(client.all.find(NODE, PUT))
            await turn()
        assert found[3] is None
        assert isinstance(found[4], FrameConnection)
        assert found[2]._socket.closed
        await client.all.close()
        assert found[4].ended

    run(test())


@pytest.mark.parametrize("outcome", [aiohttp.ClientError(), OSError(), TimeoutError(), Unreachable(), "silence"])
def test_a_node_that_refuses_connections_is_left_alone_for_a_while(outcome: object) -> None:
    async def test() -> None:
        client = Connections()
        client.outcome, client.delay_s = outcome, 999.0 if outcome == "silence" else 0.0
        while asyncio.get_running_loop().time() < 1.5 * REFUSED_S:
            assert client.all.find(NODE, PUT) is None
            await asyncio.sleep(0.5)
        assert client.opened_s == [0.5, 0.5 + REFUSED_S]
        assert OPEN_S < REFUSED_S
        await client.all.close()

    run(test())


def test_a_burst_waits_for_the_connection_that_is_being_opened() -> None:
    async def test() -> None:
        client = Connections()
        client.delay_s = 1.0
        assert await client.all.find_opened(NODE, PUT, 9.0) is None
        assert await client.all.find_opened(NODE, PUT, 9.0) is None
        await turn()
        assert await client.all.find_opened(NODE, PUT, 0.25) is None
        assert await client.all.find_opened(NODE, Request("PUT", "/v1/jobs/j"), 9.0) is None
        assert asyncio.get_running_loop().time() == 0.25
        assert await client.all.find_opened(NODE, PUT, 9.0) is not None
        assert asyncio.get_running_loop().time() == 1.0
        await client.all.close()

    run(test())


def test_only_writes_of_keys_wait_for_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(frame_connections, "WAITING_MAX", 1)

    async def test() -> None:
        client = Connections()
        for _ in range(2):
            client.all.find(NODE, PUT)
            await turn()
        connection = client.all.find(NODE, PUT)
        assert connection is not None
        write = asyncio.ensure_future(connection.request(PUT, 60.0))
        await turn()
        for other in (Request("POST", "/v1/locks/a/b:release"), Request("GET", PUT.path)):
            assert await client.all.find_opened(NODE, other, 5.0) is None
        assert asyncio.get_running_loop().time() == 0.0
        assert await client.all.find_opened(NODE, PUT, 5.0) is None
        assert asyncio.get_running_loop().time() == 5.0
        await client.all.close()
        with pytest.raises(OutcomeUnknown):
            await write

    run(test())


def test_close_ends_a_connection_that_is_being_opened() -> None:
    async def test() -> None:
        client = Connections()
        client.delay_s = 1.0
        for _ in range(2):
            client.all.find(NODE, PUT)
        await turn()
        await client.all.close()
        assert asyncio.get_running_loop().time() == 0.0

    run(test())


def test_a_write_that_waits_for_its_response_ends_when_the_client_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def open_socket(_: AsyncConnection, address: str) -> FakeSocket:
        assert address == NODE
        return FakeSocket()

    async def test() -> None:
        connection = AsyncConnection([NODE])
        for _ in range(2):
            connection._frames.find(NODE, PUT)
        await turn()
        connection._record_progress(1, 2)
        write = asyncio.ensure_future(connection.request("PUT", PUT.path))
        await turn()
        await connection.close()
        with pytest.raises(PeercronError, match="the client was closed"):
            await write

    monkeypatch.setattr(AsyncConnection, "_open_socket", open_socket)
    run(test())
