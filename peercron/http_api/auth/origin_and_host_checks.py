"""Protects a node from web pages of other sites: rejects their writes, and blocks DNS rebinding attacks."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import Final
from urllib.parse import urlsplit

from aiohttp import web

from peercron.core.queries.nodes.late_founders import joined_members
from peercron.http_api.auth.auth import SAFE_METHODS, bearer_token
from peercron.http_api.auth.reverse_proxies import PROXY_USER
from peercron.http_api.interfaces import node_of
from peercron.http_api.responses.errors import BadRequest
from peercron.node.port import NodePort
from peercron.system.net.address import is_ip_address, is_loopback, split_address
from peercron.system.service_steps import advised, change_setting

#: Prefix of webhook paths. The webhook route calls `check_host` itself, but only for jobs without `webhook_secret`.
#: Signed calls may have any name in the Host header, because tunnels and proxies pass on a public name.
HOOKS: Final = "/v1/hooks/"
#: Size of the cache of parsed host names. Most requests name one of a few hosts.
HOSTS_REMEMBERED: Final = 64
_SET_URL: Final = change_setting("--dashboard-url").of("member")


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
        message = (
            "writes from pages of other sites are not allowed; if this is the dashboard behind a proxy, let the proxy "
            "pass on the header Host, or start the node with --dashboard-url"
        )
        raise BadRequest("header.Origin", advised(message, _SET_URL), code="forbidden", status=403)
    if not request.path.startswith(HOOKS):
        check_host(request)
    return await handler(request)


def check_host(request: web.Request) -> None:
    """Raise BadRequest if a page of another site may have sent the request by DNS rebinding.

    If the cluster requires access tokens, any host is accepted: a page of another site has no token. An IP address,
    localhost and the host of `--dashboard-url` are always accepted. If the node listens on loopback only, any other
    host is rejected. Otherwise programs may use any name, but browsers must use the name or address of a node.
    """
    host, node = _host_name(request.host) or "", node_of(request)
    if _is_address_or_localhost(host) or host == urlsplit(node.settings.dashboard_url).hostname:
        return
    # A proxy may sign in every browser of a network, and so also the page of another site.
    if node.access().required and PROXY_USER not in request:
        return
    advice = "behind a proxy, start the node with --dashboard-url"
    if PROXY_USER not in request:
        advice += ", or create an access token: peercron token create NAME --scope admin"
    if is_loopback(split_address(node.settings.http)[0]):
        message = f"{request.host!r}: this node accepts only local connections; use localhost or 127.0.0.1; {advice}"
        raise BadRequest("header.Host", advised(message, _SET_URL), code="misdirected", status=421)
    if _is_browser(request) and host.rstrip(".") not in _known_names(node):
        message = (
            f"{request.host!r} is not a name of a node, so a page of another site may have sent this; open "
            f"{node.settings.http_url}; {advice}"
        )
        raise BadRequest("header.Host", advised(message, _SET_URL), code="misdirected", status=421)


def _is_cross_origin(request: web.Request) -> bool:
    if request.headers.get("Sec-Fetch-Site") in ("cross-site", "same-site"):
        return True
    origin = request.headers.get("Origin")
    return origin is not None and _netloc(origin) != request.host.lower() and not _is_own_page(request, origin)


def _is_own_page(request: web.Request, origin: str) -> bool:
    """Return whether the write comes from the dashboard, although a proxy has replaced the header Host.

    The page must have the origin to which it has sent the request, and that origin must not be the result of DNS
    rebinding. Browsers say the first only over https or to localhost (Sec-Fetch-Site). But they never let a page send
    a header such as Idempotency-Key to another origin, because the node allows no CORS.
    """
    node, netloc = node_of(request), _netloc(origin)
    if not netloc:
        return False
    if f"{node.settings.dashboard_url.lower()}/".startswith(f"{origin.lower()}/"):
        return True
    if node.access().required and bearer_token(request).startswith("pcr_"):
        return True  # the route checks the token, and a browser adds none by itself
    is_same_origin = request.headers.get("Sec-Fetch-Site") == "same-origin"
    if origin.startswith("https://"):
        return is_same_origin  # a page that has rebound its name gets no valid certificate from the proxy
    host = _host_name(netloc) or ""
    is_own_host = bool(host) and (_is_address_or_localhost(host) or host.rstrip(".") in _known_names(node))
    return is_own_host and (is_same_origin or "Idempotency-Key" in request.headers)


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
    addresses += [
        address for member in joined_members(state).values() for address in (member.info.address, member.info.http)
    ]
    addresses += [seat.address for seat in state.seats.values()]
    names = [node.name, *(member.info.name for member in state.members.values())]
    names += [seat.name for seat in state.seats.values()]
    hosts = [address.rpartition(":")[0] for address in addresses]
    return {host.rstrip(".") for host in hosts} | {name.lower() for name in names}


@lru_cache(HOSTS_REMEMBERED)
def _is_address_or_localhost(host: str) -> bool:
    return is_ip_address(host) or is_loopback(host) or host in ("", "ip6-localhost")
