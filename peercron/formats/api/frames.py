"""The messages of a frame connection, which is a WebSocket that carries many HTTP requests and their responses.

A client sends `Requests`, and the node answers with `Responses` in any order. Both are encoded with msgpack. The
allowed routes are the same as for the operations in `POST /v1/batch`.
"""

from __future__ import annotations

from typing import Final

import msgspec

PATH: Final = "/v1/frames"
#: With this header, a write request may get two responses: an early one with status ACCEPTED, and the final one. The
#: early response says that the write has a position in the log, ahead of the writes of all later requests. If the
#: leader fails before the write is replicated, the write loses this position.
PREFER_ACCEPTED: Final = {"Prefer": "respond-async"}
ACCEPTED: Final = 102
#: Maximum size of a message. Each request and each response must fit into one message.
MESSAGE_BYTES_MAX: Final = 4 * 1024 * 1024
#: Maximum number and total size of the unanswered requests of one connection. Further requests are refused as busy.
PENDING_MAX: Final = 4_096
PENDING_BYTES_MAX: Final = 16 * 1024 * 1024


class RequestFrame(msgspec.Struct, array_like=True):
    """One request. `id` is chosen by the client; `target` is the path with its query."""

    id: int
    method: str
    target: str
    headers: dict[str, str]
    body: bytes


class Requests(msgspec.Struct, array_like=True):
    """A message of the client. `abandoned` has the ids of requests for which the client no longer waits."""

    requests: list[RequestFrame]
    abandoned: list[int] = []


class ResponseFrame(msgspec.Struct, array_like=True):
    """The response to the request with this id."""

    id: int
    status: int
    headers: dict[str, str]
    body: bytes


class Responses(msgspec.Struct, array_like=True):
    """A message of the node. `index` and `level` mean the same as the headers Peercron-Index and Peercron-Level."""

    index: int
    level: int
    responses: list[ResponseFrame]
