"""Requests that come through a reverse proxy: the user whom a trusted proxy names, and the path as it was sent."""

from __future__ import annotations

import base64
import hmac
from collections.abc import Awaitable, Callable
from ipaddress import IPv6Address, ip_address
from typing import Any, Final
from urllib.parse import unquote

from aiohttp import web
from aiohttp.http import RawRequestMessage
from yarl import URL

from peercron.core.limits import GROUPS_BYTES_MAX
from peercron.core.model.tokens import Scope
from peercron.core.portable_text import is_printable
from peercron.core.struct_rows import as_struct
from peercron.http_api.interfaces import node_of
from peercron.http_api.responses.errors import BadRequest
from peercron.system.config.proxies import EVERYONE, ProxySignIn

#: A client that reaches the node under a prefix repeats the path of its request, without the prefix, in this header.
#: A proxy that cuts off the prefix also decodes the rest, and %2F in a name would then separate two parts of the path.
PATH_HEADER: Final = "Peercron-Path"
USER_LENGTH_MAX: Final = 100


@as_struct
class ProxyUser:
    """A user who has signed in at a trusted proxy."""

    name: str
    #: The scopes of --proxy-scopes. Those in namespaces can change during a request; see `auth.GroupRights`.
    scopes: tuple[Scope, ...]
    groups: frozenset[str]


#: Set if a trusted proxy has named the user of the request.
PROXY_USER: web.RequestKey[ProxyUser] = web.RequestKey("proxy_user", ProxyUser)


@web.middleware
async def read_proxy_headers(
    request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    """Record the user whom a trusted proxy names. Refuse a request whose path a proxy has changed."""
    sent = request.headers.get(PATH_HEADER)
    if sent is not None and sent != request.rel_url.raw_path:
        message = f"a proxy has changed {sent[:200]!r} to {request.path[:200]!r}; let it pass the path on as it is"
        raise BadRequest("path", message)
    sign_in = node_of(request).settings.sign_in
    if sign_in.networks and request.headers.get(sign_in.user_header) and _is_trusted(sign_in, request.remote):
        request[PROXY_USER] = _user_of(request, sign_in)
    return await handler(request)


def _is_trusted(sign_in: ProxySignIn, remote: str | None) -> bool:
    try:
        address = ip_address(remote or "")
    except ValueError:
        return False
    plain = address.ipv4_mapped or address if isinstance(address, IPv6Address) else address
    return any(plain in network for network in sign_in.networks)


def _user_of(request: web.Request, sign_in: ProxySignIn) -> ProxyUser:
    if not _has_password(request, sign_in.secret):
        message = (
            f"a request with {sign_in.user_header} must have the secret of --proxy-secret-file as its Basic password; "
            "let the proxy send it (oauth2-proxy: --basic-auth-password)"
        )
        raise BadRequest("header.Authorization", message, code="forbidden", status=403)
    name = request.headers[sign_in.user_header]
    if len(name) > USER_LENGTH_MAX or not is_printable(name):
        raise BadRequest(f"header.{sign_in.user_header}", f"must be at most {USER_LENGTH_MAX} printable characters")
    for header in (sign_in.user_header, sign_in.groups_header):
        if len(request.headers.getall(header, ())) > 1:
            raise BadRequest(f"header.{header}", "must be sent once; the proxy must replace the header of its client")
    listed = request.headers.get(sign_in.groups_header, "")
    if (size := len(listed.encode(errors="replace"))) > GROUPS_BYTES_MAX:
        message = (
            f"the groups of {name} have {size} bytes, and must have at most {GROUPS_BYTES_MAX}; let the identity "
            "provider name only the groups that peercron needs"
        )
        raise BadRequest(f"header.{sign_in.groups_header}", message)
    groups = frozenset([EVERYONE, *map(str.strip, listed.split(","))])
    scopes = {scope for group, each in sign_in.scopes.items() if group in groups for scope in each}
    return ProxyUser(name, tuple(sorted(scopes)), groups)


def _has_password(request: web.Request, secret: bytes) -> bool:
    scheme, _, encoded = request.headers.get("Authorization", "").partition(" ")
    try:
        login = base64.b64decode(encoded)
    except ValueError:
        return False
    # The name before the password may have colons, as the ids of some providers do.
    return scheme.lower() == "basic" and hmac.compare_digest(login[-len(secret) - 1 :], b":" + secret)


def restore_paths(server: web.Server) -> None:
    """Let the server route requests by PATH_HEADER. Call this before the server accepts connections."""
    make_request = server.request_factory

    def with_sent_path(message: RawRequestMessage, *rest: Any) -> web.BaseRequest:
        sent = message.headers.get(PATH_HEADER)
        # The header may differ from the path only in its encoding. So it cannot get round the rules of a proxy.
        if sent is not None and sent.isascii() and sent[:1] == "/" and unquote(sent) == unquote(message.url.raw_path):
            url = URL.build(path=sent, query_string=message.url.raw_query_string, encoded=True)
            message = message._replace(path=url.raw_path_qs, url=url)
        return make_request(message, *rest)

    server.request_factory = with_sent_path
