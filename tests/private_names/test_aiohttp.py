"""The private and undocumented names of aiohttp that peercron uses, and the behaviour that it relies on."""

from __future__ import annotations

import asyncio
import inspect
import logging
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest
from aiohttp import ClientSession, web
from aiohttp.http import HttpProcessingError, HttpVersion11, RawRequestMessage
from aiohttp.typedefs import Handler
from aiohttp.web_urldispatcher import UrlMappingMatchInfo
from yarl import URL

from peercron.execution.http_calls.http_connections import OutsideConnector
from peercron.http_api.server.connection_limits import Connection, Connections
from peercron.http_api.server.subrequests import InnerRequest
from tests.execution.http_calls.test_http_connections import AFTER_204, answering
from tests.private_names.uses import guards, parameters

SUBREQUESTS, PROXIES, LIMITS = (
    "http_api/server/subrequests.py",
    "http_api/auth/reverse_proxies.py",
    "http_api/server/connection_limits.py",
)
REQUEST = b"POST /outer/a%2Fb?x=1 HTTP/1.1\r\nHost: node\r\nConnection: close\r\nContent-Length: 5\r\n\r\nouter"
LOG = logging.getLogger(__name__)


@asynccontextmanager
async def served(handler: Handler) -> AsyncIterator[web.Server]:
    app = web.Application()
    app.router.add_route("*", "/outer/{name}", handler)
    app.router.add_route("PUT", "/inner/{key}", handler)
    runner = web.AppRunner(app)
    await runner.setup()
    try:
        yield runner.server
    finally:
        await runner.cleanup()


async def exchange(protocol: Callable[[], asyncio.Protocol], request: bytes = REQUEST) -> bytes:
    """Send a request to a connection with this protocol, and return the response."""
    ours, theirs = socket.socketpair()
    await asyncio.get_running_loop().connect_accepted_socket(protocol, theirs)
    reader, writer = await asyncio.open_connection(sock=ours)
    try:
        writer.write(request)
        return await reader.read()
    finally:
        writer.close()
        await writer.wait_closed()


async def during_a_request(check: Callable[[web.Request], Any]) -> None:
    """Await `check` in a handler, and raise its error here."""
    ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def handle(request: web.Request) -> web.Response:
        try:
            ended.set_result(await check(request))
        except Exception as error:
            ended.set_exception(error)
        return web.Response()

    async with served(handle) as server:
        assert (await exchange(server)).startswith(b"HTTP/1.1 200")
    ended.result()


def inner_request(outer: web.Request) -> InnerRequest:
    return InnerRequest(outer, method="PUT", target="/inner/c%2Fd?y=2", headers={"X-A": "b"}, body=b'{"n": 1}')


@guards(SUBREQUESTS, "aiohttp.http.RawRequestMessage", "aiohttp.http.HttpVersion11")
def test_a_raw_message_has_its_fields_in_this_order() -> None:
    """aiohttp has this class twice: as an extension type, and as a named tuple for platforms without the extension."""
    fields = ["method", "path", "version", "headers", "raw_headers"]
    fields += ["should_close", "compression", "upgrade", "chunked", "url"]
    message = RawRequestMessage(*fields)
    assert [getattr(message, name) for name in fields] == fields
    assert HttpVersion11 == (1, 1)


@guards(SUBREQUESTS, "aiohttp.web.Request")
def test_the_constructor_of_a_request_needs_these_six_arguments() -> None:
    expected = ["message", "payload", "protocol", "payload_writer", "task", "loop"]
    assert parameters(web.Request) == expected
    inspect.signature(web.Request).bind(*expected)


@guards(SUBREQUESTS, "aiohttp.web.Request", "writer", "protocol", "task", "__setattr__")
async def test_a_constructed_request_has_its_own_message_and_the_connection_of_the_outer_one() -> None:
    async def check(outer: web.Request) -> None:
        inner = inner_request(outer)
        assert (inner.method, inner.path_qs, dict(inner.query)) == ("PUT", "/inner/c%2Fd?y=2", {"y": "2"})
        assert (dict(inner.headers), inner.version) == ({"X-A": "b"}, HttpVersion11)
        assert (inner.protocol, inner.writer, inner.task) == (outer.protocol, outer.writer, outer.task)
        assert inner.transport is outer.transport is not None
        assert (inner.remote, inner.secure) == (outer.remote, outer.secure)
        key = web.RequestKey("only_inner", int)
        inner[key] = 1
        assert key not in outer
        # `InnerRequest` overrides only `read`.
        assert (await inner.text(), await inner.json()) == ('{"n": 1}', {"n": 1})
        assert await outer.read() == b"outer"

    await during_a_request(check)


@guards(SUBREQUESTS, "aiohttp.web_urldispatcher.UrlMappingMatchInfo", "add_app", "freeze")
async def test_the_router_resolves_a_constructed_request() -> None:
    async def check(outer: web.Request) -> None:
        match = await outer.app.router.resolve(inner_request(outer))
        assert isinstance(match, UrlMappingMatchInfo)
        match.add_app(outer.app)
        match.freeze()
        assert (dict(match), match.handler, match.apps) == ({"key": "c/d"}, outer.match_info.handler, (outer.app,))
        unknown = InnerRequest(outer, method="GET", target="/nowhere", headers={}, body=b"")
        match = await outer.app.router.resolve(unknown)
        match.add_app(outer.app)
        match.freeze()
        with pytest.raises(web.HTTPNotFound):
            await match.handler(unknown)

    await during_a_request(check)


@guards("http_api/server/write_fast_path.py", "aiohttp.web_urldispatcher.UrlMappingMatchInfo")
async def test_a_match_is_made_of_the_path_parameters_and_the_route() -> None:
    async def check(request: web.Request) -> None:
        route = request.match_info.route
        match = UrlMappingMatchInfo({"name": "x"}, route)
        assert (dict(match), match.route, match.handler) == ({"name": "x"}, route, route.handler)

    assert parameters(UrlMappingMatchInfo) == ["match_dict", "route"]
    await during_a_request(check)


@guards(PROXIES, "aiohttp.http.RawRequestMessage", "request_factory", "_replace")
async def test_a_server_routes_the_message_that_its_request_factory_passes_on() -> None:
    async def handle(request: web.Request) -> web.Response:
        return web.Response(text=f"{request.match_info['name']} {request.raw_path}")

    async with served(handle) as server:
        make_request, seen = server.request_factory, []

        def with_other_path(message: RawRequestMessage, *rest: Any) -> web.BaseRequest:
            seen.append((message.url.raw_path, message.url.raw_query_string, message.headers["Host"]))
            return make_request(message._replace(path="/outer/c%2Fd", url=URL("/outer/c%2Fd", encoded=True)), *rest)

        server.request_factory = with_other_path
        assert (await exchange(server)).endswith(b"\r\n\r\nc/d /outer/c%2Fd")
    assert seen == [("/outer/a%2Fb", "x=1", "node")]


@guards(LIMITS, "aiohttp.web.RequestHandler")
def test_a_request_handler_takes_these_arguments() -> None:
    assert parameters(web.RequestHandler) == ["manager"]
    inspect.signature(web.RequestHandler).bind("server", loop=None, access_log=None, logger=LOG, max_line_size=1)
    for method in ("connection_made", "connection_lost", "data_received"):
        assert parameters(getattr(web.RequestHandler, method)) == parameters(getattr(Connection, method))


@guards(LIMITS, "aiohttp.web.RequestHandler", "protocol", "transport")
async def test_a_subclass_of_the_request_handler_serves_the_application() -> None:
    connections, seen = Connections(1, access_log=None), []

    async def handle(request: web.Request) -> web.Response:
        seen.append((request.protocol, request.protocol.transport is request.transport, list(connections.open)))
        return web.Response(body=await request.read())

    async with served(handle) as server:
        connection = Connection(connections, server, access_log=None)
        assert (await exchange(lambda: connection)).endswith(b"\r\n\r\nouter")
    assert seen == [(connection, True, [connection])]
    assert (connection.transport, connections.open) == (None, {})


async def test_the_names_that_the_subclasses_add_are_free() -> None:
    """If aiohttp takes one of these names, the subclass overwrites it by accident."""

    async def check(outer: web.Request) -> None:
        own = {*vars(InnerRequest), *(vars(inner_request(outer)).keys() - vars(outer).keys())}
        assert {name for name in own & set(dir(outer)) if name[:2] != "__"} - {"_abc_impl"} == {
            "app",
            "match_info",
            "transport",
            "read",
        }
        assert not {"is_abandoned", "on_accepted"} & set(dir(outer))
        own = {*vars(Connection), "request", "is_idle", "served", "heard_s", "head_since_s"}
        assert {name for name in own & set(dir(outer.protocol)) if name[:2] != "__"} == {
            "connection_made",
            "connection_lost",
            "data_received",
            "handle_error",
        }

    await during_a_request(check)


@guards("http_api/responses/errors.py", "aiohttp.http.HttpProcessingError")
@pytest.mark.parametrize(
    "request_bytes", [b"GET / HTTP/1.1\r\nno colon\r\n\r\n", b"GET /" + b"x" * 200 + b" HTTP/1.1\r\n"]
)
async def test_a_malformed_request_is_logged_with_a_processing_error(request_bytes: bytes, caplog) -> None:
    async def handle(_: web.Request) -> web.Response:
        return web.Response()

    async with served(handle) as server:
        loop = asyncio.get_running_loop()
        with caplog.at_level(logging.DEBUG, LOG.name):
            handler = web.RequestHandler(server, loop=loop, access_log=None, logger=LOG, max_line_size=100)
            assert b" 400 " in await exchange(lambda: handler, request_bytes)
    (error,) = [record.exc_info[1] for record in caplog.records if record.name == LOG.name and record.exc_info]
    assert isinstance(error, HttpProcessingError)
    assert error.code == 400


@guards(LIMITS, "aiohttp.http_exceptions.LineTooLong")
async def test_a_header_that_is_too_long_reaches_handle_error_as_this_exception() -> None:
    async def handle(_: web.Request) -> web.Response:
        return web.Response()

    connections = Connections(10, access_log=None, logger=LOG, max_field_size=100)
    async with served(handle) as server:
        answer = await exchange(lambda: connections.protocol(server), REQUEST.replace(b"node", b"x" * 200))
        connections.close()
    assert b"a header must have at most 100 bytes" in answer


@guards(
    "execution/http_calls/http_connections.py",
    *("_factory", "_loop", "aiohttp.TCPConnector", "aiohttp.client_proto.ResponseHandler"),
    *("aiohttp.hdrs.ACCEPT_ENCODING", "aiohttp.http.HttpProcessingError", "aiohttp.http.RawResponseMessage"),
)
async def test_a_connector_makes_its_protocols_with_its_factory() -> None:
    """`tests.execution.http_calls.test_http_connections` has the behaviour of that protocol."""
    session = ClientSession(connector=OutsideConnector())
    async with answering(AFTER_204) as address, session, session.get(f"http://{address}/") as response:
        assert response.status == 204
