"""The doctor reports a certificate that other nodes refuse, or will soon refuse."""

from __future__ import annotations

from pathlib import Path

import pytest

from peercron.doctor.node.certificates import certificate_findings
from peercron.system.net.tls.certificate_files import CertificateFiles
from peercron.system.net.tls.contexts import MS_PER_DAY
from tests.system.net.tls.certificate_authority import Authority


@pytest.mark.parametrize(
    ("days_left", "found"),
    [
        (15.0, {}),
        (13.5, {"certificate_expires": "warning"}),
        (-0.5, {"certificate_expired": "critical"}),
    ],
)
def test_the_doctor_warns_two_weeks_before_a_certificate_expires(
    tmp_path: Path, days_left: float, found: dict[str, str]
) -> None:
    certificates = Authority(tmp_path).certificates("a", "a")
    now_ms = certificates.current.own.not_after_ms - int(days_left * MS_PER_DAY)
    findings = certificate_findings("node a", certificates, now_ms)
    assert {finding.check: finding.severity.value for finding in findings} == found


def test_a_short_lived_certificate_may_have_few_days_left(tmp_path: Path) -> None:
    certificates = Authority(tmp_path).certificates("a", "a", days=3, lifetime_days=6)
    end_ms = certificates.current.own.not_after_ms
    assert not list(certificate_findings("node a", certificates, end_ms - 2 * MS_PER_DAY))
    assert list(certificate_findings("node a", certificates, end_ms - MS_PER_DAY))


@pytest.mark.processes
def test_a_refused_certificate_and_unusable_new_files_are_reported(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    certificates = authority.certificates("a", "a")
    certificates.problem = "a.pem contains no certificate in PEM format"
    now_ms = certificates.current.own.not_after_ms - 30 * MS_PER_DAY
    (finding,) = certificate_findings("node a", certificates, now_ms)
    assert finding.check == "certificate_not_loaded"
    assert certificates.problem in finding.what
    for_server = type(certificates)(
        CertificateFiles(*authority.issue_for("serverAuth", "a", "a"), authority.ca_file, ("a",))
    )
    (finding,) = certificate_findings("node a", for_server, now_ms)
    assert (finding.check, finding.severity.value) == ("certificate_refused", "critical")
    assert not list(certificate_findings("node a", None, now_ms))
