"""Answers the requests that an application's own user sends over the socket of the host's node.

That user has all rights, as over HTTP: it can read the secret that signs root credentials.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qsl, unquote

from peercron.access.rights import ALL_RIGHTS
from peercron.clock import Clock
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.model.idempotency import Once
from peercron.core.names import DEFAULT_NAMESPACE, is_valid_name
from peercron.errors import PeercronError, Refused
from peercron.first_use import lazy_pattern
from peercron.formats.api.caller_headers import MINIMAL
from peercron.formats.api.endpoint import PATH_PARAMETER, Endpoint
from peercron.formats.json_encoding import encode_json
from peercron.http_api.requests import calls, schedulers, summaries
from peercron.http_api.requests.body_fields import parse_json
from peercron.http_api.requests.errors import problem_of, status_of, unexpected
from peercron.http_api.requests.idempotency import digest_of_request, idempotency_key, idempotency_since
from peercron.http_api.requests.interfaces import Request, Routes
from peercron.http_api.requests.parser import RequestParser
from peercron.http_api.requests.shared_limits import Usages, refusal_in_words
from peercron.http_api.requests.token_sync import TokenSync
from peercron.node.port import NodePort
from peercron.node.replication.commit import TIMEOUT_S, propose, wait_applied


class Sent(NamedTuple):
    """A request as its client would send it over HTTP, so that both have the same digest."""

    method: str
    #: The path with its query.
    target: str
    headers: Mapping[str, str]
    body: bytes


class _Route(NamedTuple):
    endpoint: Endpoint[Any, Any]
    beginning: str
    path: re.Pattern[str]
    parser: RequestParser[Any]
    handler: Callable[[Request, Any], Awaitable[object]]


class LocalRequests:
    def __init__(self, node: NodePort, clock: Clock) -> None:
        self.node, self.clock = node, clock
        self._tokens = TokenSync()
        self._usages: Usages = {}

    async def answer(self, sent: Sent, is_connected: Callable[[], bool]) -> tuple[int, bytes] | None:
        """Return the status and the body of the response. None: only the HTTP server can answer this request."""
        path, _, text = sent.target.partition("?")
        query = dict(parse_qsl(text, keep_blank_values=True)) if text else {}
        if (found := _find_route(sent, path, query)) is None:
            return None
        (route, names), started_s = found, self.clock.monotonic()
        try:
            if sent.method != "GET" and not self._tokens.caught_up and not self.node.access().required:
                await self._tokens.catch_up(self.node)  # the tokens decide whether the audit log names the sender
            given = route.parser.parse(query, parse_json(sent.body) if sent.body else {})
            result = await route.handler(_LocalRequest(self, sent, names, is_connected), given)
            status: int
            status, body = (result, b"") if isinstance(result, HTTPStatus) else (HTTPStatus.OK, encode_json(result))
        except Exception as error:  # noqa: BLE001 - every exception becomes a response
            known = error if isinstance(error, PeercronError) else unexpected(self.node, error, sent.method, path)
            status, body = self._problem(known, path)
        seconds = self.clock.monotonic() - started_s
        self.node.counters.count_request(sent.method, route.endpoint.template, status, seconds)
        return status, body

    def _problem(self, error: PeercronError, path: str) -> tuple[int, bytes]:
        status, detail = status_of(error), error.message
        if isinstance(error, Refused):
            detail = refusal_in_words(error, self.node, ALL_RIGHTS, self.clock, self._usages)
        return status, encode_json(problem_of(error, status, detail, path))


class _LocalRequest:
    """Implements `interfaces.Request`, for a handler that commits at most one command."""

    is_of_team = False

    def __init__(
        self, server: LocalRequests, sent: Sent, names: Mapping[str, str], is_connected: Callable[[], bool]
    ) -> None:
        self.node, self.clock, self.headers, self.names = server.node, server.clock, sent.headers, names
        self.namespace, self._sent, self._is_connected = DEFAULT_NAMESPACE, sent, is_connected

    async def commit(self, command: Command) -> Done:
        (method, target, headers, body), once = self._sent, None
        if (key := idempotency_key(headers)) is not None:
            once = Once(key, digest_of_request(method, target, body), idempotency_since(headers))
        done = await propose(self.node, command, once, "root" if self.node.access().required else "")
        await wait_applied(self.node, done)
        return done

    async def fresh_state(self) -> ClusterState:
        await self.node.read_barrier(TIMEOUT_S)
        return self.node.state

    def visible_state(self) -> ClusterState:
        return self.node.state

    def still_waits(self) -> bool:
        return self._is_connected()


def _find_route(sent: Sent, path: str, query: Mapping[str, str]) -> tuple[_Route, dict[str, str]] | None:
    """Return the route and the parameters of the path. The HTTP server explains a wrong name or parameter."""
    for route in _WITH_SUMMARIES if MINIMAL.items() <= sent.headers.items() else _ROUTES:
        may_match = route.endpoint.method == sent.method and path.startswith(route.beginning)
        if may_match and (match := route.path.fullmatch(path)):
            names = {name: unquote(text) for name, text in match.groupdict().items()}
            if "namespace" in names and not (is_valid_name(names["namespace"]) and is_valid_name(names["name"])):
                return None
            return (route, names) if all(name in route.parser.query_names for name in query) else None
    return None


def _rows(routes: Routes) -> list[_Route]:
    def pattern(path: str) -> re.Pattern[str]:
        return lazy_pattern(PATH_PARAMETER.sub(lambda found: f"(?P<{found[1]}>{found[2] or '[^/]+'})", path))

    return [
        _Route(each, each.path.partition("{")[0], pattern(each.path), RequestParser(each.takes), handler)
        for each, handler in routes.items()
    ]


#: A node imports all handlers at its start, because a deployment may later replace their files.
_ROUTES: Final = _rows({**calls.ROUTES, **schedulers.ROUTES, **summaries.CHECKS})
_WITH_SUMMARIES: Final = _ROUTES + _rows(summaries.ROUTES)
