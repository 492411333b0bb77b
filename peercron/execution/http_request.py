"""Makes the HTTP request of a task."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from aiohttp import (
    AddrInfoType,
    ClientConnectorError,
    ClientError,
    ClientHandlerType,
    ClientHttpProxyError,
    ClientMiddlewareType,
    ClientRequest,
    ClientResponse,
    ClientSession,
    ClientTimeout,
    ConnectionTimeoutError,
    DummyCookieJar,
    TCPConnector,
)
from multidict import CIMultiDict
from yarl import URL

from peercron.core.model.task_kinds import HttpTask
from peercron.core.service_steps import advised
from peercron.execution.constants import (
    CONNECT_S_MAX,
    HTTP_BODY_BYTES_MAX,
    HTTP_HEADER_BYTES_MAX,
    HTTP_HEADERS_MAX,
    HTTP_REDIRECTS_MAX,
)
from peercron.execution.http_expectations import flaw_of_response
from peercron.execution.tcp_keepalive import keep_alive
from peercron.system.net.forward_proxy import ForwardProxy
from peercron.system.net.tls.extra_authorities import trust_also
from peercron.system.redaction.masking import NO_MASK, Mask

_REDIRECTS = frozenset({301, 302, 303, 307, 308})
#: Headers that are removed when a redirect leads to another scheme, host or port.
_PRIVATE = ("Authorization", "Cookie", "Proxy-Authorization", "Peercron-Token")
#: Each call has the same ten variables, and some for its params.
HEADER_NAMES_KEPT = 128


#: Added to a response that was not read to its end.
NOT_READ = b"\n... the rest of the response was not read ...\n"


class Response(NamedTuple):
    #: HTTP status and reason phrase. If the body is not what the task expects, also what is wrong with the body.
    summary: str
    #: Whether the status and the body are what the task expects.
    ok: bool


def run_headers(env: Mapping[str, str]) -> dict[str, str]:
    """Return the PEERCRON_* variables and TRACEPARENT as headers.

    >>> run_headers({"PEERCRON_RUN_ID": "a/1", "TRACEPARENT": "00-ab-cd-01", "HOME": "/"})
    {'Peercron-Run-Id': 'a/1', 'traceparent': '00-ab-cd-01'}
    """
    return {
        _header(name): value for name, value in env.items() if name.startswith("PEERCRON_") or name == "TRACEPARENT"
    }


@lru_cache(maxsize=HEADER_NAMES_KEPT)
def _header(variable: str) -> str:
    if variable.endswith("TRACEPARENT"):
        return "traceparent"
    return "-".join(word.capitalize() for word in variable.split("_"))


def open_session(proxy: ForwardProxy) -> ClientSession:
    """Return a session that opens a new connection for each call.

    On a reused connection, aiohttp may send a request twice.
    """
    return ClientSession(
        connector=TCPConnector(limit=0, force_close=True, socket_factory=open_socket),
        cookie_jar=DummyCookieJar(),
        middlewares=(through(proxy),) if proxy.is_involved else (),
        max_line_size=HTTP_HEADER_BYTES_MAX,
        max_field_size=HTTP_HEADER_BYTES_MAX,
        max_headers=HTTP_HEADERS_MAX,
        timeout=ClientTimeout(total=None, sock_connect=CONNECT_S_MAX),
    )


class NotConnected(ClientError, OSError):
    """A call has not reached its server, and a proxy or its absence may be the cause. The text names no URL.

    It is a ClientError because aiohttp replaces any other OSError with its own, whose text begins with "[Errno 0]".
    """

    def __str__(self) -> str:
        return str(self.strerror or "")  # a plain str, because it becomes the reason of an attempt


def through(proxy: ForwardProxy) -> ClientMiddlewareType:
    """Return a middleware that sends each request through its proxy, also after a redirect. It raises NotConnected."""

    async def send(request: ClientRequest, handler: ClientHandlerType) -> ClientResponse:
        url = str(request.url)
        if (chosen := proxy.for_url(url)) is not None:
            request.proxy = URL(chosen)
        try:
            return await handler(request)
        except ClientHttpProxyError as error:  # its own text has the password of the proxy
            raise NotConnected(0, f"the proxy answered {error.status} {error.message}{proxy.hint(url)}") from None
        except (ClientConnectorError, ConnectionTimeoutError) as error:
            if not (hint := proxy.hint(url)):
                raise
            cause = "no connection in time" if isinstance(error, ConnectionTimeoutError) else str(error)
            raise NotConnected(0, advised(cause + hint, hint)) from None

    return send


def open_socket(address: AddrInfoType) -> socket.socket:
    """Create a socket with TCP keepalive, which detects a dead peer. aiohttp calls this for each connection."""
    opened = socket.socket(*address[:3])
    keep_alive(opened)
    return opened


async def send_request(
    session: ClientSession, task: HttpTask, env: Mapping[str, str], received: bytearray, mask: Mask = NO_MASK
) -> Response:
    """Make the request of a task and follow redirects. The response body is appended to `received` as it arrives.

    A redirect may lead to http or https, but not from https to http. The headers in _PRIVATE and those from references
    are not sent to another scheme, host or port.

    Raises:
        aiohttp.ClientError, OSError: the request failed.
        TimeoutError: there was no connection in time.
        ValueError: the URL, a header, a redirect or the file with certificate authorities is invalid.
    """
    trusted = await asyncio.to_thread(trust_also, task.ca) if task.ca else True
    method, url, body = task.method.upper(), URL(task.url), task.body
    headers = CIMultiDict(task.headers)
    headers.update(run_headers(env))
    for _ in range(HTTP_REDIRECTS_MAX + 1):
        async with session.request(
            method,
            url,
            headers=headers,
            data=body or None,
            allow_redirects=False,
            ssl=trusted,
            middlewares=() if task.direct else None,
        ) as response:
            target = None if response.status in task.expect_status else _redirect_target(response)
            if target is None:
                return await _read_response(response, task, received, mask)
        _check_redirect(url, target)
        if target.origin() != url.origin():
            for name in (*_PRIVATE, *(header.name for header in task.header_references)):
                headers.popall(name, None)
        if response.status == 303 or (response.status in (301, 302) and method == "POST"):
            method, body = "GET" if method != "HEAD" else method, b""
            headers.popall("Content-Type", None)
        url = target
    raise ValueError(f"more than {HTTP_REDIRECTS_MAX} redirects")


def _redirect_target(response: ClientResponse) -> URL | None:
    location = response.headers.get("Location") if response.status in _REDIRECTS else None
    return response.url.join(URL(location)) if location else None


def _check_redirect(url: URL, target: URL) -> None:
    if target.scheme not in (url.scheme, "https"):
        raise ValueError(f"a redirect from {url.scheme} to {target.scheme or 'no scheme'} is not followed")


async def _read_response(
    response: ClientResponse, task: HttpTask, received: bytearray, mask: Mask = NO_MASK
) -> Response:
    is_cut = False
    async for chunk in response.content.iter_any():
        received += chunk
        if len(received) >= HTTP_BODY_BYTES_MAX:
            is_cut = not response.content.at_eof() and response.content_length != len(received)
            break
    status, expected = response.status, task.expect_status
    ok = status in expected if expected else 200 <= status < 300
    flaw = flaw_of_response(task, bytes(received), response.charset, mask) if ok else ""
    if is_cut:
        flaw += f"; only its first {len(received)} bytes were read" * bool(flaw)
        received += NOT_READ
    summary = f"HTTP {status} {response.reason or ''}".rstrip()
    return Response(f"{summary}, but the response {flaw}" if flaw else summary, ok and not flaw)
