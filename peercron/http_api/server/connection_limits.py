"""Limits the connections of the HTTP server, so that clients cannot use up the file descriptors of the node.

If there are too many connections, the server closes some that wait for their clients: idle ones, and those whose client
has not sent its whole request. Connections with the fewest successful requests are closed first, so that unauthorized
clients cannot displace legitimate ones.

The connections of workers have a limit of their own, so that workers and clients cannot displace each other.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final

from aiohttp import web
from aiohttp.http_exceptions import LineTooLong

from peercron.core.limits import WORKERS_MAX
from peercron.system import periodic
from peercron.system.background_tasks import start_task
from peercron.system.host.open_files_limit import soft_limit

log = logging.getLogger(__name__)

#: Maximum number of connections.
CONNECTIONS_MAX: Final = 8_192
#: Connections may use at most 1/2 of the file descriptors of this process.
DESCRIPTORS_SHARE: Final = 2
#: Maximum number of connections of workers. Some have not said who they are yet, or are about to be replaced.
WORKER_CONNECTIONS_MAX: Final = WORKERS_MAX + 512
#: They may use at most this share of the file descriptors, which leaves 1/8 for files and other members.
WORKER_DESCRIPTORS_SHARE: Final = 3 / 8
#: When the connection limit is reached, the server closes connections that are idle or still receiving a request.
#: It closes at most 1/16 of the maximum number at a time.
CLOSED_SHARE: Final = 16
#: Time limit for a client to send the request line and all headers. For the first request, it starts when the client
#: connects. For each later request, it starts with the request's first byte.
HEAD_S: Final = 10.0
#: The server closes the connection if the client pauses for longer than this while it sends the body of a request.
#: An upload of a snapshot times out after a shorter pause, and the client then gets an error response.
BODY_PAUSE_S: Final = 90.0
SWEEP_S: Final = 1.0


class Connection(web.RequestHandler):
    """An HTTP connection that tracks whether it is waiting for data from its client, and for how long."""

    def __init__(self, connections: Connections, server: web.Server, **options: Any) -> None:
        loop = asyncio.get_running_loop()
        super().__init__(server, loop=loop, **options)
        self._now_s = loop.time
        self._connections = connections
        #: The request that is being answered.
        self.request: web.BaseRequest | None = None
        #: A callback that returns True while no request is pending. It is set only on a frame connection, which
        #: carries many requests over one WebSocket.
        self.is_idle: Callable[[], bool] | None = None
        #: How many requests have succeeded so far.
        self.served = 0
        #: When the client last sent data.
        self.heard_s = self._now_s()
        #: When the time limit HEAD_S began to run. None while it is not running, for example between two requests.
        self.head_since_s: float | None = self.heard_s

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._connections.open[self] = None
        super().connection_made(transport)

    def connection_lost(self, exc: BaseException | None) -> None:
        self._connections.open.pop(self, None)
        self._connections.of_workers.pop(self, None)
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        self.heard_s = self._now_s()
        if self.request is None and self.head_since_s is None:
            self.head_since_s = self.heard_s
        super().data_received(data)

    def handle_error(
        self, request: web.BaseRequest, status: int = 500, exc: BaseException | None = None, message: str | None = None
    ) -> web.StreamResponse:
        """Say what to do about a header that is too long. aiohttp only quotes its beginning, which may be a secret."""
        if isinstance(exc, LineTooLong):
            message = (
                f"the request is too large: a header must have at most {self.max_field_size} bytes, and the URL "
                f"{self.max_line_size}; behind a proxy that signs people in, let the identity provider name only the "
                "groups that peercron needs, and keep the proxy's cookies small\n"
            )
        return super().handle_error(request, status, exc, message)

    @property
    def receives_body(self) -> bool:
        """Whether the body of the current request is still arriving."""
        return self.request is not None and not self.request.content.is_eof()

    @property
    def is_overdue(self) -> bool:
        """Whether the client is taking too long to send its request; see HEAD_S and BODY_PAUSE_S."""
        now_s = self._now_s()
        if self.head_since_s is not None:
            return now_s - self.head_since_s > HEAD_S
        # If this node has paused reading, the client is not to blame. For `is_closing`, see `abort`.
        is_reading = self.transport is not None and not self.transport.is_closing() and self.transport.is_reading()
        return self.receives_body and is_reading and now_s - self.heard_s > BODY_PAUSE_S

    @property
    def waits_for_client(self) -> bool:
        is_idle = self.is_idle is not None and self.is_idle()
        return self.request is None or self.receives_body or is_idle

    def abort(self) -> None:
        """Close the connection now, and discard any buffered output."""
        if self.transport is not None:
            abort(self.transport)


class Connections:
    """The connections of one HTTP server.

    Args:
        most: maximum number of connections.
        options: arguments for each `web.RequestHandler`.
    """

    def __init__(self, most: int, **options: Any) -> None:
        self.most, self._options = most, options
        #: The open connections, oldest first. The dict serves as an ordered set.
        self.open: dict[Connection, None] = {}
        #: The connections of workers, which are not in `open`, and their maximum number.
        self.of_workers: dict[Connection, None] = {}
        self.workers_max = worker_connections_max()
        #: Number of connections that were closed because there were too many, or because the client took too long.
        self.closed = 0
        #: Number of new connections that were refused because all others were in use.
        self.refused = 0
        self._sweeping: asyncio.Task[None] | None = None

    def protocol(self, server: web.Server) -> Connection:
        """Return the protocol for a new connection."""
        if self._sweeping is None:
            self._sweeping = start_task(self._sweep())
        return Connection(self, server, **self._options)

    def admit(self) -> bool:
        """Make room for one more connection. Returns False if the limit is reached and all connections are busy."""
        if len(self.open) < self.most:
            return True
        waiting = sorted(
            (connection for connection in self.open if connection.waits_for_client),
            key=lambda connection: (connection.served, connection.heard_s),
        )
        self._close(waiting[: max(1, self.most // CLOSED_SHARE)])
        if not waiting:
            self.refused += 1
            log.warning("too_many_connections", extra={"reason": f"all {self.most} HTTP connections are in use"})
        return bool(waiting)

    def count_as_worker(self, connection: Connection) -> None:
        """Move an open connection from those of clients to those of workers."""
        if connection in self.open:
            self.of_workers[connection] = self.open.pop(connection)

    def close(self) -> None:
        """Stop the task that closes overdue connections."""
        if self._sweeping is not None:
            self._sweeping.cancel()

    async def _sweep(self) -> None:
        while True:
            await periodic.pause(SWEEP_S)
            self._close([connection for connection in self.open if connection.is_overdue])

    def _close(self, connections: list[Connection]) -> None:
        for connection in connections:
            self.open.pop(connection, None)
            connection.abort()
        self.closed += len(connections)


def abort(transport: asyncio.WriteTransport) -> None:
    """Close a transport at once.

    A TLS transport that was closed twice may raise AttributeError. That is harmless, because it ends by itself.
    """
    with suppress(AttributeError):
        transport.abort()


def connections_max() -> int:
    """Return the connection limit. It leaves this process enough file descriptors for its own files."""
    if (soft := soft_limit()) < 0:
        return CONNECTIONS_MAX
    return min(CONNECTIONS_MAX, max(1, soft // DESCRIPTORS_SHARE))


def worker_connections_max() -> int:
    """Return the limit for connections of workers. With 8,192 open files, one node can hold all workers."""
    if (soft := soft_limit()) < 0:
        return WORKER_CONNECTIONS_MAX
    return min(WORKER_CONNECTIONS_MAX, int(soft * WORKER_DESCRIPTORS_SHARE))


CONNECTIONS: web.AppKey[Connections] = web.AppKey("connections", Connections)


@web.middleware
async def watch_connection(
    request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    """Tell the connection which request it is answering. This is the outermost middleware."""
    connection = request.protocol
    if not isinstance(connection, Connection):
        return await handler(request)
    connection.request, connection.head_since_s = request, None
    try:
        response = await handler(request)
        connection.served += response.status < HTTPStatus.BAD_REQUEST
        return response
    finally:
        connection.request = None
