"""Makes the HTTP request of a task."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

from aiohttp import (
    AddrInfoType,
    ClientConnectorError,
    ClientError,
    ClientHandlerType,
    ClientHttpProxyError,
    ClientMiddlewareType,
    ClientOSError,
    ClientPayloadError,
    ClientRequest,
    ClientResponse,
    ClientSession,
    ClientTimeout,
    ConnectionTimeoutError,
    DummyCookieJar,
    ServerDisconnectedError,
)
from yarl import URL

from peercron.core.model.task_kinds import HttpTask
from peercron.execution.constants import CONNECT_S_MAX, HTTP_BODY_BYTES_MAX, HTTP_HEADER_BYTES_MAX, HTTP_HEADERS_MAX
from peercron.execution.http_calls.http_connections import STILL_ENCODED, OutsideConnector
from peercron.execution.http_calls.http_expectations import BodyCheck, KeptBody
from peercron.execution.http_calls.http_redirects import REDIRECTS, RedirectChain
from peercron.execution.http_calls.tcp_keepalive import keep_alive
from peercron.system.net.forward_proxy import ForwardProxy
from peercron.system.net.tls.extra_authorities import trust_also, trust_host
from peercron.system.redaction.masking import NO_MASK, Mask
from peercron.system.service_steps import advised

#: Each call has the same ten variables, and some for its params.
HEADER_NAMES_KEPT = 128


class Response(NamedTuple):
    #: HTTP status and reason phrase. If the body is not what the task expects, also what is wrong with the body.
    summary: str
    #: Whether the status and the body are what the task expects.
    ok: bool
    #: The header `Retry-After`. Empty: there is none.
    retry_after: str = ""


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
    """Return a session that opens a new connection for each call, and sends no request twice."""
    return ClientSession(
        connector=OutsideConnector(limit=0, force_close=True, socket_factory=open_socket),
        cookie_jar=DummyCookieJar(),
        skip_auto_headers=("Accept-Encoding",),  # a warning of PHP beside a compressed body would fail finished work
        middlewares=(_send_once, through(proxy)) if proxy.is_involved else (_send_once,),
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


async def _send_once(request: ClientRequest, handler: ClientHandlerType) -> ClientResponse:
    """Keep aiohttp from repeating a GET, PUT or DELETE whose connection broke. The server may have done the work."""
    try:
        return await handler(request)
    except ClientConnectorError:
        raise
    except (ClientOSError, ServerDisconnectedError) as error:
        raise ClientError(str(error)) from None


async def send_request(
    session: ClientSession, task: HttpTask, chain: RedirectChain, kept: KeptBody, mask: Mask = NO_MASK
) -> Response:
    """Make the request of a task and follow redirects. `chain` and `kept` show how far the call has come.

    Raises:
        aiohttp.ClientError, OSError: the request failed.
        TimeoutError: there was no connection in time.
        NotFollowed: a redirect would change the request.
        ValueError: the URL, a header, a redirect or the file with certificate authorities is invalid.
    """
    trusted = await asyncio.to_thread(trust_also, task.ca) if task.ca else None
    while True:  # the chain limits the redirects
        if trusted is None and chain.url.scheme == "https":
            trusted = await asyncio.to_thread(trust_host)
        async with session.request(
            chain.method,
            chain.url,
            headers=chain.headers,
            data=chain.body or None,
            allow_redirects=False,
            ssl=trusted or True,
            middlewares=(_send_once,) if task.direct else None,
        ) as response:
            is_followed = response.status in REDIRECTS and response.status not in task.expect_status
            if not is_followed or not (location := response.headers.get("Location")):
                return await _read_response(response, task, kept, mask)
            with suppress(ClientPayloadError):  # curl follows such a redirect too
                await read_to_end(response)
        chain.follow(response.status, location)


async def _read_response(response: ClientResponse, task: HttpTask, kept: KeptBody, mask: Mask = NO_MASK) -> Response:
    check = BodyCheck(task, response.charset, response.headers.get(STILL_ENCODED, ""))
    await read_to_end(response, kept.add, check.add)
    status, expected = response.status, task.expect_status
    ok = status in expected if expected else 200 <= status < 300
    flaw = check.flaw(mask) if ok else ""
    summary = f"HTTP {status} {response.reason or ''}".rstrip() + (f", but the response {flaw}" if flaw else "")
    return Response(summary, ok and not flaw, response.headers.get("Retry-After", ""))


async def read_to_end(response: ClientResponse, *consumers: Callable[[bytes], None]) -> None:
    """Pass each chunk of the body to the consumers. Raises ClientPayloadError if the body breaks off.

    A server may stop its work when the client hangs up, as PHP does. So a body is read even if nobody needs it.
    """
    closed, size = _closing_of(response), 0
    try:
        async for chunk in response.content.iter_any():
            size += len(chunk)
            for consume in consumers:
                consume(chunk)
            if size > HTTP_BODY_BYTES_MAX:
                await asyncio.sleep(0)  # a compressed body yields many chunks without any wait
        error = closed.exception() if closed is not None and closed.done() and not closed.cancelled() else None
        if error is not None and isinstance(error.__cause__, ConnectionResetError | TimeoutError):
            raise ClientPayloadError(str(error))
    except ClientPayloadError as error:
        # The text of a parser's error begins with the status 400, which the server has not sent.
        why = getattr(error.__cause__, "message", error)
        raise ClientPayloadError(f"the response (HTTP {response.status}) broke off after {size} bytes: {why}") from None


def _closing_of(response: ClientResponse) -> asyncio.Future[None] | None:
    """Return the end of the connection, if only that ends the body. aiohttp takes even a reset for such an end."""
    if response.content_length is not None or "Transfer-Encoding" in response.headers or response.connection is None:
        return None
    protocol = response.connection.protocol
    closed = protocol.closed if protocol is not None else None
    if closed is not None:
        closed.add_done_callback(lambda done: done.cancelled() or done.exception())  # or asyncio would log it
    return closed
