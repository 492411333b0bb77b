"""Findings of `peercron doctor` about the TLS certificate of this node."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.net.tls.contexts import MS_PER_DAY
from peercron.units import format_instant
from peercron.views.findings import Finding, critical, warning

#: The doctor warns if the time left is below both limits: this number of days, and this share of the certificate's
#: lifetime.
DAYS_LEFT_MIN: Final = 14
LIFETIME_LEFT_MIN: Final = 0.2


def certificate_findings(where: str, certificates: NodeCertificates | None, now_ms: int) -> Iterator[Finding]:
    """Yield what is wrong with the certificate. `now_ms`: wall clock, UTC."""
    if certificates is None:
        return
    current, days_left, file = certificates.current, certificates.days_left(now_ms), certificates.name
    advice = "renew the certificate; the node loads the new files by itself"
    until = format_instant(current.expires_first.not_after_ms)
    lifetime_days = (current.own.not_after_ms - current.own.not_before_ms) / MS_PER_DAY
    if days_left <= 0:
        what = f"the certificate {file} or one of its issuers expired on {until}: other nodes refuse it"
        yield critical("certificate_expired", where, what, advice)
    elif current.refusal:
        yield critical("certificate_refused", where, f"the certificate {file}: {current.refusal}", "replace it")
    elif days_left < min(DAYS_LEFT_MIN, LIFETIME_LEFT_MIN * lifetime_days):
        what = f"the certificate {file} or one of its issuers expires in {days_left:.1f} days, on {until}"
        yield warning("certificate_expires", where, what, advice)
    if certificates.problem:
        what = f"{certificates.problem}; the node keeps using its old certificate"
        yield warning("certificate_not_loaded", where, what, "correct the files; the node loads them by itself")
