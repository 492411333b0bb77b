"""The pin at the end of a token: it demands https, and names the only certificate authority that a client trusts.

Both connections and the worker take their decisions and their messages from here.
"""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from typing import Final

from peercron.client.errors import (
    CERTIFICATE_REFUSED,
    PEER_PORT,
    PRINTS_PIN,
    CertificateRefused,
    is_unknown_issuer,
    reason_of,
    verification_error,
)
from peercron.errors import ConfigError, Problem, Unreachable
from peercron.formats.api.credentials import PIN_MARK, split_pin
from peercron.system.net.node_urls import node_url
from peercron.system.net.tls.handshake_errors import is_without_tls
from peercron.system.net.tls.pinned_authority import authorities_in, trusting_only
from peercron.system.redaction.credentials import has_ending, shown_address
from peercron.system.service_steps import advised, change_setting

#: A process remembers the authorities of this many addresses.
KNOWN_MAX: Final = 256
#: OpenSSL's codes for a certificate that lacks the name, or the IP address, of the server.
_OTHER_NAME: Final = (62, 64)
_REMOVE_PIN: Final = f"remove the end of the token, from {PIN_MARK} on"

#: (pin, base URL) -> the context for this address. Each address has its own entry, because anyone can make a useless
#: certificate around the pinned key. Threads need no lock: at worst, two of them fetch the same certificate.
_known: dict[tuple[str, str], ssl.SSLContext] = {}


class PinRefused(ConnectionError):
    """A server does not have the authority with the token's pin. It has got no credential."""


def pin_in(token: str) -> str:
    """Return the pin of a token, or "" if it has none. Raises ConfigError if the pin is damaged."""
    bare, pin = split_pin(token)
    if has_ending(bare):
        message = f"its pin is damaged: a token must end with {PIN_MARK} and 43 characters; copy the whole token again"
        raise ConfigError([Problem("token", message)])
    return pin


def or_pin(token: str, pin: str) -> str:
    """Return the token with this pin, unless it has one. An empty token becomes a pin alone, which is no credential."""
    return token if not pin or split_pin(token)[1] else f"{token}{PIN_MARK}{pin}"


def given_url(address: str, pin: str, ca_file: str | None = None) -> str:
    """Return the URL for an address that the user has given. Raises ConfigError if it has no TLS despite a pin.

    >>> given_url("a", ""), given_url("a:81", "A" * 43)
    ('http://a:8400', 'https://a:81')
    """
    url = node_url(address, uses_tls=bool(pin or ca_file))
    if pin and (problem := plain_http_problem(url)):
        raise ConfigError([Problem("", problem)])
    return url


def given_urls(addresses: Sequence[str], pin: str, ca_file: str | None = None) -> tuple[str, ...]:
    """Return the `given_url` of each address."""
    return tuple(given_url(each, pin, ca_file) for each in addresses)


def found_url(address: str, pin: str) -> str:
    """Return the URL for a default address, or for that of an application. With a pin, it always has TLS."""
    return given_url(address.replace("http://", "https://", 1) if pin else address, pin)


def plain_http_problem(url: str) -> str:
    """Return why a token with a pin must not go to this URL, or "" if the URL has TLS."""
    if not url.lower().startswith("http:"):
        return ""
    return (
        f"{shown_address(url)} has no TLS, but the token is of a cluster with --tls auto; write https://, "
        f"or for a cluster without TLS, {_REMOVE_PIN}"
    )


def pick(pin: str, answer: bytes) -> str:
    """Return the certificate (PEM) with this pin from an unverified answer. Raises PinRefused if it has none."""
    found = authorities_in(answer)
    if pin in found:
        return found[pin]
    if found:
        raise PinRefused(
            f"its TLS {CERTIFICATE_REFUSED}: its authority does not have the token's pin; the token is of another "
            "cluster or mistyped, or the secret of the nodes was changed: then the token stays valid with the new "
            f"pin, which {PRINTS_PIN}"
        )
    raise PinRefused(
        advised(
            f"its TLS {CERTIFICATE_REFUSED}: the token has a pin, but the server is no node with --tls auto; check the "
            f"address and the token; for a cluster with its own certificates, give --cacert, or {_REMOVE_PIN}",
            change_setting("--cacert"),
        )
    )


def known_context(pin: str, url: str) -> ssl.SSLContext | None:
    """Return the context for an address, or None if its authority must be fetched first."""
    return _known.get((pin, url))


def learn_context(pin: str, url: str, answer: bytes) -> ssl.SSLContext:
    """Return the context for an address, from its unverified answer, and remember it. Raises PinRefused."""
    context = trusting_only(pick(pin, answer))
    if len(_known) >= KNOWN_MAX:
        _known.clear()
    _known[pin, url] = context
    return context


def explain_failure(error: BaseException, pin: str, url: str) -> str:
    """Return why a connection under this pin has failed. After a refused certificate, the next one fetches anew."""
    if verification_error(error) is not None:
        _known.pop((pin, url), None)
    return pinned_reason(error)


def unreachable(error: BaseException, message: str) -> Unreachable:
    """Return the exception for a connection that has failed with this error."""
    is_refused = isinstance(error, PinRefused) or verification_error(error) is not None
    return CertificateRefused(message) if is_refused else Unreachable(message)


def pinned_reason(error: BaseException) -> str:
    """Like `reason_of`, for a connection that trusts only the authority of `--tls auto`."""
    if is_without_tls(error):
        return (
            "it does not use TLS, but the token is of a cluster with --tls auto; check the address and the token; "
            f"if the cluster has turned TLS off, {_REMOVE_PIN}"
        )
    if "CERTIFICATE_REQUIRED" in str(error):
        return PEER_PORT
    refused = verification_error(error)
    if refused is not None and is_unknown_issuer(refused):
        return advised(
            f"its TLS {CERTIFICATE_REFUSED}: the authority with the token's pin has not issued it; if the secret of "
            f"the nodes was changed, the token stays valid with the new pin, which {PRINTS_PIN}; for a proxy with its "
            f"own certificate, give --cacert, or {_REMOVE_PIN}",
            change_setting("--cacert"),
        )
    if refused is not None and refused.verify_code in _OTHER_NAME:
        return advised(
            f"{reason_of(error)}; use the node's name in --peers, or start the node with --tls-name NAME",
            change_setting("--tls-name").of("member"),
        )
    return reason_of(error)
