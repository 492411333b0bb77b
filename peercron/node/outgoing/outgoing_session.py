"""Requests of this node to other nodes, and to services outside the cluster."""

from __future__ import annotations

from typing import Final

import aiohttp

from peercron.alerts.senders import NoWayOut
from peercron.core.model.members import Member
from peercron.execution.http_calls.http_connections import OutsideConnector
from peercron.execution.http_calls.http_request import NotConnected, open_socket, through
from peercron.node.port import NodePort
from peercron.system.net.forward_proxy import ForwardProxy

PEER_CONNECT_S: Final = 2.0


def open_session() -> aiohttp.ClientSession:
    """Create the HTTP client for requests to other nodes."""
    # There is no total timeout, because another node may send the output of a followed run, with pauses of hours. If
    # that node is gone, the keepalive of `open_socket` ends the connection.
    timeout = aiohttp.ClientTimeout(total=None, sock_connect=PEER_CONNECT_S)
    return aiohttp.ClientSession(connector=aiohttp.TCPConnector(socket_factory=open_socket), timeout=timeout)


def open_outside_session(proxy: ForwardProxy | None) -> aiohttp.ClientSession:
    """Create the HTTP client for alert channels and external watchers. Each of its users limits the time itself."""
    connector, middlewares = (
        OutsideConnector(socket_factory=open_socket),
        (_mark_unconnected, through(proxy)) if proxy else (),
    )
    return aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(), middlewares=middlewares)


async def _mark_unconnected(
    request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    try:
        return await handler(request)
    except NotConnected as error:
        raise NoWayOut(*error.args) from None


def url_of(node: NodePort, member: Member, path: str) -> str:
    """Return the URL of a path on another node. Either all nodes of a cluster use TLS, or none."""
    return f"{'https' if node.settings.uses_tls else 'http'}://{member.info.http}{path}"
