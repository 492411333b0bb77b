"""A shortcut for programs that write keys one after another on the same HTTP connection.

aiohttp and the routes answer the first write, and check its headers. A later write often differs only in its path,
body and Idempotency-Key, so its other headers need no second check. `write_fast_path` answers such a write, in less
than half of the processor time.
"""

from __future__ import annotations

import asyncio
import re
from dataclasses import dataclass
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import Final, Protocol

from aiohttp import web

from peercron.api.frames import RequestFrame, ResponseFrame
from peercron.core.commands import PutKey, ReleaseLock
from peercron.http.interfaces import CLOCK, node_of
from peercron.http.response import common_headers
from peercron.http.write_fast_path import DirectWrites, direct_write, may_write

#: Start of every request that can be answered without aiohttp.
_PUT: Final = b"PUT /v1/state/"
_REQUEST_LINE: Final = re.compile(rb"PUT (/v1/state/[!-~]+) HTTP/1\.1")
#: A request that is answered here may have only these headers. Any other header may change what the request means.
_HEADER: Final = re.compile(
    rb"content-length:[ ]*(?P<length>[0-9]{1,7})|"
    rb"idempotency-key:[ ]*(?P<key>[!-~]+)|"
    rb"(?P<other>(?:host|user-agent|accept|accept-encoding|accept-language|authorization|content-type):[ -~]*|"
    rb"connection:[ ]*keep-alive)",
    re.IGNORECASE,
)
#: A request has a body only if it has one of these headers.
_BODY: Final = re.compile(rb"\r\n(?:content-length|transfer-encoding):", re.IGNORECASE)
#: If aiohttp has answered no request for this long, it gets the next write. Otherwise the connection would look idle to
#: aiohttp, which closes idle connections after an hour.
RENEWED_S: Final = 600.0
#: Maximum body size of a write that is kept as the model for later writes (see `_Model`).
MODEL_BYTES_MAX: Final = 16 * 1024


class Connection(Protocol):
    """The parts of an HTTP connection that this module uses. `connection_limits.Connection` implements them."""

    request: web.BaseRequest | None
    served: int

    @property
    def transport(self) -> asyncio.Transport | None: ...

    def data_received(self, data: bytes) -> None: ...


@dataclass(frozen=True, slots=True)
class PlainWrite:
    """A complete request that writes a key of the shared state."""

    target: str
    #: Idempotency key. Empty: the request has none.
    key: str
    body: bytes
    #: The headers, except length and idempotency key.
    others: tuple[bytes, ...]


def plain_write(data: bytes) -> PlainWrite | None:
    """Parse `data` as exactly one request that writes a key.

    Returns None if `data` is anything else, or has a header that _HEADER does not match.
    """
    if not data.startswith(_PUT):
        return None
    head, _, body = data.partition(b"\r\n\r\n")
    first, *lines = head.split(b"\r\n")
    line = _REQUEST_LINE.fullmatch(first)
    found: dict[str, list[bytes]] = {"length": [], "key": [], "other": []}
    for each in lines:
        header = _HEADER.fullmatch(each)
        if header is None or header.lastgroup is None:
            return None
        found[header.lastgroup].append(header[header.lastgroup])
    lengths, keys = found["length"], found["key"]
    if line is None or len(lengths) != 1 or len(keys) > 1 or int(lengths[0]) != len(body):
        return None
    return PlainWrite(line[1].decode(), keys[0].decode() if keys else "", body, tuple(found["other"]))


@dataclass(frozen=True, slots=True)
class _Model:
    """A write that aiohttp has answered. Later writes with the same `others` can be answered without aiohttp."""

    request: web.Request
    #: The headers of the write, except length and idempotency key.
    others: tuple[bytes, ...]
    writes: DirectWrites
    answered_s: float


class SequentialWrites:
    """Answers writes of one connection without aiohttp, if they are like the last write that aiohttp has answered.

    Only the path, the body and the idempotency key may differ.

    The shortcut works only while each chunk of received data is one complete request: a write of a key, or a request
    without a body. The chunk must also arrive while aiohttp is idle. Once a chunk breaks these rules, only aiohttp
    knows where the next request begins, so aiohttp answers all later requests.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._is_usable = True
        #: Whether aiohttp is still answering a request.
        self._is_waiting = False
        #: The last request that aiohttp has received, or None if that request was not a plain write.
        self._last: PlainWrite | None = None
        #: The next write is answered here only if it is like this one. None: aiohttp must answer the next request.
        self._model: _Model | None = None
        #: The task that is answering a write without aiohttp, if any.
        self._task: asyncio.Task[None] | None = None
        #: Data that has arrived while `_task` is running.
        self._held: list[bytes] = []

    def take(self, data: bytes) -> bool:
        """Handle the data here if possible. Return False if the caller must pass it to aiohttp."""
        if not self._is_usable:
            return False
        if self._task is not None:
            self._hold(data)
            return True
        write = plain_write(data)
        if write is not None and self._model is not None and self._starts(write, self._model):
            return True
        self._is_usable = not self._is_waiting and (write is not None or _is_without_body(data))
        self._is_waiting, self._last, self._model = True, write, None
        return False

    def answered(self, request: web.BaseRequest, response: web.StreamResponse) -> None:
        """Record that aiohttp has answered a request. If that was a write, similar writes can now be answered here."""
        self._is_waiting, last = False, self._last
        is_model = isinstance(request, web.Request) and response.status == HTTPStatus.OK
        if self._is_usable and is_model and last is not None and len(last.body) <= MODEL_BYTES_MAX:
            assert isinstance(request, web.Request)
            self._model = _Model(request, last.others, DirectWrites(request), asyncio.get_running_loop().time())

    async def finish(self, timeout_s: float | None) -> None:
        """When the server stops, wait for the write that is being answered."""
        if self._task is not None:
            await asyncio.wait({self._task}, timeout=timeout_s)

    def _starts(self, write: PlainWrite, model: _Model) -> bool:
        """Start a task that answers the write. Return False instead if aiohttp must answer it.

        The write must have the same headers as `model`, an earlier write that aiohttp has answered.
        """
        loop, transport = asyncio.get_running_loop(), self._connection.transport
        if write.others != model.others or loop.time() > model.answered_s + RENEWED_S:
            return False
        # If the client is not reading its responses, leave the request to aiohttp, which applies backpressure.
        if transport is None or transport.get_write_buffer_size() or not may_write(model.request):
            return False
        headers = {"Content-Type": model.request.content_type} | ({"Idempotency-Key": write.key} if write.key else {})
        frame = RequestFrame(0, "PUT", write.target, headers, write.body)
        if (command := direct_write(frame)) is None:
            return False
        self._connection.request = model.request
        self._task = loop.create_task(self._answer(frame, command, model))
        return True

    async def _answer(self, frame: RequestFrame, command: PutKey | ReleaseLock, model: _Model) -> None:
        connection = self._connection
        try:
            response = await model.writes.write(frame, command, lambda: None)
            connection.served += response.status < HTTPStatus.BAD_REQUEST
            if connection.transport is not None:
                connection.transport.write(_encoded(response, model.request))
        finally:
            connection.request = self._task = None
            self._release()

    def _hold(self, data: bytes) -> None:
        self._held.append(data)
        if self._connection.transport is not None:
            self._connection.transport.pause_reading()

    def _release(self) -> None:
        """Process the data that arrived while the last write was being answered."""
        held, self._held = self._held, []
        if held and self._connection.transport is not None:
            self._connection.transport.resume_reading()
            for data in held:
                self._connection.data_received(data)


def _is_without_body(data: bytes) -> bool:
    """Return whether these bytes are exactly one complete request without a body."""
    return data.find(b"\r\n\r\n") == len(data) - 4 and _BODY.search(data) is None


def _encoded(response: ResponseFrame, request: web.Request) -> bytes:
    """Return the response as aiohttp would send it."""
    headers = common_headers(node_of(request)) | response.headers
    headers |= {"Content-Length": str(len(response.body)), "Date": _date(request.app[CLOCK].wall_ms() // 1_000)}
    lines = [f"HTTP/1.1 {response.status} {HTTPStatus(response.status).phrase}"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    return "\r\n".join([*lines, "", ""]).encode() + response.body


@lru_cache(1)
def _date(wall_s: int) -> str:
    return formatdate(wall_s, usegmt=True)
