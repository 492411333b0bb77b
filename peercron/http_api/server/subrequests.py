"""Requests inside a request: the operations of a batch, and the requests on a frame connection (one WebSocket).

The routes answer them like separate requests.

`InnerRequest` calls the constructor of `web.Request`, which aiohttp does not document. The documented way to make a
request is `clone`, but a clone keeps the body and the path parameters of the original.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from aiohttp import web
from aiohttp.http import HttpVersion11, RawRequestMessage
from aiohttp.typedefs import Handler
from aiohttp.web_urldispatcher import UrlMappingMatchInfo
from multidict import CIMultiDict, CIMultiDictProxy
from yarl import URL

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.model.tokens import Scope
from peercron.first_use import lazy_pattern
from peercron.formats.api import batches
from peercron.http_api.auth.auth import authorize_again
from peercron.http_api.auth.disconnects import is_disconnected
from peercron.http_api.auth.reverse_proxies import PROXY_USER
from peercron.http_api.auth.rights import own_namespace
from peercron.http_api.auth.route_access import is_of_team
from peercron.http_api.auth.visible_node import visible_node
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.request_parameters import Route, fresh_state
from peercron.http_api.responses.errors import BadRequest, handle_errors
from peercron.http_api.routes.monitoring.metrics import count_requests
from peercron.http_api.writes.commit import commit

#: Paths of the routes that take inner requests. An inner request cannot use these routes itself.
OUTER_PATHS: Final = frozenset({batches.RUN.path, batches.OPEN_FRAMES.path})
#: A path with or without a query, in the characters that HTTP allows.
_TARGET: Final = lazy_pattern(r"/[!-~]*")


class InnerRequest(web.Request):
    """A request that arrived inside another request.

    Args:
        outer: the enclosing request. The inner request inherits its access token or user, if any.
        method: HTTP method.
        target: path and query, exactly as the client wrote them. A retry with the same Idempotency-Key must have the
            same target.
        headers: headers of this request alone.
        body: body of this request.
    """

    # In asyncio's debug mode, aiohttp warns about attributes that it does not know, even about those of a subclass.
    __setattr__ = object.__setattr__  # type: ignore[assignment]

    def __init__(
        self, outer: web.Request, *, method: str, target: str, headers: Mapping[str, str], body: bytes
    ) -> None:
        path, _, query = target.partition("?")
        own = CIMultiDict(headers)
        if (authorization := outer.headers.get("Authorization")) is not None:
            own["Authorization"] = authorization
        url = URL.build(path=path, query_string=query, encoded=True)
        message = RawRequestMessage(
            method, target, HttpVersion11, CIMultiDictProxy(own), (), False, None, False, False, url
        )
        super().__init__(message, outer.content, outer.protocol, outer.writer, outer.task, outer.task.get_loop())
        if PROXY_USER in outer:
            self[PROXY_USER] = outer[PROXY_USER]
        self._inner_body, self._outer_app = body, outer.app
        self._inner_match: UrlMappingMatchInfo | None = None
        #: Whether the client has stopped waiting for the response. It may still be connected.
        self.is_abandoned = False
        #: Callback that sends the client an early message: the leader has accepted the change. The response follows
        #: later. None if the client has not asked for this message.
        self.on_accepted: Callable[[], None] | None = None

    @property
    def app(self) -> web.Application:
        return self._outer_app

    @property
    def match_info(self) -> UrlMappingMatchInfo:
        assert self._inner_match is not None, "only a request that was routed has path parameters"
        return self._inner_match

    @property
    def transport(self) -> asyncio.Transport | None:
        return None if self.is_abandoned else super().transport

    async def read(self) -> bytes:
        return self._inner_body

    async def respond(self) -> web.Response:
        """Return the response of the route. It has the status and the body that a separate request would get."""
        match = await self.app.router.resolve(self)
        match.add_app(self.app)
        match.freeze()
        return await self.respond_with(match.handler, match)

    async def respond_with(self, handler: Handler, match: UrlMappingMatchInfo) -> web.Response:
        """Return the response of this handler. `match` has the parameters of the path."""
        self._inner_match = match
        response = await count_requests(self, partial(handle_errors, handler=handler))
        assert isinstance(response, web.Response), "routes that send streams refuse inner requests"
        return response


def check_inner_request(request: web.Request, route: Route) -> None:
    """Raise BadRequest for an inner request that its route does not allow.

    Only routes with the scope `data` allow inner requests. Other routes may respond with a stream, which an inner
    request cannot return.
    """
    if not isinstance(request, InnerRequest):
        return
    if route.endpoint.scope is not Scope.DATA or route.endpoint.path in OUTER_PATHS:
        raise BadRequest("path", f"{request.method} {request.path:.200} must be sent as a separate request")
    if not _TARGET.fullmatch(request.path_qs):
        raise BadRequest("path", "must begin with a slash and be percent-encoded, without spaces")


# Gives an HTTP request to the handlers in `http_api.requests`.


class HttpRequest:
    """Implements `requests.interfaces.Request`."""

    def __init__(self, request: web.Request) -> None:
        self._request, self.node, self.clock = request, node_of(request), request.app[CLOCK]
        self.headers: Mapping[str, str] = request.headers
        self.names: Mapping[str, str] = request.match_info
        self.namespace = own_namespace(request)

    @property
    def is_of_team(self) -> bool:
        return is_of_team(self._request)

    async def commit(self, command: Command) -> Done:
        return await commit(self._request, command)

    async def fresh_state(self) -> ClusterState:
        return await fresh_state(self._request)

    def visible_state(self) -> ClusterState:
        return visible_node(self._request).state

    def still_waits(self) -> bool:
        if is_disconnected(self._request):
            return False
        authorize_again(self._request)
        return True
