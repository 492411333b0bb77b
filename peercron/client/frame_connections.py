"""Frame connections: the writes of a client share one WebSocket, and the node can commit many of them together."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count
from typing import Final

import aiohttp
import msgspec
from yarl import URL

from peercron.client.errors import TIMED_OUT, no_response_error, reason_of
from peercron.client.request_encoding import Request, encode_body
from peercron.errors import PeercronError, Unreachable
from peercron.formats.api import routes
from peercron.formats.api.frames import (
    ACCEPTED,
    MESSAGE_BYTES_MAX,
    PENDING_MAX,
    PREFER_ACCEPTED,
    RequestFrame,
    Requests,
    ResponseFrame,
    Responses,
)
from peercron.system.redaction.credentials import shown_address

#: Path of the shared state.
_KEYS: Final = routes.PUT_KEY.prefix
#: Paths whose writes can use a frame connection.
_PATHS: Final = (_KEYS, routes.GET_LOCK.prefix, routes.PUT_ITEM.prefix, routes.OPEN_CLIENT.path)
#: Requests with larger bodies are sent as separate HTTP requests, so that they do not delay others.
BODY_BYTES_MAX: Final = 64 * 1024
#: Maximum number of requests in one message.
REQUESTS_MAX: Final = 512
#: Maximum total size of the request bodies in one message. It leaves room in the message for paths and headers.
MESSAGE_BODIES_MAX: Final = MESSAGE_BYTES_MAX // 4
#: Maximum number of unanswered requests on one connection. It is only half of the node's limit, PENDING_MAX, because
#: the node also counts requests that the client has abandoned. If the connection is full, the client sends separate
#: HTTP requests. So the release of a lock never queues behind requests that wait for the same lock.
WAITING_MAX: Final = PENDING_MAX // 2
#: How long opening a connection may take.
OPEN_S: Final = 2.0
#: If a WebSocket cannot be opened, the client sends separate HTTP requests for this long, and then tries again. A
#: proxy in front of the node may not support WebSockets.
REFUSED_S: Final = 30.0

_responses = msgspec.msgpack.Decoder(Responses)
_encode = msgspec.msgpack.Encoder().encode

#: Opens a WebSocket to the node at an address.
OpenSocket = Callable[[str], Awaitable[aiohttp.ClientWebSocketResponse]]
#: Called with the state index and the feature level that a node reports.
OnProgress = Callable[[int, int], None]


class FrameConnection:
    """One open connection to a node. Requests that are made in the same turn of the event loop share a message."""

    def __init__(self, address: str, socket: aiohttp.ClientWebSocketResponse, on_progress: OnProgress) -> None:
        self._address, self._socket, self._on_progress = shown_address(address), socket, on_progress
        self._ids = count(1)
        self._waiting: dict[int, asyncio.Future[ResponseFrame]] = {}
        #: Id of a waiting request -> its deadline, in seconds of the event loop. One timer serves all of them.
        self._deadlines_s: dict[int, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        #: Id of a request -> its callback `on_accepted`.
        self._on_accepted: dict[int, Callable[[], object]] = {}
        #: Id -> request that has not been sent yet.
        self._unsent: dict[int, RequestFrame] = {}
        #: Ids of sent requests whose caller no longer waits. The next message reports them to the node.
        self._abandoned: list[int] = []
        self._has_work = asyncio.Event()
        #: The waiting calls of `wait_for_room`, oldest first.
        self._queue: deque[asyncio.Future[None]] = deque()
        #: Why the connection ended, or "" while it is open.
        self.ended: str = ""
        self._loop = asyncio.get_running_loop()
        self._tasks = [self._loop.create_task(self._send_all()), self._loop.create_task(self._receive_all())]

    def takes(self, request: Request) -> bool:
        """Return whether the connection can send this request now."""
        is_small = not isinstance(request.body, bytes) or len(request.body) <= BODY_BYTES_MAX
        return not self.ended and is_small and len(self._waiting) < WAITING_MAX

    async def wait_for_room(self, timeout_s: float) -> None:
        """Wait until the connection may take another request, or until the time is up."""
        if not self.ended and len(self._waiting) >= WAITING_MAX:
            turn: asyncio.Future[None] = self._loop.create_future()
            self._queue.append(turn)
            try:
                await asyncio.wait([turn], timeout=timeout_s)
            finally:
                turn.cancel()

    def _call_next(self) -> None:
        while self._queue:
            turn = self._queue.popleft()
            if not turn.done():
                turn.set_result(None)
                return

    async def request(self, request: Request, timeout_s: float) -> ResponseFrame:
        """Send a request and return its response, whatever its status is.

        Raises:
            Unreachable: the request was not sent.
            OutcomeUnknown: the request was sent, but no response arrived.
        """
        id_ = next(self._ids)
        frame = _frame_of(id_, request)  # comes first, because it raises an error if the body cannot be encoded
        response: asyncio.Future[ResponseFrame] = self._loop.create_future()
        self._waiting[id_] = response
        self._expire_by(id_, self._loop.time() + timeout_s)
        self._unsent[id_] = frame
        if request.on_accepted is not None:
            self._on_accepted[id_] = request.on_accepted
        self._has_work.set()
        try:
            return await response
        except (TimeoutError, ConnectionError) as error:
            reason = self.ended if isinstance(error, ConnectionError) else TIMED_OUT
            if id_ in self._unsent:
                raise Unreachable(f"cannot reach {self._address}: {reason}") from None
            raise no_response_error(self._address, request.method, reason) from None
        finally:
            del self._waiting[id_], self._deadlines_s[id_]
            if request.on_accepted is not None:
                self._on_accepted.pop(id_, None)
            was_sent = self._unsent.pop(id_, None) is None
            if was_sent and _was_given_up(response):
                self._abandoned.append(id_)
                self._has_work.set()
            if self._queue:
                self._call_next()

    def _expire_by(self, id_: int, deadline_s: float) -> None:
        """End the request with TimeoutError if it has no response by the deadline."""
        self._deadlines_s[id_] = deadline_s
        if self._timer is None or deadline_s < self._timer.when():
            self._stop_timer()
            self._timer = self._loop.call_at(deadline_s, self._expire)

    def _expire(self) -> None:
        assert self._timer is not None
        now_s, self._timer = max(self._loop.time(), self._timer.when()), None
        for id_, deadline_s in self._deadlines_s.items():
            if deadline_s <= now_s and not self._waiting[id_].done():
                self._waiting[id_].set_exception(TimeoutError())
        next_s = min((deadline_s for deadline_s in self._deadlines_s.values() if deadline_s > now_s), default=None)
        if next_s is not None:
            self._timer = self._loop.call_at(next_s, self._expire)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    async def close(self) -> None:
        """Disconnect. Pending requests end without a response."""
        self._end("the client was closed")
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        with suppress(aiohttp.ClientError, OSError):
            await self._socket.close()

    async def _send_all(self) -> None:
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            while self._unsent or self._abandoned:
                message = Requests(self._take_unsent(), self._abandoned)
                self._abandoned = []
                try:
                    await self._socket.send_bytes(_encode(message))
                except (aiohttp.ClientError, OSError) as error:
                    self._end(reason_of(error))
                    return

    def _take_unsent(self) -> list[RequestFrame]:
        """Remove and return the requests for the next message, oldest first."""
        taken: list[RequestFrame] = []
        size = 0
        for id_ in tuple(self._unsent)[:REQUESTS_MAX]:
            size += len(self._unsent[id_].body)
            if taken and size > MESSAGE_BODIES_MAX:
                break
            taken.append(self._unsent.pop(id_))
        return taken

    async def _receive_all(self) -> None:
        try:
            async for message in self._socket:
                answer = _responses.decode(message.data)
                self._on_progress(answer.index, answer.level)
                for frame in answer.responses:
                    self._receive(frame)
        except (msgspec.MsgspecError, TypeError, aiohttp.ClientError, OSError) as error:
            self._end(reason_of(error))
        finally:
            self._end("the node closed the connection")

    def _receive(self, frame: ResponseFrame) -> None:
        if frame.status == ACCEPTED:
            if (on_accepted := self._on_accepted.pop(frame.id, None)) is not None:
                on_accepted()
            return
        response = self._waiting.get(frame.id)
        if response is not None and not response.done():
            response.set_result(frame)

    def _end(self, reason: str) -> None:
        if not self.ended:
            self.ended = reason
            self._stop_timer()
            for response in self._waiting.values():
                if not response.done():
                    response.set_exception(ConnectionError(reason))
            for turn in self._queue:
                turn.cancel()


class FrameConnections:
    """The frame connections of a client, at most one to each node.

    Args:
        open_socket: opens a WebSocket, or raises an error of aiohttp.
        on_progress: called for every message of a node.
    """

    def __init__(self, open_socket: OpenSocket, on_progress: OnProgress) -> None:
        self._open_socket, self._on_progress = open_socket, on_progress
        self._open: dict[str, FrameConnection] = {}
        self._opening: dict[str, asyncio.Task[None]] = {}
        #: Address -> when the client may try to connect again, in seconds of the event loop.
        self._next_try_s: dict[str, float] = {}

    def find(self, address: str, request: Request) -> FrameConnection | None:
        """Return an open connection that has room for this request, or None if it must be sent as an HTTP request.

        The connection is opened in the background at the second write to a node. So a program that writes only once
        avoids the cost of opening it.
        """
        if not _can_be_framed(request):
            return None
        connection = self._open.get(address)
        if connection is not None and not connection.ended:
            return connection if connection.takes(request) else None
        loop = asyncio.get_running_loop()
        if address not in self._next_try_s:
            self._next_try_s[address] = loop.time()
        elif address not in self._opening and loop.time() >= self._next_try_s[address]:
            self._opening[address] = loop.create_task(self._connect(address))
        return None

    async def find_opened(self, address: str, request: Request, timeout_s: float) -> FrameConnection | None:
        """Like `find`, but if the connection is still being opened, wait for it, at most `timeout_s`.

        For a write to the shared state, also wait until the connection has room for another request.
        """
        began_s = asyncio.get_running_loop().time()
        opening = self._opening.get(address)
        if opening is not None and _can_be_framed(request):
            await asyncio.wait([opening], timeout=timeout_s)
        connection = self._open.get(address)
        if connection is not None and request.method != "GET" and request.path.startswith(_KEYS):
            await connection.wait_for_room(began_s + timeout_s - asyncio.get_running_loop().time())
        return self.find(address, request)

    async def close(self) -> None:
        for task in self._opening.values():
            task.cancel()
        await asyncio.gather(*self._opening.values(), return_exceptions=True)
        await asyncio.gather(*[connection.close() for connection in self._open.values()])

    async def _connect(self, address: str) -> None:
        loop = asyncio.get_running_loop()
        self._next_try_s[address] = loop.time() + REFUSED_S
        try:
            if (ended := self._open.pop(address, None)) is not None:
                await ended.close()
            async with asyncio.timeout(OPEN_S):
                socket = await self._open_socket(address)
            self._open[address] = FrameConnection(address, socket, self._on_progress)
            self._next_try_s[address] = loop.time()  # a connection that breaks is opened again without a pause
        except (aiohttp.ClientError, OSError, TimeoutError, PeercronError):
            pass  # requests to this node are then sent as separate HTTP requests, which fail too if the node is down
        finally:
            del self._opening[address]


def _was_given_up(response: asyncio.Future[ResponseFrame]) -> bool:
    """Return True if the wait for this response was cancelled or timed out."""
    return response.cancelled() or (response.done() and isinstance(response.exception(), TimeoutError))


def _can_be_framed(request: Request) -> bool:
    return request.method != "GET" and request.path.startswith(_PATHS)


def _frame_of(id_: int, request: Request) -> RequestFrame:
    content, headers = encode_body(request.body)
    headers.update(request.headers)
    headers.pop("Authorization", None)  # the request that opened the connection had it
    if request.on_accepted is not None:
        headers.update(PREFER_ACCEPTED)
    return RequestFrame(id_, request.method, _target(request), headers, content or b"")


def _target(request: Request) -> str:
    """Return path and query exactly as aiohttp sends them.

    If the frame connection breaks, the client repeats a write as an HTTP request. The node recognizes the repetition
    only if path and query have not changed.
    """
    url = URL(request.path, encoded=True)
    return (url.extend_query(dict(request.params)) if request.params else url).raw_path_qs  # type: ignore[arg-type]
