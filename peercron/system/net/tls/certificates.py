"""The certificate of this node: loads it from its source, and again when it changes or is due for renewal."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, Protocol

from peercron.clock import SystemClock
from peercron.errors import ConfigError
from peercron.system import periodic
from peercron.system.net.address import is_loopback, split_address
from peercron.system.net.tls.certificate_files import CertificateFiles
from peercron.system.net.tls.contexts import MS_PER_DAY, Loaded

log = logging.getLogger(__name__)

#: The files of --tls-cert, --tls-key and --tls-ca are checked for changes this often.
CHECK_S: Final = 10.0


class TlsSettings(Protocol):
    """The settings that this module uses."""

    @property
    def tls(self) -> str: ...
    @property
    def tls_names(self) -> tuple[str, ...]: ...
    @property
    def secrets(self) -> tuple[bytes, ...]: ...
    @property
    def cluster(self) -> str: ...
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


class Source(Protocol):
    """The origin of a node's certificate: files, or the node itself."""

    #: Follows the words "the certificate" in messages.
    name: str
    #: The pin of the authority that the node has derived, and all derived authorities as PEM. Empty: there is none.
    pin: str
    authorities: str

    def version(self) -> object:
        """Return a value that changes when somebody replaces the certificate, or None if nobody can. May block."""

    def set_addresses(self, addresses: Iterable[str]) -> None:
        """Name these IP addresses in the certificate too, instead of those of the last call, if this node issues it."""

    def is_due(self) -> bool:
        """Return whether `load` must renew the certificate now."""

    def load(self, *, is_first: bool) -> Loaded:
        """Return the certificate. Raises ConfigError if it cannot be used."""


class NodeCertificates:
    """The certificate of a node and its TLS contexts. New connections use the certificate that was loaded last.

    Raises:
        ConfigError: the certificate cannot be used.
    """

    def __init__(self, source: Source) -> None:
        self._source = source
        self.name, self.pin, self.authorities = source.name, source.pin, source.authorities
        self._reload = asyncio.Event()
        self._version = source.version()
        self._current = source.load(is_first=True)
        #: Why the changed files cannot be used, or "". While there is a problem, the node keeps the old certificate.
        self.problem = ""
        self._log_refusal()

    @classmethod
    def of(cls, settings: TlsSettings, wall_ms: Callable[[], int] | None = None) -> NodeCertificates | None:
        """Load or issue the certificate that a node's settings ask for. Return None if the node uses no TLS."""
        if settings.tls != "auto" and settings.tls_cert is None:
            return None
        host, http_host = split_address(settings.self_address)[0], split_address(settings.http_advertised)[0]
        if settings.tls_cert is None or settings.tls_key is None:
            from peercron.system.net.tls.issued_certificate import IssuedCertificate  # loads `cryptography`

            names = (host, http_host, *settings.tls_names)
            return cls(IssuedCertificate(settings.secrets, settings.cluster, names, wall_ms or SystemClock().wall_ms))
        # If `http_host` is a loopback address, other members do not connect to it, so the certificate need not name it.
        hosts = (host,) if http_host == host or is_loopback(http_host) else (host, http_host)
        return cls(CertificateFiles(settings.tls_cert, settings.tls_key, settings.tls_ca, hosts))

    @property
    def current(self) -> Loaded:
        """The certificate for a new connection. One that is due is renewed here, so no jump of the clock outruns it."""
        if self._source.is_due():
            try:
                self._current = self._source.load(is_first=False)
            except OSError as error:  # no file descriptor is left, for example; the next connection tries again
                self._keep_old(f"cannot issue a certificate: {error.strerror or error}")
            else:
                self.problem = ""
                log.debug("certificate_issued")
        return self._current

    def http_server_at(self, address: str) -> ssl.SSLContext:
        """Return the context for a new HTTP connection to this IP address of the host. Raises OSError."""
        loaded = self.current
        return loaded.http_servers[address]() if address in loaded.http_servers else loaded.http_server

    def set_addresses(self, addresses: Iterable[str]) -> None:
        """Note all IP addresses at which the node listens. Commands on its host find it there."""
        self._source.set_addresses(addresses)

    def days_left(self, now_ms: int) -> float:
        """Return the days until the certificate or one of its issuers expires. Negative: one of them has expired."""
        return (self.current.expires_first.not_after_ms - now_ms) / MS_PER_DAY

    def reload(self) -> None:
        """Read the files now, even if they seem unchanged."""
        self._reload.set()

    async def watch(self) -> None:
        """Read the files again when they change, and every CHECK_S seconds while they cannot be used."""
        while self._version is not None:
            await periodic.pause(CHECK_S, unless=self._reload.wait)
            version = await asyncio.to_thread(self._source.version)
            if self._reload.is_set() or version != self._version or self.problem:
                self._reload.clear()
                self._version = version
                await self._load_again()

    async def _load_again(self) -> None:
        try:
            self._current = await asyncio.to_thread(self._source.load, is_first=False)
        except ConfigError as error:
            # Perhaps only one of the files has been replaced so far, or this node has no permission to read them yet.
            self._keep_old("; ".join(problem.message for problem in error.problems))
            return
        self.problem = ""
        log.info("certificate_loaded", extra={"file": self.name})
        self._log_refusal()

    def _keep_old(self, problem: str) -> None:
        before, self.problem = self.problem, problem
        if problem != before:
            log.warning("certificate_not_loaded", extra={"reason": f"{problem}; the old certificate stays in use"})

    def _log_refusal(self) -> None:
        if self._current.refusal:
            log.error("certificate_refused", extra={"file": self.name, "reason": self._current.refusal})
