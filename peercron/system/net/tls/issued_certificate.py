"""The certificate that a node issues for itself under `--tls auto`. Its key is never written to a disk."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from peercron.system import linux
from peercron.system.net.tls.authority import Authority
from peercron.system.net.tls.contexts import MS_PER_DAY, Loaded, build_contexts
from peercron.system.net.tls.x509 import read_certificates

#: A certificate begins this long before it is issued, because the clocks of other hosts may be behind.
EARLY_MS: Final = MS_PER_DAY
LIFETIME_MS: Final = 90 * MS_PER_DAY
RENEW_AFTER_MS: Final = 30 * MS_PER_DAY
#: If the clock is set back by more than this, the certificate is issued again: its beginning may be in the future.
SET_BACK_MS: Final = 60_000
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
        self._hosts: dict[str, None] = {}
        self._wall_ms = wall_ms
        #: When the certificate was issued. None: there is none for these hosts yet.
        self._issued_ms: int | None = None
        self.add_hosts((*hosts, *LOOPBACK))
        self.pin = self._issuer.pin
        self.authorities = "".join(each.pem for each in (self._issuer, *others))

    def version(self) -> object:
        return None

    def add_hosts(self, hosts: Iterable[str]) -> None:
        # Some clients drop the final dot of a name before they compare it.
        more = dict.fromkeys(form for host in hosts for form in (host, host.rstrip(".")))
        if more.keys() - self._hosts.keys():
            self._hosts, self._issued_ms = self._hosts | more, None

    def is_due(self) -> bool:
        return self._issued_ms is None or not -SET_BACK_MS <= self._wall_ms() - self._issued_ms < RENEW_AFTER_MS

    def load(self, *, is_first: bool) -> Loaded:
        now_ms = self._wall_ms()
        certificate, key = self._issuer.issue(self._hosts, now_ms - EARLY_MS, now_ms + LIFETIME_MS)
        # `ssl` reads keys only from files.
        with open(linux.file_in_memory((key + certificate + self._chain).encode()), "rb") as file:
            loaded = build_contexts(
                lambda purpose: ssl.create_default_context(purpose, cadata=self.authorities),
                lambda context: context.load_cert_chain(f"/proc/self/fd/{file.fileno()}"),
                read_certificates(certificate),
                trusted=(),
                hosts=(),
            )
        self._issued_ms = now_ms
        return loaded
