"""A server on loopback that has the certificate of a node with --tls auto, and records each request that it gets."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cache

from aiohttp import web

from peercron.client.errors import NODE_HEADER
from peercron.clock import SystemClock
from peercron.formats.api.credentials import fresh_token, with_pin
from peercron.system.net.tls.issued_certificate import IssuedCertificate
from peercron.system.net.tls.pinned_authority import PATH

BARE = fresh_token()


@cache
def issued(*secrets: str, days_ahead: int = 0) -> IssuedCertificate:
    def now_ms() -> int:
        return SystemClock().wall_ms() + days_ahead * 86_400_000

    return IssuedCertificate([each.encode() * 32 for each in secrets], "peercron", (), now_ms)


def token_of(secret: str) -> str:
    return with_pin(BARE, issued(secret).pin)


class RecordingServer:
    def __init__(self) -> None:
        #: Path and Authorization header of each request, and the connections that have brought them.
        self.requests: list[tuple[str, str]] = []
        self.connections: set[object] = set()
        #: The body of /v1/authority. Empty: status 404.
        self.authorities = ""
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.address = ""

    def use(self, certificate: IssuedCertificate) -> None:
        self.context, self.authorities = certificate.load(is_first=True).http_server, certificate.authorities

    @property
    def url(self) -> str:
        return f"https://{self.address}"

    @property
    def credentials(self) -> set[str]:
        return {header for _, header in self.requests if header}

    async def answer(self, request: web.BaseRequest) -> web.StreamResponse:
        self.requests.append((request.path, request.headers.get("Authorization", "")))
        self.connections.add(request.transport)
        headers = {NODE_HEADER: "1"}
        if request.path == PATH:
            problem = '{"code": "not_found", "detail": "no authority"}'
            return web.Response(
                text=self.authorities or problem, status=200 if self.authorities else 404, headers=headers
            )
        if request.path == "/moved":
            return web.Response(status=307, headers={"Location": "/target"})
        if "Upgrade" not in request.headers:
            return web.Response(text="{}\n", headers=headers)
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        await socket.receive()
        return socket


@asynccontextmanager
async def serving(certificate: IssuedCertificate | None, host: str = "127.0.0.1") -> AsyncIterator[RecordingServer]:
    """Serve with this certificate, or without TLS."""
    server, listening = RecordingServer(), None
    if certificate is not None:
        server.use(certificate)
        listening = certificate.load(is_first=True).http_server
        listening.sni_callback = lambda link, *_: setattr(link, "context", server.context)
    runner = web.ServerRunner(web.Server(server.answer, access_log=None), shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, host, 0, ssl_context=listening).start()
    server.address = f"{host}:{runner.addresses[0][1]}"
    try:
        yield server
    finally:
        await runner.cleanup()
