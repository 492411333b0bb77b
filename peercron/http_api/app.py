"""The HTTP application: the routes, the middlewares around them, and the server."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator

from aiohttp import web

from peercron.background.tasks import BackgroundTasks
from peercron.clock import Clock, SystemClock
from peercron.errors import Refused
from peercron.http_api.auth.auth import GROUP_RIGHTS, TOKEN_SYNC, GroupRights, TokenSync, authorize
from peercron.http_api.auth.caller_limits import ENDPOINT
from peercron.http_api.auth.definition_access import without_foreign_jobs
from peercron.http_api.auth.origin_and_host_checks import reject_cross_origin
from peercron.http_api.auth.reverse_proxies import read_proxy_headers, restore_paths
from peercron.http_api.auth.route_access import authorize_id, needs_check_of_id
from peercron.http_api.interfaces import (
    BACKGROUND,
    CERTIFICATES,
    CLOCK,
    LOCK_WAITERS,
    NODE,
    OUTPUT_COPIES,
    PEERS,
    QUEUE_WAITERS,
    RECENT_OUTPUTS,
    STATE_FEED,
)
from peercron.http_api.parsing.request_parameters import Handler, Route, allows_stale, check_names, fresh_state
from peercron.http_api.responses.errors import SERVER_LOG, USAGES, BadRequest, handle_errors
from peercron.http_api.responses.polled_results import REUSED_RESULTS
from peercron.http_api.responses.response import LAST_CHANGES, LastChanges, add_headers
from peercron.http_api.route_table import ROUTES
from peercron.http_api.routes.administration.snapshots import IN_PROGRESS
from peercron.http_api.routes.coordination.websocket_requests import FRAME_CONNECTIONS, stop_frame_connections
from peercron.http_api.routes.dashboard import DASHBOARD_FILES, DashboardFiles
from peercron.http_api.routes.monitoring.cluster_overview import NEXT_SLOTS, NextSlots
from peercron.http_api.routes.monitoring.metrics import METRICS_REGISTRY, MetricsRegistry, count_requests
from peercron.http_api.routes.openapi import OPENAPI, OpenApiContent
from peercron.http_api.server.connection_limits import CONNECTIONS, Connections, connections_max, watch_connection
from peercron.http_api.server.port import HttpPort
from peercron.http_api.server.subrequests import InnerRequest, check_inner_request
from peercron.http_api.writes.commit import check_idempotency_headers
from peercron.node.coordination.lock_waiters import LockWaiters
from peercron.node.coordination.queue_waiters import WaitersByQueue
from peercron.node.coordination.shared_state_feed import StateFeed
from peercron.node.port import NodePort
from peercron.outputs.reading.recent import RecentOutputs
from peercron.overview.reused_results import ReusedResults
from peercron.system.config.fields import nearest
from peercron.system.net.tls.certificates import NodeCertificates

BODY_BYTES_MAX = 1024 * 1024
#: A JSON response to a GET request is compressed from this size on, if the client accepts compression.
COMPRESSED_BYTES_MIN = 4 * 1024
#: A response to a GET request is written to its connection in chunks from this size on.
CHUNKED_BYTES_MIN = 4 * 1024 * 1024
CHUNK_BYTES = 256 * 1024
#: Maximum length of a request line. It is generous, so that a URL with an overlong name (of a job, for example) usually
#: still reaches its handler, which can then give a precise error message.
LINE_BYTES_MAX = 32 * 1024
HEADER_BYTES_MAX = 8190
#: The limit for a header behind a proxy that signs people in. The proxy's cookie may have all groups of a user, twice
#: encoded in base64.
PROXY_HEADER_BYTES_MAX = 64 * 1024
#: How long open responses (followed logs, blocking reads) may continue when the server stops.
SHUTDOWN_S = 0.5


def make_app(
    node: NodePort,
    background: BackgroundTasks,
    clock: Clock | None = None,
    certificates: NodeCertificates | None = None,
) -> web.Application:
    """Return the application for a node. This starts no server."""
    app = web.Application(
        middlewares=[watch_connection, count_requests, handle_errors, read_proxy_headers, reject_cross_origin],
        client_max_size=BODY_BYTES_MAX,
    )
    app[NODE] = node
    app[CLOCK] = clock or SystemClock()
    app[CERTIFICATES] = certificates
    app[OUTPUT_COPIES] = background.output_copies
    app[PEERS] = background.session
    app[BACKGROUND] = background
    app[LOCK_WAITERS] = LockWaiters(node, app[CLOCK])
    app[QUEUE_WAITERS] = WaitersByQueue(node, app[CLOCK])
    app[RECENT_OUTPUTS] = RecentOutputs()
    app[LAST_CHANGES] = LastChanges()
    app[STATE_FEED] = StateFeed()
    app[METRICS_REGISTRY] = MetricsRegistry()
    app[NEXT_SLOTS] = NextSlots()
    app[REUSED_RESULTS] = ReusedResults(app[CLOCK])
    app[USAGES] = {}
    app[IN_PROGRESS] = Counter()
    app[OPENAPI] = OpenApiContent(ROUTES)
    app[TOKEN_SYNC] = TokenSync()
    app[GROUP_RIGHTS] = GroupRights()
    app[FRAME_CONNECTIONS] = set()
    app[DASHBOARD_FILES] = DashboardFiles()
    header_bytes_max = PROXY_HEADER_BYTES_MAX if node.settings.sign_in.networks else HEADER_BYTES_MAX
    sizes = {"max_line_size": LINE_BYTES_MAX, "max_field_size": header_bytes_max}
    app[CONNECTIONS] = Connections(connections_max(), access_log=None, logger=SERVER_LOG, **sizes)
    for route in ROUTES:
        if route.endpoint.method == "GET":
            app.router.add_get(route.endpoint.path, _checked(route))  # also adds a route for HEAD
        else:
            app.router.add_route(route.endpoint.method, route.endpoint.path, _checked(route))
    app.on_response_prepare.append(add_headers)
    app.on_shutdown.append(stop_frame_connections)
    app.on_cleanup.append(_close_lock_waiters)
    return app


async def _close_lock_waiters(app: web.Application) -> None:
    app[LOCK_WAITERS].close()


def _checked(route: Route) -> Handler:
    """Return a handler that checks access, parameters, headers and names before it calls the route's own handler."""

    async def handle(request: web.Request) -> web.StreamResponse:
        check_inner_request(request, route)
        request[ENDPOINT] = route.endpoint
        if route.endpoint.scope is not None:
            await authorize(request, route.endpoint.scope)
            if needs_check_of_id(request):
                await authorize_id(request, await fresh_state(request))
        for name in request.query:
            if name not in route.parameters:
                hint = nearest(name, tuple(route.parameters))
                raise BadRequest(f"query.{name}", f"unknown parameter{hint}")
        allows_stale(request)
        check_idempotency_headers(request)
        if "namespace" in request.match_info:
            check_names(request.match_info)
        try:
            response = await route.handler(request)
        except Refused as refused:
            raise without_foreign_jobs(request, refused) from None
        if route.endpoint.method == "GET" and isinstance(response, web.Response):
            _compress(request, response)
            if not isinstance(request, InnerRequest):  # its body becomes a part of another response
                _send_in_chunks(response)
        return response

    return handle


def _compress(request: web.Request, response: web.Response) -> None:
    """Compress a long JSON response, if the client accepts compression."""
    is_long = isinstance(response.body, bytes | bytearray) and len(response.body) >= COMPRESSED_BYTES_MIN
    if is_long and response.content_type == "application/json":
        response.enable_compression()


def _send_in_chunks(response: web.Response) -> None:
    """Send a very long body in chunks. Otherwise it is copied into the buffer of the connection all at once."""
    body = response.body
    if isinstance(body, bytes | bytearray) and len(body) >= CHUNKED_BYTES_MIN:
        response.headers["Content-Length"] = str(len(body))
        response.body = _chunks(memoryview(body))


async def _chunks(body: memoryview) -> AsyncIterator[memoryview]:
    for start in range(0, len(body), CHUNK_BYTES):
        yield body[start : start + CHUNK_BYTES]
        await asyncio.sleep(0)


class Server:
    """The HTTP server of one node. It listens until it is closed."""

    def __init__(self, runner: web.AppRunner, port: HttpPort) -> None:
        server, connections = runner.server, runner.app[CONNECTIONS]
        assert server is not None, "`runner.setup()` must be awaited first"
        restore_paths(server)
        self._runner, self._connections, self._port = runner, connections, port
        self.app = runner.app
        #: Base URL of the server.
        self.url = runner.app[NODE].settings.http_url
        port.serve(lambda: connections.protocol(server), connections.admit)

    async def close(self) -> None:
        """Stop listening. Open responses get SHUTDOWN_S to finish."""
        await self._port.close()
        self._connections.close()
        await self._runner.cleanup()


async def serve(
    node: NodePort,
    background: BackgroundTasks,
    clock: Clock | None = None,
    certificates: NodeCertificates | None = None,
    port: HttpPort | None = None,
) -> Server:
    """Start the server on `settings.http`, without TLS if there are no certificates.

    `port`: that port, if the caller listens there itself.

    Raises:
        ConfigError: the address cannot be used.

    >>> server = await serve(node, background)    # doctest: +SKIP
    >>> await server.close()                      # doctest: +SKIP
    """
    runner = web.AppRunner(make_app(node, background, clock, certificates), shutdown_timeout=SHUTDOWN_S)
    await runner.setup()
    if port is not None:
        return Server(runner, port)
    server = Server(runner, port := HttpPort(node.settings, certificates))
    try:
        await port.listen()
    except BaseException:
        await server.close()
        raise
    return server
