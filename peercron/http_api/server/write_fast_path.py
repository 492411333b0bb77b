"""A fast path for plain requests that write a key, or acquire or release a lock. It skips the routing and the
middlewares, which cost more than the write itself.

A plain request has no query and no unusual headers. Plain requests arrive on a WebSocket (see
`peercron/formats/api/frames.py`). They get the same responses as from the normal handlers in `routes`.
"""

from __future__ import annotations

from collections.abc import Callable
from http import HTTPStatus
from typing import Final
from urllib.parse import unquote

import msgspec
from aiohttp import web
from aiohttp.web_urldispatcher import UrlMappingMatchInfo

from peercron.core.command_result import Done
from peercron.core.commands.locks import ReleaseLock
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.idempotency import Once
from peercron.core.model.tokens import Scope
from peercron.errors import Refused
from peercron.first_use import lazy_pattern
from peercron.formats.api import locks, shared_state
from peercron.formats.api.caller_headers import IMPLIED_HEADER
from peercron.formats.api.credentials import parse_run_credential
from peercron.formats.api.endpoint import JSON
from peercron.formats.api.field_types import NAME
from peercron.formats.api.frames import PREFER_ACCEPTED, RequestFrame, ResponseFrame
from peercron.formats.json_encoding import encode_json
from peercron.http_api.auth.auth import TOKEN_SYNC, authorize_again, bearer_token, caller_of
from peercron.http_api.auth.rights import CALLER, REQUIRED_SCOPE, RIGHTS, rights_of
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.requests.idempotency import IDEMPOTENCY_KEY_MAX, digest_of_request
from peercron.http_api.responses.errors import handle_errors
from peercron.http_api.responses.response import revision_etag
from peercron.http_api.routes.coordination.locks import acquire, is_accepted
from peercron.http_api.server.subrequests import InnerRequest
from peercron.node.coordination.shared_state_feed import is_json
from peercron.node.port import NodePort
from peercron.node.replication.commit import propose, wait_applied

_PLAIN: Final = {"namespace": f"({NAME})", "name": f"({NAME})", "key": "((?:[A-Za-z0-9_.-]|%2F)+)"}
#: Patterns of paths without a query. If a path matches none of them, `routes` handles the request.
_KEY: Final = lazy_pattern(shared_state.PUT.template.format_map(_PLAIN))
_RELEASE: Final = lazy_pattern(locks.RELEASE.template.format_map(_PLAIN))
_ACQUIRE: Final = lazy_pattern(locks.ACQUIRE.template.format_map(_PLAIN))
_HEADERS: Final = frozenset({"Content-Type", "Idempotency-Key", IMPLIED_HEADER, *PREFER_ACCEPTED})
#: The HTTP method and the route under which the metrics count each type of command.
_ROUTES: Final = {
    PutKey: (shared_state.PUT.method, shared_state.PUT.template),
    ReleaseLock: (locks.RELEASE.method, locks.RELEASE.template),
}


_token = msgspec.json.Decoder(locks.TokenBody, strict=True)


def direct_write(frame: RequestFrame) -> PutKey | ReleaseLock | None:
    """Return the command for a request that writes a key or releases a lock.

    Returns None for any other request, and for one with a query or unusual headers.
    """
    key, is_json_body = frame.headers.get("Idempotency-Key"), frame.headers.get("Content-Type") == JSON
    if not _HEADERS.issuperset(frame.headers):
        return None
    if key is not None and not (0 < len(key) <= IDEMPOTENCY_KEY_MAX and key.isascii()):
        return None
    if frame.method == shared_state.PUT.method and (path := _KEY.fullmatch(frame.target)) is not None:
        if is_json_body and not is_json(frame.body):
            return None
        return PutKey(path[1], unquote(path[2]) if "%" in path[2] else path[2], frame.body)
    if frame.method == locks.RELEASE.method and is_json_body and (path := _RELEASE.fullmatch(frame.target)) is not None:
        try:
            return ReleaseLock(path[1], path[2], _token.decode(frame.body).token)
        except (msgspec.DecodeError, UnicodeDecodeError):
            return None
    return None


def lock_to_acquire(frame: RequestFrame) -> dict[str, str] | None:
    """Return the path parameters (namespace and name) of a request that acquires a lock.

    Returns None for any other request, and for one with a query or unusual headers.
    """
    key, path = frame.headers.get("Idempotency-Key", ""), _ACQUIRE.fullmatch(frame.target)
    is_plain = _HEADERS.issuperset(frame.headers) and 0 < len(key) <= IDEMPOTENCY_KEY_MAX and key.isascii()
    if frame.method != locks.ACQUIRE.method or path is None or not is_plain:
        return None
    return {"namespace": path[1], "name": path[2]}


async def acquire_directly(
    connection: web.Request, route: web.AbstractRoute, inner: InnerRequest, names: dict[str, str]
) -> web.Response:
    """Acquire a lock and return the response. Call this only if `may_write` has returned True.

    `names` comes from `lock_to_acquire`, and `route` comes from `acquire_route`.
    """
    inner[REQUIRED_SCOPE], inner[CALLER], inner[RIGHTS] = Scope.DATA, caller_of(connection), rights_of(connection)
    return await inner.respond_with(acquire.handler, UrlMappingMatchInfo(names, route))


def acquire_route(app: web.Application) -> web.AbstractRoute:
    """Return the route that acquires locks. The metrics count the requests of `acquire_directly` under this route."""
    path = locks.ACQUIRE.template
    return next(route for route in app.router.routes() if getattr(route.resource, "canonical", "") == path)


def may_write(connection: web.Request) -> bool:
    """Return whether this connection may write data.

    The answer is False as long as this node does not yet know whether the cluster has access tokens, or may not know
    the attempt that writes; see `auth.catch_up_for_attempt`. It is also False for a confined caller, whose
    requests are checked one by one.
    """
    if not connection.app[TOKEN_SYNC].caught_up and (
        not node_of(connection).access().required or parse_run_credential(bearer_token(connection))
    ):
        return False
    try:
        authorize_again(connection)
    except Refused:
        return False
    return rights_of(connection).has(Scope.DATA)


class DirectWrites:
    """Carries out the commands that `direct_write` returns for the requests of one connection."""

    def __init__(self, connection: web.Request) -> None:
        self._connection, self._node, self._clock = connection, node_of(connection), connection.app[CLOCK]

    async def write(
        self, frame: RequestFrame, command: PutKey | ReleaseLock, on_accepted: Callable[[], None]
    ) -> ResponseFrame:
        """Carry out the command, and return the response to the request."""
        node, clock = self._node, self._clock
        started_s = clock.monotonic()
        once = None
        if (key := frame.headers.get("Idempotency-Key")) is not None:
            once = Once(key, digest_of_request(frame.method, frame.target, frame.body), 0)
        try:
            if isinstance(command, ReleaseLock) and "Prefer" in frame.headers and is_accepted(node, command):
                on_accepted()
            done = await propose(node, command, once, caller_of(self._connection))
            response = await _response(node, frame, command, done)
        except Exception as error:  # noqa: BLE001 - every exception becomes a response
            response = await _error_response(self._connection, frame, error)
        node.counters.count_request(*_ROUTES[type(command)], response.status, clock.monotonic() - started_s)
        return response


async def _response(node: NodePort, frame: RequestFrame, command: PutKey | ReleaseLock, done: Done) -> ResponseFrame:
    body: shared_state.Written | locks.Released
    if isinstance(command, PutKey):
        await wait_applied(node, done)
        headers = revision_etag(done.index)
        body = shared_state.Written(namespace=command.namespace, key=command.key, revision=done.index)
    else:
        headers = {"Peercron-Index": str(done.index)}
        body = locks.Released(lock=f"{command.namespace}/{command.name}", released=command.token)
    return ResponseFrame(frame.id, HTTPStatus.OK, {**headers, "Content-Type": JSON}, encode_json(body))


async def _error_response(connection: web.Request, frame: RequestFrame, error: Exception) -> ResponseFrame:
    async def fail(_: web.Request) -> web.StreamResponse:
        raise error

    inner = InnerRequest(connection, method=frame.method, target=frame.target, headers=frame.headers, body=frame.body)
    inner[RIGHTS] = rights_of(connection)  # they decide the words of a refusal
    response = await handle_errors(inner, fail)
    assert isinstance(response, web.Response)
    return frame_of(frame.id, response)


def frame_of(id_: int, response: web.Response) -> ResponseFrame:
    """Convert a response to the frame that answers the request with this id."""
    assert isinstance(response.body, bytes)
    return ResponseFrame(id_, response.status, dict(response.headers), response.body)
