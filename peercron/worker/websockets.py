"""A worker's connections to voters, as WebSockets."""

from __future__ import annotations

import asyncio
import ssl
from collections import deque
from contextlib import suppress
from http import HTTPStatus
from typing import Final

import aiohttp

from peercron.client.errors import NODE_HEADER, NOT_HTTP, reason_of
from peercron.errors import ConfigError
from peercron.formats.wire.worker_messages import CONNECT_PATH, FROM_VOTER_BYTES_MAX
from peercron.system.background_tasks import Tasks
from peercron.system.config.worker_settings import WorkerSettings
from peercron.version import __version__
from peercron.worker.connections import ConnectFailed

#: A connection is closed if this many messages wait to be sent. The worker then goes to the next voter.
UNSENT_MAX: Final = 256
#: How long a closing connection waits for the voter's answer.
CLOSE_S: Final = 1.0

_TOO_OLD: Final = "it serves no workers; upgrade all members to peercron 0.4 or later"
_PEER_PORT: Final = (
    "it asks for a client certificate, like the --peers port of a node; give the HTTP port in --addr, by default 8400"
)
_BAD_TOKEN: Final = (
    "it refuses the token; pass one from `peercron token create NAME --scope worker --group GROUP` with --token-file"
)


class WebSocketConnector:
    """Opens WebSockets. Reads the token and the certificate authority again each time, so that both can be replaced."""

    def __init__(self, settings: WorkerSettings) -> None:
        self._settings = settings
        self._session: aiohttp.ClientSession | None = None
        self._writers = Tasks()

    async def connect(self, url: str) -> WebSocket:
        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(use_dns_cache=False),
                cookie_jar=aiohttp.DummyCookieJar(),
                headers={"User-Agent": f"peercron-worker/{__version__}"},
                trace_configs=[_without_redirects()],
            )
        try:
            socket = await self._session.ws_connect(
                url + CONNECT_PATH, headers=self._headers(), ssl=self._tls(url), max_msg_size=FROM_VOTER_BYTES_MAX + 1
            )
        except (aiohttp.ClientError, OSError) as error:
            raise _failure(error) from error
        connection = WebSocket(socket)
        self._writers.start(connection.write())
        return connection

    async def close(self) -> None:
        await self._writers.wait()
        if self._session is not None:
            await self._session.close()

    def _headers(self) -> dict[str, str]:
        try:
            token = self._settings.read_token()
        except ConfigError:
            token = (
                ""  # the key is enough for a worker that has joined, and any other has checked the file at its start
            )
        return {"Authorization": f"Bearer {token}"} if token else {}

    def _tls(self, url: str) -> ssl.SSLContext | bool:
        if self._settings.cacert is None or not url.startswith("https:"):
            return True
        return ssl.create_default_context(cafile=self._settings.cacert)


class WebSocket:
    """A `Connection`. Its `write` must run as a task."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self._unsent: deque[bytes] = deque()
        self._wake = asyncio.Event()
        self._closed = False
        #: Ends `write`, which may be waiting for a voter that reads nothing.
        self._deadline: asyncio.Timeout | None = None

    def send(self, message: bytes) -> None:
        if len(self._unsent) >= UNSENT_MAX:
            self.close()
        if not self._closed:
            self._unsent.append(message)
            self._wake.set()

    async def receive(self) -> bytes | None:
        message = await self._socket.receive()
        return message.data if message.type is aiohttp.WSMsgType.BINARY else None

    def close(self) -> None:
        if not self._closed and self._deadline is not None:
            self._deadline.reschedule(asyncio.get_running_loop().time() + CLOSE_S)
        self._closed = True
        self._wake.set()

    async def write(self) -> None:
        """Send the messages until the connection is closed, and then release it."""
        try:
            with suppress(aiohttp.ClientError, OSError):
                async with asyncio.timeout(None) as self._deadline:
                    while self._unsent or not self._closed:
                        if self._unsent:
                            await self._socket.send_bytes(self._unsent.popleft())
                        else:
                            self._wake.clear()
                            await self._wake.wait()
        finally:
            self._closed, self._deadline = True, None
            with suppress(TimeoutError):
                async with asyncio.timeout(CLOSE_S):
                    await self._socket.close()


def _without_redirects() -> aiohttp.TraceConfig:
    """Refuse redirects, which `ws_connect` would follow. The worker's key must go only to the given address."""

    async def refuse(*_: object) -> None:
        raise ConnectFailed("it redirects to another URL; give that URL in --addr", needs_operator=True)

    config = aiohttp.TraceConfig()
    config.on_request_redirect.append(refuse)
    return config


def _failure(error: aiohttp.ClientError | OSError) -> ConnectFailed:
    if isinstance(error, aiohttp.WSServerHandshakeError):
        return _refusal(error.status, is_node=NODE_HEADER in (error.headers or {}))
    if isinstance(error, aiohttp.ClientResponseError):
        return ConnectFailed(NOT_HTTP)
    if isinstance(error, aiohttp.ClientConnectorSSLError) and "WRONG_VERSION_NUMBER" in str(error.os_error):
        return ConnectFailed("it does not use TLS; check the scheme and the port in --addr", needs_operator=True)
    if "CERTIFICATE_REQUIRED" in str(error):
        return ConnectFailed(_PEER_PORT, needs_operator=True)
    if isinstance(error, aiohttp.ServerDisconnectedError):
        return ConnectFailed("it has closed the connection; if it uses TLS, the address must begin with https://")
    return ConnectFailed(reason_of(error), needs_operator=isinstance(error, aiohttp.ClientConnectorCertificateError))


def _refusal(status: int, *, is_node: bool) -> ConnectFailed:
    if not is_node:
        return ConnectFailed(f"HTTP {status} comes from a server that is no node; a proxy must pass WebSockets on")
    if status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        return ConnectFailed(f"HTTP {status}: {_BAD_TOKEN}", needs_operator=True)
    if status in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED):
        return ConnectFailed(f"HTTP {status}: {_TOO_OLD}")
    if status == HTTPStatus.BAD_REQUEST:
        return ConnectFailed(
            "HTTP 400: if it uses TLS, the address must begin with https://; a proxy must pass WebSockets on"
        )
    return ConnectFailed(f"HTTP {status}: it cannot serve a worker now")
