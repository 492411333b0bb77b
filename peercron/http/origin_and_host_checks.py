"""Protects a node from web pages of other sites: rejects their writes, and blocks DNS rebinding attacks."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import Final
from urllib.parse import urlsplit

from aiohttp import web

from peercron.http.auth import SAFE_METHODS
from peercron.http.errors import BadRequest
from peercron.http.interfaces import node_of
from peercron.net.address import is_ip_address, is_loopback, split_address
from peercron.node.port import NodePort

#: Prefix of webhook paths. The webhook route calls `check_host` itself, but only for jobs without `webhook_secret`.
#: Signed calls may have any name in the Host header, because tunnels and proxies pass on a public name.
HOOKS: Final = "/v1/hooks/"
#: Size of the cache of parsed host names. Most requests name one of a few hosts.
HOSTS_REMEMBERED: Final = 64


@web.middleware
async def reject_cross_origin(
    request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    """Reject a write that a page of another origin has sent. The Origin and Sec-Fetch-Site headers reveal this.

    This also stops DNS rebinding, through `check_host`. In that attack, the host name of a web page suddenly resolves
    to the address of a node. The page could then use the node through a visitor's browser.
    """
    host = _host_name(request.host)
    if host is None:
        raise BadRequest("header.Host", "must be a host name or an address, with or without a port")
    # A request with the header Upgrade opens a WebSocket, which can carry writes.
    is_write = request.method not in SAFE_METHODS or "Upgrade" in request.headers
    if is_write and _is_cross_origin(request):
        message = "writes from pages of other sites are not allowed"
        raise BadRequest("header.Origin", message, code="forbidden", status=403)
    if not request.path.startswith(HOOKS):
        check_host(request)
    return await handler(request)


def check_host(request: web.Request) -> None:
    """Raise BadRequest if a page of another site may have sent the request by DNS rebinding.

    An IP address or localhost is always accepted. If the node listens on loopback only, any other host is rejected.
    Otherwise programs may use any name, but browsers must use the name or address of a node. If the cluster requires
    access tokens, browsers may use any name too: a page of another site has no token.
    """
    host = _host_name(request.host) or ""
    if not _is_address_or_localhost(host):
        node = node_of(request)
        if is_loopback(split_address(node.settings.http)[0]):
            message = f"{request.host!r}: this node accepts only local connections; use localhost or 127.0.0.1"
            raise BadRequest("header.Host", message, code="misdirected", status=421)
        if _is_browser(request) and not node.access().required and host.rstrip(".") not in _known_names(node):
            message = (
                f"{request.host!r} is not a name of a node, so a page of another site may have sent this; open "
                f"{node.settings.http_url}, or create an access token: peercron token create NAME --scope admin"
            )
            raise BadRequest("header.Host", message, code="misdirected", status=421)


def _is_cross_origin(request: web.Request) -> bool:
    origin = request.headers.get("Origin")
    if origin is not None and _netloc(origin) != request.host.lower():
        return True
    return request.headers.get("Sec-Fetch-Site") in ("cross-site", "same-site")


def _netloc(origin: str) -> str | None:
    """Return host and port of an Origin header; None if it is malformed."""
    try:
        return urlsplit(origin).netloc.lower()
    except ValueError:
        return None


@lru_cache(HOSTS_REMEMBERED)
def _host_name(host_header: str) -> str | None:
    """Return the host in a Host header, in lower case and without its port; None if the header is malformed."""
    try:
        return urlsplit(f"//{host_header}").hostname or ""
    except ValueError:
        return None


def _is_browser(request: web.Request) -> bool:
    """Tell whether a browser sent the request. PowerShell does not count, although its User-Agent says Mozilla."""
    agent = request.headers.get("User-Agent", "")
    return "Origin" in request.headers or (agent.startswith("Mozilla/") and "PowerShell" not in agent)


def _known_names(node: NodePort) -> set[str]:
    """Return the names of all nodes, and the hosts of their addresses."""
    settings, state = node.settings, node.state
    addresses = [settings.http, settings.self_address, *settings.peers, *settings.join]
    addresses += [address for member in state.members.values() for address in (member.info.address, member.info.http)]
    addresses += [seat.address for seat in state.seats.values()]
    names = [node.name, *(member.info.name for member in state.members.values())]
    names += [seat.name for seat in state.seats.values()]
    hosts = [address.rpartition(":")[0] for address in addresses]
    return {host.rstrip(".") for host in hosts} | {name.lower() for name in names}


@lru_cache(HOSTS_REMEMBERED)
def _is_address_or_localhost(host: str) -> bool:
    return is_ip_address(host) or is_loopback(host) or host in ("", "ip6-localhost")
