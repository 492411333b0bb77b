"""The certificate of a node from the files of --tls-cert, --tls-key and --tls-ca."""

from __future__ import annotations

import ssl
from collections.abc import Iterable
from pathlib import Path

from peercron.errors import ConfigError, Problem
from peercron.system.net.tls.contexts import Loaded, build_contexts
from peercron.system.net.tls.verification import verifying_context
from peercron.system.net.tls.x509 import Certificate, read_certificates


class CertificateFiles:
    """Implements `certificates.Source`. Without `ca`, the roots of the host are trusted.

    `hosts`: the names or IP addresses at which other members reach this node.
    """

    pin = authorities = ""

    def __init__(self, cert: Path, key: Path, ca: Path | None, hosts: tuple[str, ...]) -> None:
        self.name = str(cert)
        self._cert, self._key, self._ca, self._hosts = cert, key, ca, hosts

    def version(self) -> object:
        return [_version(path) for path in (self._cert, self._key, self._ca) if path is not None]

    def set_addresses(self, addresses: Iterable[str]) -> None:
        pass

    def is_due(self) -> bool:
        return False

    def load(self, *, is_first: bool) -> Loaded:
        own = _certificates("--tls-cert", self._cert)
        trusted = _certificates("--tls-ca", self._ca) if self._ca is not None else []

        def load_chain(context: ssl.SSLContext) -> None:
            try:
                context.load_cert_chain(self._cert, self._key, None if is_first else _refuse_passphrase)
            except (ssl.SSLError, OSError, ValueError) as error:
                reason = "the key does not belong to the certificate" if "MISMATCH" in str(error) else str(error)
                message = f"cannot use {self._cert} with the key {self._key}: {reason}"
                raise ConfigError([Problem("--tls-cert", message)]) from error

        return build_contexts(self._context, load_chain, own, trusted, self._hosts)

    def _context(self, purpose: ssl.Purpose) -> ssl.SSLContext:
        """Return a context that trusts the roots of --tls-ca, or else those of the host."""
        try:
            context = verifying_context(self._ca, purpose)
        except (ssl.SSLError, OSError) as error:
            raise ConfigError([Problem("--tls-ca", f"cannot use {self._ca}: {error}")]) from error
        if self._ca is None:
            context.load_default_certs(purpose)
        return context


def _certificates(option: str, path: Path) -> list[Certificate]:
    try:
        found = read_certificates(path.read_text(encoding="ascii", errors="replace"))
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise ConfigError([Problem(option, f"cannot read the certificate {path}: {reason}")]) from error
    if not found:
        raise ConfigError([Problem(option, f"{path} contains no certificate in PEM format")])
    return found


def _version(path: Path) -> tuple[int, int, int] | None:
    """Return (inode, size, mtime) to detect that the file was written or replaced, or None if `stat` fails."""
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_ino, found.st_size, found.st_mtime_ns


def _refuse_passphrase() -> str:
    """Refuse a renewed key that has a passphrase, because the node has no terminal to ask for the passphrase."""
    raise ValueError("the key has a passphrase, and a running node cannot ask for it")
