"""Builds responses: JSON, the headers of every response, ETags, and blocking reads that wait for a change."""

from __future__ import annotations

import asyncio
import hashlib
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterable
from inspect import isawaitable
from typing import Any, TypeVar, cast

import msgspec
from aiohttp import web

from peercron.core.names import DEFAULT_NAMESPACE
from peercron.formats.api.caller_headers import EXPIRES_HEADER, OWN_HEADER
from peercron.formats.json_encoding import encode_json
from peercron.http_api.auth.auth import TOKEN_EXPIRES_MS, authorize_again
from peercron.http_api.auth.disconnects import is_disconnected
from peercron.http_api.auth.rights import own_namespace, visible_namespaces
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.requests.parameters import WAIT_MS_MAX, query_duration_ms, query_integer
from peercron.node.port import NodePort
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.units import format_instant

Row = TypeVar("Row")

WAIT_MS = 30_000
#: After a change, a blocking read waits this long before it builds its response again. This saves CPU time.
COALESCE_S = 0.05
#: How many resources `LastChanges` remembers.
RESOURCES_MAX = 4_096
#: A longer body is compressed in a thread. zlib releases the GIL, so the event loop can go on.
THREAD_BYTES = 64 * 1024

#: Builds the JSON of a response from the current state. May be a coroutine function, for responses that take long to
#: build.
View = Callable[[], Any]


class LastChanges:
    """Remembers, for each resource that was read here, at which index its content last changed.

    At its first read, a resource counts as having just changed. A blocking read may therefore return too early, but
    never too late.
    """

    def __init__(self) -> None:
        #: Resource -> (fingerprint of its content, index at which this content was first seen).
        self._seen: OrderedDict[Hashable, tuple[bytes, int]] = OrderedDict()

    def changed_at(self, resource: Hashable, body: bytes, index: int) -> int:
        """Remember `body` as the content of the resource, and return the index at which this content was first seen.

        `index`: index of the state from which `body` was made.
        """
        fingerprint = hashlib.blake2b(body, digest_size=16).digest()
        known, since = self._seen.get(resource, (b"", 0))
        if known != fingerprint:
            since = index
        self._seen[resource] = (fingerprint, since)
        self._seen.move_to_end(resource)
        if len(self._seen) > RESOURCES_MAX:
            self._seen.popitem(last=False)
        return since


LAST_CHANGES: web.AppKey[LastChanges] = web.AppKey("last_changes", LastChanges)


def json_response(body: Any, *, status: int = 200, headers: dict[str, str] | None = None) -> web.Response:
    return encoded_response(encode_json(body), status=status, headers=headers)


def encoded_response(
    body: bytes | bytearray, *, status: int = 200, headers: dict[str, str] | None = None
) -> web.Response:
    return web.Response(
        body=body, status=status, content_type="application/json", headers=headers, zlib_executor_size=THREAD_BYTES
    )


def revision_etag(revision: int) -> dict[str, str]:
    """Return the ETag header of a row with this revision.

    >>> revision_etag(42)
    {'ETag': '"42"'}
    """
    return {"ETag": f'"{revision}"'}


def content_etag(body: bytes) -> str:
    """Return an ETag that is a hash of the content."""
    return f'"{hashlib.blake2b(body, digest_size=16).hexdigest()}"'


def cacheable_response(request: web.Request, body: bytes, etag: str, content_type: str) -> web.Response:
    """Return `body` with its ETag, or status 304 if the client has this content already.

    Use this for content that changes only with the node's version, such as the files of the dashboard.
    """
    headers = {"ETag": etag, "Cache-Control": "no-cache"}
    known = [tag.strip() for tag in request.headers.get("If-None-Match", "").split(",")]
    if etag in known or "*" in known:
        return web.Response(status=304, headers=headers)
    charset = "utf-8" if content_type.startswith("text/") else None
    return web.Response(body=body, content_type=content_type, charset=charset, headers=headers)


async def encoded_list(rows: Iterable[Row]) -> list[Row]:
    """Encode rows for a response, and let other tasks run in between. The result can only be put into a response."""
    return cast("list[Row]", msgspec.Raw(memoryview(await _with_array(bytearray(), rows))))


async def long_list_response(head: dict[str, Any], key: str, rows: Iterable[Any]) -> web.Response:
    """Return the JSON object `head` with the rows as its last field. Unlike `encoded_list`, this copies no row."""
    body = await _with_array(bytearray(encode_json(head | {key: []}).removesuffix(b"[]}")), rows)
    body += b"}"
    return encoded_response(body)


async def _with_array(text: bytearray, rows: Iterable[Any]) -> bytearray:
    """Append the rows to the text as a JSON array, and return the text."""
    text += b"["
    empty = len(text)
    async for row in iterate_cooperatively(rows):
        text += encode_json(row)
        text += b","
    text[max(empty, len(text) - 1) :] = b"]"  # replaces the last comma
    return text


async def blocking_response(
    request: web.Request, view: View, *, headers: Callable[[], dict[str, str]] = dict
) -> web.Response:
    """Return the view as JSON. With ?index=N, first wait until the view's content has changed after index N.

    N is the Peercron-Index of an earlier response. The query parameter `wait` limits the waiting time. Changes of other
    resources do not end the wait, because the content of the response is compared, not the index of the state.
    """
    node, clock, changes = node_of(request), request.app[CLOCK], request.app[LAST_CHANGES]
    await fresh_state(request)
    index = query_integer(request.query, "index", -1)
    wait_ms = query_duration_ms(request.query, "wait", WAIT_MS, max_ms=WAIT_MS_MAX)
    resource = f"{request.path}?" + "&".join(
        f"{key}={value}" for key, value in sorted(request.query.items()) if key not in ("index", "wait", "consistency")
    )
    # Read the index before building the view, so that the client's next request sees any change made in the meantime.
    seen, body = node.state.index, await _body(view)
    changed_at = changes.changed_at((resource, visible_namespaces(request)), body, seen)
    deadline = clock.monotonic() + wait_ms / 1_000
    while index >= changed_at and (left := deadline - clock.monotonic()) > 0 and not is_disconnected(request):
        await node.wait_changed(seen, left)
        if node.state.index == seen:
            break
        await asyncio.sleep(min(COALESCE_S, left))
        authorize_again(request)
        seen, body = node.state.index, await _body(view)
        changed_at = changes.changed_at((resource, visible_namespaces(request)), body, seen)
    return encoded_response(body, headers=headers() | {"Peercron-Index": str(seen)})


async def _body(view: View) -> bytes:
    content = view()
    return encode_json(await content if isawaitable(content) else content)


async def add_headers(request: web.Request, response: web.StreamResponse) -> None:
    """Add `common_headers` to each response, also to errors and streams."""
    own = {name for name in ("Peercron-Index", "Cache-Control") if name in response.headers}
    response.headers.update(
        (name, value) for name, value in common_headers(node_of(request)).items() if name not in own
    )
    if (namespace := own_namespace(request)) != DEFAULT_NAMESPACE:
        response.headers[OWN_HEADER] = namespace
    if TOKEN_EXPIRES_MS in request:
        response.headers[EXPIRES_HEADER] = format_instant(request[TOKEN_EXPIRES_MS] // 1_000 * 1_000)
    if not isinstance(response, web.Response):
        response.headers["X-Accel-Buffering"] = "no"  # otherwise nginx holds a stream back until its buffer is full


def common_headers(node: NodePort) -> dict[str, str]:
    """Return the headers that every response gets. A handler may override Peercron-Index and Cache-Control."""
    return {
        "Peercron-Index": str(node.state.index),
        "Peercron-Level": str(node.state.level),
        "Peercron-Term": str(node.term),
        "Peercron-Leader": node.leader() or "",
        "Server": "peercron",
        "X-Content-Type-Options": "nosniff",
        "Cache-Control": "no-store",
    }
