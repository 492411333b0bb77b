"""Serves an `Endpoint`: converts the request to its type, calls the handler, and encodes the result."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import field
from functools import wraps
from typing import Any, Generic, TypeVar

from aiohttp import web

from peercron.errors import PeercronError, Refused
from peercron.first_use import dataclass
from peercron.formats.api.endpoint import Endpoint, In, Out, Reads
from peercron.http_api.parsing.json_bodies import optional_json_body
from peercron.http_api.parsing.preconditions import refuse_revision
from peercron.http_api.parsing.request_parameters import Route
from peercron.http_api.requests.parser import RequestParser
from peercron.http_api.responses.response import blocking_response, json_response
from peercron.http_api.writes.commit import was_carried_out

Body_co = TypeVar("Body_co", covariant=True)
_OF_CHANGED_OBJECT = ("not_found", "invalid")


@dataclass(frozen=True, slots=True)
class Reply(Generic[Body_co]):
    """A response with headers, or with another status than that of its endpoint."""

    body: Body_co
    status: int | None = None
    headers: Mapping[str, str] = field(default_factory=dict)


def serves(endpoint: Endpoint[In, Out]) -> Callable[[Callable[[web.Request, In], Awaitable[Out | Reply[Out]]]], Route]:
    """Return a decorator that makes a route of a handler. mypy checks the handler against the endpoint.

    With `Reads.BLOCKING`, the state is already fresh when the handler is called, and the handler is called again after
    each change of the state while the request waits.
    """

    def decorate(handler: Callable[[web.Request, In], Awaitable[Out | Reply[Out]]]) -> Route:
        async def respond(request: web.Request, given: In) -> web.Response:
            result = await handler(request, given)
            if isinstance(result, Reply):
                return json_response(result.body, status=result.status or endpoint.status, headers={**result.headers})
            return json_response(result, status=endpoint.status)

        async def respond_after_change(request: web.Request, given: In) -> web.Response:
            headers: dict[str, str] = {}

            async def view() -> Any:
                result = await handler(request, given)
                if isinstance(result, Reply):
                    headers.update(result.headers)
                    return result.body
                return result

            return await blocking_response(request, view, headers=headers.copy)

        chosen = respond_after_change if endpoint.reads is Reads.BLOCKING else respond
        return serves_response(endpoint)(wraps(handler)(chosen))

    return decorate


def serves_response(
    endpoint: Endpoint[In, Any],
) -> Callable[[Callable[[web.Request, In], Awaitable[web.StreamResponse]]], Route]:
    """Like `serves`, for a handler that builds the response itself, such as a stream or a file."""
    parser = RequestParser(endpoint.takes)
    is_plain_deletion = endpoint.method == "DELETE" and "If-Match" not in endpoint.headers

    def decorate(handler: Callable[[web.Request, In], Awaitable[web.StreamResponse]]) -> Route:
        @wraps(handler)
        async def handle(request: web.Request) -> web.StreamResponse:
            if is_plain_deletion:
                refuse_revision(request)
            given = parser.parse(request.query, None if parser.is_query else await optional_json_body(request))
            try:
                return await handler(request, given)
            except PeercronError as error:
                # Another request may change or delete the object between the handler's command and its read of that
                # object. The client must then learn that its command was carried out.
                if endpoint.method != "GET" and error.code in _OF_CHANGED_OBJECT and await was_carried_out(request):
                    detail = f"the request was carried out, but the cluster has changed since: {error.message}"
                    raise Refused(error.code, detail) from error
                raise

        parameters = frozenset((*endpoint.reads.parameters, *parser.query_names))
        return Route(endpoint, handle, parameters)

    return decorate
