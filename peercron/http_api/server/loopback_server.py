"""Serves the routes on a socket that is already bound, with only the calls that the event loops of all systems have."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from aiohttp import web

from peercron.background.tasks import BackgroundTasks
from peercron.http_api.app import SHUTDOWN_S, make_app
from peercron.http_api.server.connection_limits import CONNECTIONS
from peercron.node.port import NodePort


@asynccontextmanager
async def serving(node: NodePort, background: BackgroundTasks, listener: socket.socket) -> AsyncIterator[None]:
    """Serve without TLS while the block runs."""
    runner = web.AppRunner(make_app(node, background), shutdown_timeout=SHUTDOWN_S)
    await runner.setup()
    handlers, connections = runner.server, runner.app[CONNECTIONS]
    assert handlers is not None
    async with AsyncExitStack() as undo:
        undo.push_async_callback(runner.cleanup)
        undo.callback(connections.close)
        server = await asyncio.get_running_loop().create_server(lambda: connections.protocol(handlers), sock=listener)
        undo.callback(server.close)
        yield
