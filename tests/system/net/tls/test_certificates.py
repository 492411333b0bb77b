"""A node checks its certificate as other members will, and loads it again when the files change."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from peercron.errors import ConfigError
from peercron.system.config.settings import load
from peercron.system.net.tls import certificate_files
from peercron.system.net.tls import certificates as module
from peercron.system.net.tls.certificate_files import CertificateFiles
from peercron.system.net.tls.certificates import NodeCertificates
from tests.polling import until
from tests.system.net.tls.certificate_authority import Authority


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


def test_a_good_certificate_is_accepted_by_other_members(authority: Authority) -> None:
    assert authority.certificates("a", "a.example.org", "10.0.0.1").current.refusal == ""


def test_the_reason_says_why_other_members_refuse_a_certificate(authority: Authority) -> None:
    assert "has expired" in authority.certificates("a", "a", days=-1).current.refusal
    files = authority.issue("a", "a")
    assert (
        "not valid for 'b'" in NodeCertificates(CertificateFiles(*files, authority.ca_file, ("a", "b"))).current.refusal
    )
    (authority.folder / "other").mkdir()
    other = Authority(authority.folder / "other")
    assert "issuer" in NodeCertificates(CertificateFiles(*files, other.ca_file, ("a",))).current.refusal


@pytest.mark.processes
@pytest.mark.parametrize(("usage", "role"), [("serverAuth", "as a client"), ("clientAuth", "as a server")])
def test_a_certificate_must_suit_both_purposes(authority: Authority, usage: str, role: str) -> None:
    files = authority.issue_for(usage, "a", "a")
    refusal = NodeCertificates(CertificateFiles(*files, authority.ca_file, ("a",))).current.refusal
    assert role in refusal
    assert "must allow serverAuth and clientAuth" in refusal


def test_an_unusable_file_is_named_with_its_cause(authority: Authority) -> None:
    cert, key = authority.issue("a", "a")
    _, foreign_key = authority.issue("b", "b")
    for files, reason in (
        ((key, key, None), f"{key} contains no certificate in PEM format"),
        ((cert, foreign_key, None), "the key does not belong to the certificate"),
        ((cert, key, key), f"{key} contains no certificate in PEM format"),
        ((cert.with_name("none"), key, None), "No such file"),
    ):
        with pytest.raises(ConfigError) as caught:
            NodeCertificates(CertificateFiles(*files, ("a",)))
        assert reason in str(caught.value)


async def test_a_renewed_certificate_is_loaded_and_a_damaged_one_is_not(
    authority: Authority, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "CHECK_S", 0.001)
    certificates = authority.certificates("a", "a", days=5)
    first = certificates.current
    watching = asyncio.create_task(certificates.watch())
    (tmp_path / "a.pem").write_text("half of a cert")
    await until(lambda: certificates.problem)
    assert certificates.current is first
    authority.issue("a", "a", days=50)
    await until(lambda: not certificates.problem and certificates.current is not first)
    watching.cancel()
    assert 44 < certificates.days_left(first.own.not_after_ms) < 46


async def test_files_that_become_readable_are_loaded(
    authority: Authority, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A script may write the files first, and change their owner later. Their size and time then stay the same."""
    monkeypatch.setattr(module, "CHECK_S", 0.01)
    certificates = authority.certificates("a", "a")
    before, read, reads = certificates.current, certificate_files.read_certificates, list[str]()

    def refuse(pem: str) -> None:
        reads.append(pem)
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(certificate_files, "read_certificates", refuse)
    watching = asyncio.create_task(certificates.watch())
    authority.issue("a", "a")
    await until(lambda: len(reads) > 2)
    assert certificates.current is before
    assert [record.message for record in caplog.records] == ["certificate_not_loaded"]
    monkeypatch.setattr(certificate_files, "read_certificates", read)
    await until(lambda: certificates.current is not before)
    assert certificates.problem == ""
    watching.cancel()


async def test_a_reload_on_request_reads_the_files_even_if_they_seem_unchanged(authority: Authority) -> None:
    certificates = authority.certificates("a", "a")
    first = certificates.current
    watching = asyncio.create_task(certificates.watch())
    certificates.reload()
    await until(lambda: certificates.current is not first)
    watching.cancel()


@pytest.mark.parametrize(
    ("http", "refused"), [("a:8400", False), ("0.0.0.0:8400", False), ("127.0.0.1:8400", False), ("b:8400", True)]
)
def test_the_certificate_must_name_every_host_that_other_members_use(
    authority: Authority, http: str, refused: bool
) -> None:
    cert, key = authority.issue("a", "a")
    flags = {"peers": "a:7400,c:7400", "self": "a:7400", "http": http, "insecure": True}
    files = {"tls_cert": str(cert), "tls_key": str(key), "tls_ca": str(authority.ca_file)}
    certificates = NodeCertificates.of(load(flags | files, {}))
    assert certificates is not None
    assert bool(certificates.current.refusal) == refused
