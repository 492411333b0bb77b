"""Certificates are read as OpenSSL reads them. A chain is valid until one of its certificates expires."""

from __future__ import annotations

import ssl
from pathlib import Path

from peercron.system.net.tls.x509 import Certificate, first_to_expire, read_certificates
from tests.system.net.tls.certificate_authority import Authority


def test_the_lifetime_is_the_one_that_openssl_reads(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    # In a certificate, dates from 2050 on have another format.
    for path in (authority.issue("a", "a")[0], authority.issue("b", "b", days=20_000)[0], authority.ca_file):
        found = read_certificates(path.read_text())[0]
        expected = ssl._ssl._test_decode_cert(str(path))  # type: ignore[attr-defined]
        assert found.not_before_ms == ssl.cert_time_to_seconds(expected["notBefore"]) * 1_000
        assert found.not_after_ms == ssl.cert_time_to_seconds(expected["notAfter"]) * 1_000
    own, root = (read_certificates(path.read_text())[0] for path in (tmp_path / "a.pem", authority.ca_file))
    assert own.issuer == root.subject == root.issuer != own.subject


def test_the_first_certificate_of_the_chain_to_expire_counts() -> None:
    def certificate(issuer: str, subject: str, end: int) -> Certificate:
        return Certificate(issuer.encode(), subject.encode(), 0, end)

    own, middle, root = certificate("m", "n", 9), certificate("r", "m", 5), certificate("r", "r", 7)
    unrelated = certificate("x", "x", 1)
    assert first_to_expire([own, middle], [unrelated, root]) is middle
    assert first_to_expire([own], [unrelated]) is own
    renewed = certificate("r", "r", 20)
    assert first_to_expire([middle._replace(not_after_ms=30)], [root, renewed]) is renewed
    assert first_to_expire([certificate("a", "b", 2), certificate("b", "a", 1)], []).not_after_ms == 1, (
        "a cycle of issuers causes no endless loop"
    )
