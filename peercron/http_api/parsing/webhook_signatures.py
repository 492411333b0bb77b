"""Checks the signatures of webhook calls, as GitHub, GitLab, Gitea, Stripe and others make them.

All schemes prove that the sender knows the job's `webhook_secret`. Two of them also sign the time of the call, so that
an old call cannot be replayed.
"""

from __future__ import annotations

import hmac
from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from typing import Final, NamedTuple

#: How far the time in a signature may be from this node's clock. Stripe and Standard Webhooks recommend this limit.
TOLERANCE_S: Final = 300
#: Headers that contain the HMAC of the body in hexadecimal. Each maps to the text that precedes the HMAC in the header.
BODY_SIGNATURES: Final = {
    "X-Hub-Signature-256": b"sha256=",  # GitHub, Gitea, Forgejo
    "X-Hub-Signature": b"sha256=",  # Bitbucket
    "X-Gitea-Signature": b"",
    "X-Gogs-Signature": b"",
}
#: Header that contains the secret itself.
GITLAB_TOKEN: Final = "X-Gitlab-Token"
#: Header with "t=SECONDS,v1=HMAC". The HMAC is that of "SECONDS.BODY".
STRIPE: Final = "Stripe-Signature"
#: Header with "v1,HMAC". The HMAC, in Base64, is that of "ID.SECONDS.BODY"; ID and SECONDS have headers of their own.
#: GitLab's signing tokens use this header too.
STANDARD: Final = "webhook-signature"
#: All headers that can prove who has sent a call.
SIGNATURE_HEADERS: Final = (*BODY_SIGNATURES, GITLAB_TOKEN, STRIPE, STANDARD)
NOT_SIGNED: Final = "must be made with the job's webhook_secret, as GitHub, GitLab, Gitea or Stripe do it"
#: Secrets of Stripe and Standard Webhooks start with this prefix. These senders always sign the time of a call too.
#: With such a secret, a signature of the body alone is refused, because it would allow an old call to be replayed.
_TIMED_SECRET: Final = b"whsec_"


class _Signature(NamedTuple):
    """A signature that came with a call, and the correct signature."""

    given: bytes
    expected: bytes
    #: When the call was signed, in seconds since 1970. None: the signature has no time.
    signed_s: int | None = None


def flaw_of_signature(headers: Mapping[str, str], bodies: Iterable[bytes], secret: bytes, now_s: float) -> str:
    """Return what is wrong with the signature of a call, or "" if the signature is valid.

    Args:
        headers: the headers of the request, in a mapping that ignores the case of names.
        bodies: what the sender may have signed. Gitea signs the JSON within a form, GitHub the whole form.
        secret: the job's `webhook_secret`.
        now_s: this node's time, in seconds since 1970.

    >>> flaw_of_signature({"X-Gitlab-Token": "top"}, [b"{}"], b"top", 0)
    ''
    """
    late_s: float | None = None
    for body in bodies:
        for found in _signatures(headers, body, secret):
            if not hmac.compare_digest(found.given, found.expected):
                continue
            if found.signed_s is None or abs(now_s - found.signed_s) <= TOLERANCE_S:
                return ""
            late_s = now_s - found.signed_s
    if late_s is not None:
        when = f"{late_s:.0f} s ago" if late_s > 0 else f"{-late_s:.0f} s in the future"
        return f"was made {when} according to this node's clock; at most {TOLERANCE_S} s are allowed"
    return NOT_SIGNED


def _signatures(headers: Mapping[str, str], body: bytes, secret: bytes) -> Iterator[_Signature]:
    if GITLAB_TOKEN in headers:
        yield _Signature(_sent(headers, GITLAB_TOKEN), secret)
    if not secret.startswith(_TIMED_SECRET):
        digest = hmac.new(secret, body, sha256).hexdigest().encode()
        for name, prefix in BODY_SIGNATURES.items():
            if name in headers:
                yield _Signature(_sent(headers, name), prefix + digest)
    if STRIPE in headers:
        yield from _stripe_signatures(_sent(headers, STRIPE), body, secret)
    if STANDARD in headers:
        yield from _standard_signatures(headers, body, secret)


def _stripe_signatures(header: bytes, body: bytes, secret: bytes) -> Iterator[_Signature]:
    """Yield each signature of the header. There are several while the secret is being replaced."""
    parts = [part.strip().partition(b"=") for part in header.split(b",")]
    time = next((value for name, _, value in parts if name == b"t"), b"")
    signed_s = _seconds(time)
    if signed_s is None:
        return
    expected = hmac.new(secret, time + b"." + body, sha256).hexdigest().encode()
    yield from [_Signature(value, expected, signed_s) for name, _, value in parts if name == b"v1"]


def _standard_signatures(headers: Mapping[str, str], body: bytes, secret: bytes) -> Iterator[_Signature]:
    time = _sent(headers, "webhook-timestamp")
    signed_s = _seconds(time)
    if signed_s is None:
        return
    signed = b".".join((_sent(headers, "webhook-id"), time, body))
    encoded = secret.removeprefix(_TIMED_SECRET)
    # Without its padding, the secret may be Base64 or plain text. A sender may have read it in either way.
    for key in {_decoded(encoded + padding) or secret for padding in (b"", b"=" * (-len(encoded) % 4))}:
        expected = b"v1," + b64encode(hmac.new(key, signed, sha256).digest())
        yield from [_Signature(given, expected, signed_s) for given in _sent(headers, STANDARD).split()]


def _decoded(text: bytes) -> bytes:
    """Return the bytes that a text in Base64 stands for, or b"" if it is no such text."""
    try:
        return b64decode(text, validate=True)
    except Base64Error:
        return b""


def _seconds(text: bytes) -> int | None:
    return int(text) if text.isdigit() and len(text) <= 12 else None


def _sent(headers: Mapping[str, str], name: str) -> bytes:
    """Return the raw bytes of a header. aiohttp has decoded any bytes that are invalid UTF-8 as surrogates."""
    return headers.get(name, "").encode(errors="surrogateescape")
