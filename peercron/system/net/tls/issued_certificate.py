"""The certificate that a node issues for itself under `--tls auto`. Its key is never written to a disk.

The certificate follows from the secret, the node's names and the period in which the clock is. So a restart gives the
same one, without a file that could be damaged or lost.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Final

from peercron.system import linux
from peercron.system.net.tls.authority import Authority
from peercron.system.net.tls.contexts import MS_PER_DAY, Loaded, build_contexts
from peercron.system.net.tls.x509 import read_certificates

#: The certificate is renewed whenever the time since 1970 is a multiple of this.
PERIOD_MS: Final = 30 * MS_PER_DAY
#: A certificate begins this long before its period, because the clocks of other hosts may be behind.
EARLY_MS: Final = MS_PER_DAY
#: It ends this long after the beginning of its period.
LIFETIME_MS: Final = 90 * MS_PER_DAY
LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")


class IssuedCertificate:
    """Implements `certificates.Source`.

    Args:
        secrets: the secret whose authority issues the certificate, and any second one. That of the second is trusted
            too, and vouches for the first. So a client needs to know only one of them.
        cluster: the name of the cluster.
        hosts: the names and IP addresses in the certificate, besides those of loopback.
        wall_ms: the clock, in UTC.
    """

    name = "of --tls auto"

    def __init__(
        self, secrets: Sequence[bytes], cluster: str, hosts: Iterable[str], wall_ms: Callable[[], int]
    ) -> None:
        self._issuer, *others = (Authority(secret, cluster) for secret in secrets)
        self._chain = "".join(other.vouch_for(self._issuer) for other in others)
        # Some clients drop the final dot of a name before they compare it.
        self._hosts = frozenset(form for host in (*hosts, *LOOPBACK) for form in (host, host.rstrip(".")))
        #: The addresses at which the node listens, unless they are among the hosts.
        self._addresses: frozenset[str] = frozenset()
        self._wall_ms = wall_ms
        #: The period and the addresses of the last certificate.
        self._issued: tuple[int, frozenset[str]] | None = None
        self.pin = self._issuer.pin
        self.authorities = "".join(each.pem for each in (self._issuer, *others))

    def version(self) -> object:
        return None

    def set_addresses(self, addresses: Iterable[str]) -> None:
        self._addresses = frozenset(addresses) - self._hosts

    def is_due(self) -> bool:
        return self._issued != (self._period_ms(), self._addresses)

    def load(self, *, is_first: bool) -> Loaded:
        period_ms = self._period_ms()
        loaded = self._load_for(self._hosts | self._addresses, period_ms)
        if self._addresses:
            # DHCP and containers change addresses. A browser gets a certificate with only the one that it asks for.
            of_names = self._load_for(self._hosts, period_ms).http_server
            servers = {each: cache(partial(self._http_server, each, period_ms, of_names)) for each in self._addresses}
            loaded = replace(loaded, http_server=of_names, http_servers=servers)
        self._issued = period_ms, self._addresses
        return loaded

    def _http_server(self, address: str, period_ms: int, of_names: ssl.SSLContext) -> ssl.SSLContext:
        """Return the context for connections to an address. A client that names a host (SNI) gets `of_names`."""

        def choose(connection: ssl.SSLSocket | ssl.SSLObject, name: str | None, _: ssl.SSLContext) -> None:
            if name not in (None, address):
                connection.context = of_names

        server = self._load_for(self._hosts | {address}, period_ms).http_server
        server.sni_callback = choose
        return server

    def _period_ms(self) -> int:
        """Return the beginning of the present period."""
        return self._wall_ms() // PERIOD_MS * PERIOD_MS

    def _load_for(self, hosts: Iterable[str], period_ms: int) -> Loaded:
        certificate, key = self._issuer.issue(sorted(hosts), period_ms - EARLY_MS, period_ms + LIFETIME_MS)
        # `ssl` reads keys only from files.
        with open(linux.file_in_memory((key + certificate + self._chain).encode()), "rb") as file:
            return build_contexts(
                lambda purpose: ssl.create_default_context(purpose, cadata=self.authorities),
                lambda context: context.load_cert_chain(f"/proc/self/fd/{file.fileno()}"),
                read_certificates(certificate),
                trusted=(),
                hosts=(),
            )
