"""Builds the TLS contexts of a node from its certificate, and checks that other members accept that certificate."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import field
from typing import Final

from peercron.first_use import dataclass
from peercron.system.net.tls.handshake_errors import HandshakeObject, reason_of
from peercron.system.net.tls.x509 import Certificate, first_to_expire

#: Maximum number of `do_handshake` calls per side when this node tests its certificate in a handshake with itself. A
#: normal handshake finishes in fewer calls.
HANDSHAKE_ROUNDS: Final = 10
MS_PER_DAY: Final = 86_400_000


@dataclass(frozen=True, slots=True)
class Loaded:
    """The certificates and TLS contexts of a node."""

    #: For connections between members. Both ends show a certificate.
    peer_server: ssl.SSLContext
    peer_client: ssl.SSLContext
    #: For HTTP. Only the server shows a certificate.
    http_server: ssl.SSLContext
    http_client: ssl.SSLContext
    #: The certificate that expires first: the node's own, or that of an issuer.
    expires_first: Certificate
    #: The node's own certificate. Its lifetime decides how early `peercron doctor` warns about the expiry.
    own: Certificate
    #: Why other members refuse the certificate. Empty: they accept it.
    refusal: str
    #: IP address of the host -> returns the context that stands in for `http_server` there. Raises OSError.
    http_servers: Mapping[str, Callable[[], ssl.SSLContext]] = field(default_factory=dict)


def build_contexts(
    new_context: Callable[[ssl.Purpose], ssl.SSLContext],
    load_chain: Callable[[ssl.SSLContext], None],
    own: Sequence[Certificate],
    trusted: Sequence[Certificate],
    hosts: Iterable[str],
) -> Loaded:
    """Return the contexts of a node.

    Args:
        new_context: returns a context that trusts the node's authorities.
        load_chain: gives a context the node's certificate and key.
        own: the node's certificate, and the rest of its chain.
        trusted: the roots, whose expiry counts too.
        hosts: the names or IP addresses for which the certificate is checked.
    """
    peer_server, http_server = (new_context(ssl.Purpose.CLIENT_AUTH) for _ in range(2))
    peer_client, http_client = (new_context(ssl.Purpose.SERVER_AUTH) for _ in range(2))
    for context in (peer_server, peer_client, http_server, http_client):
        context.sslobject_class = HandshakeObject
        if context is not http_client:
            load_chain(context)
    peer_server.verify_mode = ssl.CERT_REQUIRED
    refusals = (_refusal(peer_server, peer_client, host) for host in hosts)
    return Loaded(
        peer_server=peer_server,
        peer_client=peer_client,
        http_server=http_server,
        http_client=http_client,
        expires_first=first_to_expire(own, trusted),
        own=own[0],
        refusal=next(filter(None, refusals), ""),
    )


def _refusal(server: ssl.SSLContext, client: ssl.SSLContext, host: str) -> str:
    """Return why members with the same settings would refuse the certificate, or "" if they would accept it.

    The node connects to itself within this process, so that OpenSSL judges the certificate as in a real connection.
    """
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = {
        "as a server": client.wrap_bio(to_client, to_server, server_hostname=host),
        "as a client": server.wrap_bio(to_server, to_client, server_side=True),
    }
    for _ in range(HANDSHAKE_ROUNDS):
        for role, end in ends.items():
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                continue
            except ssl.SSLError as error:
                return f"other members refuse it {role}: {_verdict(error)}"
    return ""


def _verdict(error: ssl.SSLError) -> str:
    if not isinstance(error, ssl.SSLCertVerificationError):
        return reason_of(error)
    advice = (
        "; its extended key usage must allow serverAuth and clientAuth" if "purpose" in error.verify_message else ""
    )
    return error.verify_message.rstrip(".") + advice
