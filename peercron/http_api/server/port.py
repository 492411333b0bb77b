"""The HTTP port of a node. It needs no aiohttp, so a node can hold it before it loads its server."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Collection, Coroutine, Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final

from peercron.formats.api.credentials import CREATE_A_TOKEN
from peercron.formats.json_encoding import encode_json
from peercron.system.background_tasks import Tasks
from peercron.system.config.settings import Settings
from peercron.system.net.acceptor import Acceptor
from peercron.system.net.address import is_unspecified, split_address
from peercron.system.net.host_addresses import cannot_listen, is_missing_address
from peercron.system.net.tls.certificates import NodeCertificates

#: While the server loads, a client gets an interim response this often, at most INTERIMS_MAX times. The timeout of the
#: command line begins anew with each. So a starved host delays the answer, but gives it.
INTERIM_S: Final = 1.0
INTERIMS_MAX: Final = 300
INTERIM: Final = b"HTTP/1.1 100 Continue\r\n\r\n"
REQUEST_LINE_BYTES_MAX: Final = 32 * 1024
#: Without a server, a client has this long to send its request and to read the refusal.
REFUSAL_S: Final = 2.0
REFUSALS_MAX: Final = 128


class HttpPort:
    """Listens on `settings.http`. `load` is awaited whenever a client connects, until `serve` or `close` is called."""

    def __init__(
        self,
        settings: Settings,
        certificates: NodeCertificates | None,
        load: Callable[[], Coroutine[Any, Any, None]] | None = None,
    ) -> None:
        self._address, self._certificates = settings.http, certificates
        self._number = split_address(settings.http)[1]
        self._load, self._loading = load, Tasks()
        #: The answer to each request while there is no server.
        self.refusal = ""
        self._refusals: set[_Refusal] = set()
        self._protocol: Callable[[], asyncio.Protocol] = lambda: _Refusal(self.refusal, self._refusals)
        self._admit: Callable[[], bool] = lambda: len(self._refusals) < REFUSALS_MAX
        self._acceptor = Acceptor(
            lambda: self._protocol(),  # noqa: PLW0108 - `serve` replaces it
            tls=lambda address: certificates.http_server_at(address) if certificates else None,
            admit=lambda: self._admit(),  # noqa: PLW0108
            plain_response=tls_required_response(settings.http_url) if certificates else b"",
            prepare=self._wait_for_server if load else None,
        )

    def serve(self, protocol: Callable[[], asyncio.Protocol], admit: Callable[[], bool]) -> None:
        """Give all further connections to a server. The arguments are those of `Acceptor`."""
        self._protocol, self._admit, self._acceptor.prepare = protocol, admit, None

    async def listen(self) -> None:
        """Start to listen. If the host does not have the address now, listen nowhere; see `daemon.listening`.

        Raises ConfigError if the address cannot be used.
        """
        try:
            await self._acceptor.listen(split_address(self._address)[0], self._number)
        except OSError as error:
            if not is_missing_address(error):
                raise cannot_listen("--http", self._address, error) from None
        else:
            if self._certificates is not None:
                self._certificates.set_addresses(each for each in self.hosts() if not is_unspecified(each))

    def hosts(self) -> list[str]:
        """Return the IP addresses at which it listens."""
        return self._acceptor.hosts()

    def listen_at(self, addresses: Collection[str]) -> Mapping[str, OSError]:
        """Listen at these IP addresses from now on. Returns the error of each that is not available."""
        return self._acceptor.listen_at(addresses, self._number)

    async def close(self) -> None:
        """Stop listening. Open connections stay open."""
        await self._acceptor.close()
        await self._loading.close()

    async def _wait_for_server(self, client: socket.socket) -> None:
        if self._load is not None and not self._loading:
            self._loading.start(self._load())
        for _ in range(INTERIMS_MAX):
            await self._loading.wait(INTERIM_S)
            if all(task.done() for task in self._loading):
                return
            with suppress(BlockingIOError):  # a client with TLS or HTTP/1.0 must not get it
                if client.recv(REQUEST_LINE_BYTES_MAX, socket.MSG_PEEK).partition(b"\r\n")[0].endswith(b" HTTP/1.1"):
                    client.send(INTERIM)
        await self._loading.wait()


class _Refusal(asyncio.Protocol):
    """Answers a request with status 503. It reads on, because a close with unread data would discard the answer."""

    def __init__(self, reason: str, open_ones: set[_Refusal]) -> None:
        self._answer, self._open_ones = _response(HTTPStatus.SERVICE_UNAVAILABLE, "not_ready", reason), open_ones

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._open_ones.add(self)
        self._transport = transport
        asyncio.get_running_loop().call_later(REFUSAL_S, transport.abort)

    def data_received(self, data: bytes) -> None:
        self._transport.write(self._answer)
        self._answer = b""

    def connection_lost(self, exc: Exception | None) -> None:
        self._open_ones.discard(self)


def tls_required_response(url: str) -> bytes:
    """Return the response to a request without TLS, which this server refuses. `url`: the server's https:// address."""
    detail = (
        f"this node uses TLS: its address begins with https://, as in {url}; a command only needs an access token in "
        f"PEERCRON_TOKEN or PEERCRON_TOKEN_FILE: {CREATE_A_TOKEN} (a run that began before TLS was turned on keeps its "
        "old PEERCRON_URL and cannot use the cluster: start it again)"
    )
    return _response(HTTPStatus.BAD_REQUEST, "bad_request", detail, reason=["tls_required"])


def _response(status: HTTPStatus, code: str, detail: str, **more: object) -> bytes:
    problem = {"type": f"urn:peercron:problem:{code}", "title": status.phrase, "status": status.value, "detail": detail}
    body = encode_json({**problem, "code": code, "retryable": False, "errors": [], "steps": [], **more})
    lines = (
        f"HTTP/1.1 {status.value} {status.phrase}",
        "Content-Type: application/problem+json",
        f"Content-Length: {len(body)}",
        "Connection: close",
        "Peercron-Index: 0",
    )
    return "\r\n".join((*lines, "", "")).encode() + body
