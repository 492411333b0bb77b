"""Encrypts stored secrets with AES-256-GCM, under keys that are derived from the secrets of the cluster.

The derivation and the associated data must never change, because backups depend on them. The name of the cluster is no
part of them, so that a backup can be restored under another name.
"""

from __future__ import annotations

import hashlib
import hmac
import os
from collections.abc import Sequence
from functools import lru_cache
from typing import Final

from peercron.core.model.secrets import KEY_ID_BYTES, NO_SCRYPT, NONCE_BYTES, WITHOUT_SCRYPT, Ciphertext
from peercron.system.host.references import Unresolved
from peercron.system.service_steps import advised, change_setting

#: Everybody who has a snapshot can test guesses of the cluster's secret against it.
CLUSTER_SECRET_BYTES_MIN: Final = 32
_SALT: Final = b"peercron stored secrets"


class NoScrypt(Unresolved):
    """This host cannot derive a key."""

    def __init__(self) -> None:
        super().__init__(f"{NO_SCRYPT}; {WITHOUT_SCRYPT}")


class SecretKey:
    """The key of one secret of the cluster. Deriving it takes about 50 ms, so get it from `key_of`. Raises NoScrypt."""

    def __init__(self, secret: bytes) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # imported here, because it loads slowly

        try:
            derived = hashlib.scrypt(secret, salt=_SALT, n=2**14, r=8, p=1, dklen=64 + KEY_ID_BYTES)
        except (AttributeError, ValueError):  # Python was built without it, or no provider of OpenSSL offers it
            raise NoScrypt from None
        self._cipher, self._digest_key, self.id = AESGCM(derived[:32]), derived[32:64], derived[64:]

    def encrypt(self, value: str, *, namespace: str, name: str) -> Ciphertext:
        nonce = os.urandom(NONCE_BYTES)
        return Ciphertext(self.id, nonce, self._cipher.encrypt(nonce, value.encode(), f"{namespace}/{name}".encode()))

    def decrypt(self, ciphertext: Ciphertext, *, namespace: str, name: str) -> str | None:
        """Return the value, or None if the ciphertext was changed, or was made for another name or by another key."""
        from cryptography.exceptions import InvalidTag

        try:
            return self._cipher.decrypt(ciphertext.nonce, ciphertext.data, f"{namespace}/{name}".encode()).decode()
        except (InvalidTag, ValueError):
            return None

    def digest(self, data: bytes) -> bytes:
        """Return a digest against which nobody can test guesses without the key."""
        return hmac.digest(self._digest_key, data, "sha256")[:16]


@lru_cache(maxsize=8)
def key_of(secret: bytes) -> SecretKey:
    return SecretKey(secret)


def has_scrypt() -> bool:
    """Return whether this host can derive keys. This takes microseconds."""
    try:
        hashlib.scrypt(_SALT, salt=_SALT, n=2, r=1, p=1)
    except (AttributeError, ValueError):
        return False
    return True


def can_encrypt(secrets: Sequence[bytes]) -> bool:
    """Return whether a node with these secrets, its own first, may store values."""
    return bool(secrets) and len(secrets[0]) >= CLUSTER_SECRET_BYTES_MIN


def decrypt(secrets: Sequence[bytes], ciphertext: Ciphertext | None, *, namespace: str, name: str) -> str:
    """Return the value of a stored secret. Raises Unresolved, which says what to do. None: there is no such row."""
    what, command = f"secret {namespace}/{name}", f"peercron secret set {namespace}/{name}"
    if ciphertext is None:
        raise Unresolved(f"{what} does not exist; store it: {command}")
    try:
        key = next((key for key in map(key_of, secrets) if key.id == ciphertext.key_id), None)
    except NoScrypt as error:
        raise Unresolved(f"{what} cannot be read: {error}") from None
    if key is None:
        advice = f"give the members that one as --second-secret-file, or store the value again: {command}"
        reason = f"{what} is encrypted with another secret of the cluster; {advice}"
        raise Unresolved(advised(reason, change_setting("--second-secret-file")))
    if (value := key.decrypt(ciphertext, namespace=namespace, name=name)) is None:
        raise Unresolved(f"{what} is damaged; store it again: {command}")
    return value
