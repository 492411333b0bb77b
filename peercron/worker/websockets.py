"""A worker's connections to voters, as WebSockets."""

from __future__ import annotations

import asyncio
import ssl
from collections import deque
from contextlib import suppress
from http import HTTPStatus
from typing import Final

import aiohttp

from peercron.client import pins
from peercron.client.errors import (
    CERTIFICATE_REFUSED,
    NODE_HEADER,
    NOT_HTTP,
    PEER_PORT,
    is_unknown_issuer,
    reason_of,
    verification_error,
)
from peercron.client.request_encoding import authorization
from peercron.errors import ConfigError
from peercron.formats.wire.worker_messages import CONNECT_PATH, FROM_VOTER_BYTES_MAX
from peercron.system.background_tasks import Tasks
from peercron.system.config.worker_settings import AUTHORITIES_FILE, WorkerSettings
from peercron.system.net.tls import pinned_authority
from peercron.system.net.tls.handshake_errors import is_without_tls
from peercron.system.net.tls.verification import verifying_context
from peercron.system.service_steps import advised, change_setting
from peercron.version import __version__
from peercron.worker.authorities import WorkerAuthorities
from peercron.worker.connections import ConnectFailed

#: A connection is closed if this many messages wait to be sent. The worker then goes to the next voter.
UNSENT_MAX: Final = 256
#: How long a closing connection waits for the voter's answer.
CLOSE_S: Final = 1.0

_TOO_OLD: Final = "it serves no workers; upgrade all members to peercron 0.4 or later"
_OTHER_AUTHORITY: Final = advised(
    f"its TLS {CERTIFICATE_REFUSED}: no authority that this worker knows has issued it; it is of another cluster, or "
    "the secret of the nodes was changed while the worker was away: then end the worker's token with the new pin, "
    "which `peercron authority --pin` prints; for a cluster or a proxy with its own certificates, give --cacert",
    change_setting("--cacert"),
)
_WITHOUT_TLS: Final = (
    "it has no TLS, but this worker's cluster had --tls auto; write https://, or for a cluster without TLS, "
    f"delete {AUTHORITIES_FILE} in the worker's data directory"
)
_BAD_TOKEN: Final = (
    "it refuses the token; pass one from `peercron token create NAME --scope worker --group GROUP` with --token-file"
)


class WebSocketConnector:
    """Opens WebSockets. Reads the token and the certificate authority again each time, so that both can be replaced."""

    def __init__(self, settings: WorkerSettings, authorities: WorkerAuthorities | None = None) -> None:
        self._settings, self._authorities = settings, authorities or WorkerAuthorities()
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
        token, pin = self._token()
        if (pin or self._authorities.kept) and (problem := pins.plain_http_problem(url)):
            raise ConnectFailed(problem if pin else _WITHOUT_TLS, needs_operator=True)
        is_pinned = self._settings.cacert is None and bool(pin or self._authorities.kept)
        try:
            tls = await self._verify(self._session, url, pin) if is_pinned else self._tls(url)
            socket = await self._session.ws_connect(
                url + CONNECT_PATH, headers=authorization(token), ssl=tls, max_msg_size=FROM_VOTER_BYTES_MAX + 1
            )
        except (aiohttp.ClientError, OSError) as error:
            raise (self._pinned_failure(error) if is_pinned else _failure(error)) from error
        connection = WebSocket(socket)
        self._writers.start(connection.write())
        return connection

    async def close(self) -> None:
        await self._writers.wait()
        if self._session is not None:
            await self._session.close()

    def _token(self) -> tuple[str, str]:
        """Return the token and its pin."""
        try:
            token = self._settings.read_token()
            return token, pins.pin_in(token)
        except ConfigError:
            return "", ""  # the key is enough for a worker that has joined, and any other has checked the token

    async def _verify(self, session: aiohttp.ClientSession, url: str, pin: str) -> ssl.SSLContext:
        """Verify a voter, and learn its authorities. Returns the context, with which the connection is used again."""
        trusted = list(self._authorities.kept.values())
        if self._authorities.is_new(pin):
            try:
                trusted.append(pins.pick(pin, await pinned_authority.fetch_async(url)))
            except pins.PinRefused:
                if not trusted:
                    raise
        context, answer = pinned_authority.trusting_only("".join(trusted)), b""
        async with session.get(url + pinned_authority.PATH, ssl=context) as response:
            while piece := await response.content.read(pinned_authority.ANSWER_BYTES_MAX - len(answer)):
                answer += piece
        if response.status != HTTPStatus.OK or not (found := pinned_authority.authorities_in(answer)):
            raise ConnectFailed(f"HTTP {response.status}: it does not name its authorities now")
        self._authorities.learn(found, pin)
        return context

    def _pinned_failure(self, error: aiohttp.ClientError | OSError) -> ConnectFailed:
        refused = verification_error(error)
        if refused is not None and self._authorities.kept and is_unknown_issuer(refused):
            return ConnectFailed(_OTHER_AUTHORITY, needs_operator=True)
        if refused is not None or isinstance(error, pins.PinRefused) or is_without_tls(error):
            return ConnectFailed(pins.pinned_reason(error), needs_operator=True)
        return _failure(error)

    def _tls(self, url: str) -> ssl.SSLContext | bool:
        return verifying_context(self._settings.cacert) if url.startswith("https:") else True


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
        reason = advised("it redirects to another URL; give that URL in --addr", change_setting("--addr"))
        raise ConnectFailed(reason, needs_operator=True)

    config = aiohttp.TraceConfig()
    config.on_request_redirect.append(refuse)
    return config


def _failure(error: aiohttp.ClientError | OSError) -> ConnectFailed:
    if isinstance(error, aiohttp.WSServerHandshakeError):
        return _refusal(error.status, is_node=NODE_HEADER in (error.headers or {}))
    if isinstance(error, aiohttp.ClientResponseError):
        return ConnectFailed(NOT_HTTP)
    if is_without_tls(error):
        reason = advised("it does not use TLS; check the scheme and the port in --addr", change_setting("--addr"))
        return ConnectFailed(reason, needs_operator=True)
    if "CERTIFICATE_REQUIRED" in str(error):
        return ConnectFailed(PEER_PORT, needs_operator=True)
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
