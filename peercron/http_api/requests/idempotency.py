"""Reads the headers by which the cluster recognizes a repeated request, on whichever transport it comes."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

from peercron.core.limits import NAME_LENGTH_MAX
from peercron.http_api.requests.errors import BadRequest

#: Maximum length of an Idempotency-Key. It leaves room for a suffix, such as "#2" for the second command of a request.
IDEMPOTENCY_KEY_MAX = NAME_LENGTH_MAX - 8


def digest_of_request(method: str, target: str, body: bytes) -> bytes:
    """Return a digest of the request. It is used to detect that an Idempotency-Key was reused for another request.

    `target` is the path with its query, as in the request line.
    """
    return hashlib.blake2b(b"%b %b\n%b" % (method.encode(), target.encode(), body), digest_size=8).digest()


def idempotency_key(headers: Mapping[str, str]) -> str | None:
    key = headers.get("Idempotency-Key")
    if key is None:
        return None
    if not 0 < len(key) <= IDEMPOTENCY_KEY_MAX:
        raise BadRequest("header.Idempotency-Key", f"must be 1 to {IDEMPOTENCY_KEY_MAX} characters")
    # aiohttp decodes bytes that are not UTF-8 as surrogates. A command with surrogates cannot be encoded.
    if not key.isascii() and any("\ud800" <= character <= "\udfff" for character in key):
        raise BadRequest("header.Idempotency-Key", "must be UTF-8")
    return key


def idempotency_since(headers: Mapping[str, str]) -> int:
    text = headers.get("Idempotency-Since", "0")
    if not (text.isascii() and text.isdigit() and len(text) <= 18):
        raise BadRequest("header.Idempotency-Since", f"{text[:99]!r}: must be the Peercron-Index of a response")
    return int(text)
