"""Fetches the certificate of an authority from a server that is not trusted yet, and picks it by its pin.

The request has no credential, and the server is not verified. So its answer has a limit, and only the pin decides.
"""

from __future__ import annotations

import socket
import ssl
from collections.abc import Callable
from functools import lru_cache
from typing import Final
from urllib.parse import SplitResult, urlsplit

from peercron.first_use import lazy_pattern

PATH: Final = "/v1/authority"
#: A node sends one or two certificates of 600 bytes. The rest of a longer answer is not read.
ANSWER_BYTES_MAX: Final = 16 * 1024
#: The number of TLS contexts that are cached. A connection can be used again only with the context that opened it.
CONTEXTS_KEPT: Final = 32
#: The next IP address of a host is tried beside one that is silent for this long (RFC 8305).
_NEXT_ADDRESS_S: Final = 0.25
_PEM: Final = lazy_pattern(rb"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\r\n]+-----END CERTIFICATE-----")


def authorities_in(answer: bytes) -> dict[str, str]:
    """Return pin -> PEM of the readable certificates in an answer, in their order."""
    found: dict[str, str] = {}
    for block in _PEM.findall(answer):
        from peercron.system.net.tls.authority import pin_of  # imported here, because `cryptography` is slow to import

        try:
            # The text is written anew, so that the pin and OpenSSL cannot read two different certificates from it.
            pem = ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(block.decode()))
            found.setdefault(pin_of(pem), pem)
        except ValueError:
            continue
    return found


@lru_cache(CONTEXTS_KEPT)
def trusting_only(pems: str) -> ssl.SSLContext:
    """Return a context that verifies a server and its name by these authorities, and not by those of the host."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=pems)
    return context


def fetch(base_url: str, left_s: Callable[[], float], context: ssl.SSLContext | None = None) -> bytes:
    """Return a server's answer to a GET of PATH, with its headers. `left_s` returns the time that is left for it all.

    Without a `context`, the server is not verified. Raises OSError.
    """
    url, answer = urlsplit(base_url), b""

    def timeout_s() -> float:
        if (seconds := left_s()) <= 0:
            raise TimeoutError
        return seconds

    with socket.create_connection((url.hostname, url.port or 443), timeout_s()) as plain:
        plain.settimeout(timeout_s())
        with (context or _unverified()).wrap_socket(plain, server_hostname=url.hostname) as link:
            link.sendall(_request(url))
            while len(answer) < ANSWER_BYTES_MAX:
                link.settimeout(timeout_s())
                if not (piece := link.recv(ANSWER_BYTES_MAX - len(answer))):
                    break
                answer += piece
    return answer


async def fetch_async(base_url: str) -> bytes:
    """Like `fetch`. The caller limits the time."""
    import asyncio  # imported here, because commands start without it

    url, answer = urlsplit(base_url), b""
    reader, writer = await asyncio.open_connection(
        url.hostname, url.port or 443, ssl=_unverified(), happy_eyeballs_delay=_NEXT_ADDRESS_S
    )
    try:
        writer.write(_request(url))
        while piece := await reader.read(ANSWER_BYTES_MAX - len(answer)):
            answer += piece
    finally:
        writer.transport.abort()
    return answer


def _request(url: SplitResult) -> bytes:
    """Return the request. With HTTP/1.0, the body comes in one piece, and ends with the connection."""
    host = (url.hostname or "").encode("idna").decode()
    host = (f"[{host}]" if ":" in host else host) + (f":{url.port}" if url.port else "")
    return f"GET {url.path.rstrip('/')}{PATH} HTTP/1.0\r\nHost: {host}\r\n\r\n".encode()


def _unverified() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
