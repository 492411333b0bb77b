"""The certificate of this node: loads it, checks that other members accept it, and loads it again when it changes."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from peercron.errors import ConfigError, Problem
from peercron.system.net.address import is_loopback, split_address
from peercron.system.net.tls.handshake_errors import HandshakeObject, reason_of
from peercron.system.net.tls.x509 import Certificate, first_to_expire, read_certificates

log = logging.getLogger(__name__)

#: The files of --tls-cert, --tls-key and --tls-ca are checked for changes this often.
CHECK_S: Final = 10.0
#: Maximum number of `do_handshake` calls per side when this node tests its certificate in a handshake with itself. A
#: normal handshake finishes in fewer calls.
HANDSHAKE_ROUNDS: Final = 10
MS_PER_DAY: Final = 86_400_000


class TlsSettings(Protocol):
    """The settings that this module uses."""

    @property
    def tls_cert(self) -> Path | None: ...
    @property
    def tls_key(self) -> Path | None: ...
    @property
    def tls_ca(self) -> Path | None: ...
    @property
    def self_address(self) -> str: ...
    @property
    def http_advertised(self) -> str: ...


@dataclass(frozen=True, slots=True)
class Loaded:
    """The certificates and TLS contexts from the last successful reading of the files."""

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


class NodeCertificates:
    """The certificate of a node and its TLS contexts. New connections use the certificate that was loaded last.

    Args:
        cert, key, ca: the files of --tls-cert, --tls-key and --tls-ca. Without `ca`, the roots of the host are trusted.
        hosts: the names or IP addresses at which other members reach this node.

    Raises:
        ConfigError: a file cannot be used.
    """

    def __init__(self, cert: Path, key: Path, ca: Path | None, hosts: tuple[str, ...]) -> None:
        self.cert = cert
        self._key, self._ca, self._hosts = key, ca, hosts
        self._reload = asyncio.Event()
        self._versions = self._file_versions()
        self.current = self._load()
        #: Why the changed files cannot be used, or "". While there is a problem, the node keeps the old certificate.
        self.problem = ""
        self._log_refusal()

    @classmethod
    def of(cls, settings: TlsSettings) -> NodeCertificates | None:
        """Load the certificate that a node's settings name. Return None if the node uses no TLS."""
        if settings.tls_cert is None or settings.tls_key is None:
            return None
        host, http_host = split_address(settings.self_address)[0], split_address(settings.http_advertised)[0]
        # If `http_host` is a loopback address, other members do not connect to it, so the certificate need not name it.
        hosts = (host,) if http_host == host or is_loopback(http_host) else (host, http_host)
        return cls(settings.tls_cert, settings.tls_key, settings.tls_ca, hosts)

    def days_left(self, now_ms: int) -> float:
        """Return the days until the certificate or one of its issuers expires. Negative: one of them has expired."""
        return (self.current.expires_first.not_after_ms - now_ms) / MS_PER_DAY

    def reload(self) -> None:
        """Read the files now, even if they seem unchanged."""
        self._reload.set()

    async def watch(self) -> None:
        """Read the files again when they change, and every CHECK_S seconds while they cannot be used. Runs for ever."""
        while True:
            try:
                async with asyncio.timeout(CHECK_S):
                    await self._reload.wait()
            except TimeoutError:
                pass
            versions = await asyncio.to_thread(self._file_versions)
            if self._reload.is_set() or versions != self._versions or self.problem:
                self._reload.clear()
                self._versions = versions
                await self._load_again()

    async def _load_again(self) -> None:
        try:
            self.current = await asyncio.to_thread(self._load, _refuse_passphrase)
        except ConfigError as error:
            # Perhaps only one of the files has been replaced so far, or this node has no permission to read them yet.
            before, self.problem = self.problem, "; ".join(problem.message for problem in error.problems)
            if self.problem != before:
                reason = f"{self.problem}; the old certificate stays in use"
                log.warning("certificate_not_loaded", extra={"reason": reason})
            return
        self.problem = ""
        log.info("certificate_loaded", extra={"file": str(self.cert)})
        self._log_refusal()

    def _log_refusal(self) -> None:
        if self.current.refusal:
            log.error("certificate_refused", extra={"file": str(self.cert), "reason": self.current.refusal})

    def _file_versions(self) -> list[tuple[int, int, int] | None]:
        return [_version(path) for path in (self.cert, self._key, self._ca) if path is not None]

    def _load(self, passphrase: Callable[[], str] | None = None) -> Loaded:
        own = _certificates("--tls-cert", self.cert)
        trusted = _certificates("--tls-ca", self._ca) if self._ca is not None else []
        peer_server, http_server = (self._context(ssl.Purpose.CLIENT_AUTH) for _ in range(2))
        peer_client, http_client = (self._context(ssl.Purpose.SERVER_AUTH) for _ in range(2))
        try:
            for context in (peer_server, peer_client, http_server):
                context.load_cert_chain(self.cert, self._key, passphrase)
        except (ssl.SSLError, OSError, ValueError) as error:
            reason = "the key does not belong to the certificate" if "MISMATCH" in str(error) else str(error)
            message = f"cannot use {self.cert} with the key {self._key}: {reason}"
            raise ConfigError([Problem("--tls-cert", message)]) from error
        peer_server.verify_mode = ssl.CERT_REQUIRED
        refusals = (_refusal(peer_server, peer_client, host) for host in self._hosts)
        return Loaded(
            peer_server=peer_server,
            peer_client=peer_client,
            http_server=http_server,
            http_client=http_client,
            expires_first=first_to_expire(own, trusted),
            own=own[0],
            refusal=next(filter(None, refusals), ""),
        )

    def _context(self, purpose: ssl.Purpose) -> ssl.SSLContext:
        """Return a context that trusts the roots of --tls-ca, or else those of the host."""
        try:
            context = ssl.create_default_context(purpose, cafile=self._ca)
        except (ssl.SSLError, OSError) as error:
            raise ConfigError([Problem("--tls-ca", f"cannot use {self._ca}: {error}")]) from error
        if self._ca is None:
            context.load_default_certs(purpose)
        context.sslobject_class = HandshakeObject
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
