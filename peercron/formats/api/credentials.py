"""The credentials for HTTP: access tokens, the root credential, and the credential of a run.

- An access token is random and too long to guess. The cluster stores only its digest.
- The root credential needs no token and no leader. It is signed with the cluster's secret. If the cluster has none,
  it is signed with the secret in a node's data directory. Only nodes and their operators have these secrets. The
  credential expires after some minutes, because it may be intercepted.
- The credential of a run is signed with the same secret and names one attempt.

Under `--tls auto`, each of them may end with the pin of the cluster's authority. That part is only for the client.
"""

from __future__ import annotations

import hashlib
import hmac
import re
import secrets
from hashlib import blake2b
from typing import Final

from peercron.first_use import lazy_pattern

TOKEN_BYTES: Final = 20
#: The format of a token, which secret scanners can search for.
TOKEN_PATTERN: Final = r"pcr_[0-9a-f]{40}"
#: The advice for a caller without a token.
CREATE_A_TOKEN: Final = (
    "create one with `peercron token create NAME --scope admin` on a member, as its user in its folder, or with sudo"
)
ROOT: Final = "pcr_root_"
#: How long a root credential is valid. This is also how far the clock of its creator may differ from the clock of
#: the node that checks it.
ROOT_MS: Final = 300_000
_TOKEN = lazy_pattern(TOKEN_PATTERN)
_ROOT_PURPOSE = b"peercron root"
PIN_MARK: Final = ".pin_"
PIN_PATTERN: Final = rf"{re.escape(PIN_MARK)}([A-Za-z0-9_-]{{43}})"
_PINNED = lazy_pattern(f"(.*){PIN_PATTERN}", re.DOTALL)


def with_pin(token: str, pin: str) -> str:
    """Return the token with this pin at its end. An empty pin or token changes nothing."""
    return f"{split_pin(token)[0]}{PIN_MARK}{pin}" if pin and token else token


def split_pin(token: str) -> tuple[str, str]:
    """Return a token without its pin, and the pin or "".

    >>> split_pin(with_pin("pcr_12", "A" * 43))[0], split_pin("pcr_12")
    ('pcr_12', ('pcr_12', ''))
    """
    found = _PINNED.fullmatch(token)
    return (found[1], found[2]) if found else (token, "")


def fresh_token() -> str:
    """Return a new random access token."""
    return f"pcr_{secrets.token_hex(TOKEN_BYTES)}"


def founding_token(secret: bytes, cluster: str) -> str:
    """Return the first access token of a cluster. All nodes with the same secret and cluster name derive the same
    token.
    """
    named = hmac.new(secret, b"peercron first token\0" + cluster.encode(), hashlib.sha256)
    return f"pcr_{named.hexdigest()[: 2 * TOKEN_BYTES]}"


def digest_of(token: str) -> bytes:
    """Return the digest that the cluster stores instead of a token."""
    return hashlib.sha256(split_pin(token)[0].encode("utf-8", "surrogateescape")).digest()


def is_token(text: str) -> bool:
    """Return whether the text has the format of an access token.

    >>> is_token(fresh_token()), is_token("hunter2")
    (True, False)
    """
    return _TOKEN.fullmatch(split_pin(text)[0]) is not None


def root_credential(secret: bytes, cluster: str, now_ms: int) -> str:
    """Return a root credential that is valid for ROOT_MS. `cluster` is the name of the cluster."""
    return _sign_root(secret, cluster, now_ms + ROOT_MS)


def is_root_credential(text: str, secret: bytes, cluster: str, now_ms: int) -> bool:
    """Return whether the text is a valid root credential. Compares in constant time.

    Always returns False if the secret is empty.
    """
    until, _, _ = text.removeprefix(ROOT).partition("_")
    if not (secret and text.startswith(ROOT) and until.isascii() and until.isdigit() and len(until) <= 15):
        return False
    is_right = hmac.compare_digest(
        text.encode("utf-8", "surrogateescape"), _sign_root(secret, cluster, int(until)).encode()
    )
    return is_right and now_ms < int(until) <= now_ms + 2 * ROOT_MS


def _sign_root(secret: bytes, cluster: str, until_ms: int) -> str:
    message = b"\0".join((_ROOT_PURPOSE, cluster.encode(), str(until_ms).encode()))
    return f"{ROOT}{until_ms}_{hmac.new(secret, message, hashlib.sha256).hexdigest()}"


RUN: Final = "pcr_run_"
_RUN_PURPOSE = b"peercron run"


def run_credential(secret: bytes, cluster: str, run_id: str, token: int, *, pin: str = "") -> str:
    """Return the credential of the attempt with this fencing token. The credential contains run id and token.

    >>> run_credential(b"s", "peercron", "7f/1", 42) == run_credential(b"s", "peercron", "7f/1", 43)
    False
    """
    key = blake2b(secret, digest_size=32, person=_RUN_PURPOSE, salt=blake2b(cluster.encode(), digest_size=16).digest())
    named = f"{token} {run_id}".encode("utf-8", "surrogateescape")  # a client may send bytes that are not UTF-8
    signature = blake2b(named, key=key.digest(), digest_size=20, person=_RUN_PURPOSE).hexdigest()
    return f"{RUN}{signature}_{token}_{run_id}{PIN_MARK if pin else ''}{pin}"


def is_run_credential(text: str, secret: bytes, cluster: str, run_id: str, token: int) -> bool:
    """Return whether the text is the credential of this attempt. Compares in constant time."""
    expected = run_credential(secret, cluster, run_id, token)
    return hmac.compare_digest(*(each.encode("utf-8", "surrogateescape") for each in (text, expected)))


def attempt_of_credential(text: str, secret: bytes, cluster: str) -> tuple[str, int] | None:
    """Check the credential of a run. Return the run id and the fencing token in it, or None if it is invalid.

    >>> attempt_of_credential(run_credential(b"s", "peercron", "7f/1", 42), b"s", "peercron")
    ('7f/1', 42)
    """
    named = parse_run_credential(text)
    return named if named is not None and is_run_credential(text, secret, cluster, *named) else None


def parse_run_credential(text: str) -> tuple[str, int] | None:
    """Return the run id and the fencing token in a run's credential, without checking the signature.

    Returns None if the text does not have the format of such a credential.
    """
    _, _, named = text.removeprefix(RUN).partition("_")
    token, _, run_id = named.partition("_")
    if not (text.startswith(RUN) and token.isascii() and token.isdigit() and len(token) <= 18):
        return None
    return run_id, int(token)
