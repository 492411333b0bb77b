"""Finds out when a certificate expires, and who issued it.

The module `ssl` gives these facts only for a peer's certificate that it accepts. A node also needs them for its own
certificate, above all when no peer accepts that certificate any more. The format is that of RFC 5280, section 4.1.

`cryptography` would worsen messages. It warns of the public roots with the serial number 0, and raises a ParseError for
certificates that OpenSSL accepts, such as one with `_` in a PrintableString. A node would then not start.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple

from peercron.first_use import lazy_pattern

_PEM: Final = lazy_pattern(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)
_VERSION_TAG: Final = 0xA0
_UTC_TIME_TAG: Final = 0x17


class Certificate(NamedTuple):
    """The fields of a certificate that this module reads.

    `issuer` and `subject` are DER-encoded names. The times are in ms since the epoch (UTC).
    """

    issuer: bytes
    subject: bytes
    not_before_ms: int
    not_after_ms: int


def read_certificates(pem: str) -> list[Certificate]:
    """Return the certificates of a PEM file in their order. Raises ValueError if a certificate cannot be read."""
    return [_read_certificate(ssl.PEM_cert_to_DER_cert(block)) for block in _PEM.findall(pem)]


def first_to_expire(own: Sequence[Certificate], trusted: Sequence[Certificate]) -> Certificate:
    """Return the certificate that expires first: the node's own, or one of those that issued it.

    Args:
        own: the node's certificate, followed by the rest of the chain that the node sends to peers.
        trusted: the root certificates. If several have the same name, the one that expires last counts.
    """
    chain = [own[0]]
    while chain[-1].issuer != chain[-1].subject:
        issuers = [each for each in (*own, *trusted) if each.subject == chain[-1].issuer and each not in chain]
        if not issuers:
            break
        chain.append(max(issuers, key=lambda each: each.not_after_ms))
    return min(chain, key=lambda each: each.not_after_ms)


def _read_certificate(der: bytes) -> Certificate:
    try:
        ((_, signed, _),) = _elements(der)
        fields = [element for element in _elements(next(_elements(signed))[1]) if element[0] != _VERSION_TAG]
        _serial, _algorithm, issuer, validity, subject = fields[:5]
        not_before, not_after = _elements(validity[1])
        return Certificate(issuer[2], subject[2], _instant_ms(not_before), _instant_ms(not_after))
    except (IndexError, StopIteration) as error:
        raise ValueError("not a certificate") from error


def _elements(data: bytes) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield (tag, content, the whole element) of each element in DER-encoded data."""
    at = 0
    while at < len(data):
        length, start = data[at + 1], at + 2
        if length & 0x80:  # long form: the low 7 bits say how many of the following bytes hold the length
            start += length & 0x7F
            length = int.from_bytes(data[at + 2 : start])
        yield data[at], data[start : start + length], data[at : start + length]
        at = start + length


def _instant_ms(element: tuple[int, bytes, bytes]) -> int:
    form = "%y%m%d%H%M%SZ" if element[0] == _UTC_TIME_TAG else "%Y%m%d%H%M%SZ"
    return int(datetime.strptime(element[1].decode("ascii"), form).replace(tzinfo=UTC).timestamp()) * 1_000
