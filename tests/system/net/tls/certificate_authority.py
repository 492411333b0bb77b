"""Certificates for tests, in files like those of a node."""

from __future__ import annotations

import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import trustme

from peercron.system.net.tls.certificate_files import CertificateFiles
from peercron.system.net.tls.certificates import NodeCertificates


class Authority:
    """Issues certificates into one folder. A new certificate replaces the one of the same name."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.ca = trustme.CA()
        self.ca_file = folder / "ca.pem"
        self.ca.cert_pem.write_to_path(self.ca_file)

    def issue(self, name: str, *hosts: str, days: float = 30, lifetime_days: float = 90) -> tuple[Path, Path]:
        """Return the files of a new certificate and of its key. With negative `days`, the certificate has expired."""
        end = datetime.now(UTC) + timedelta(days=days)  # noqa: TID251 - OpenSSL goes by the real clock
        issued = self.ca.issue_cert(*hosts, not_before=end - timedelta(days=lifetime_days), not_after=end)
        cert, key = self.folder / f"{name}.pem", self.folder / f"{name}.key"
        cert.write_bytes(b"".join(blob.bytes() for blob in issued.cert_chain_pems))
        issued.private_key_pem.write_to_path(key)
        return cert, key

    def issue_for(self, usage: str, name: str, host: str) -> tuple[Path, Path]:
        """Return the files of a certificate and of its key. `usage` is the only extended key usage."""
        cert, key = self.issue(name, host)
        ca_key, request, extensions = (self.folder / f"{name}.{part}" for part in ("ca", "csr", "ext"))
        self.ca.private_key_pem.write_to_path(ca_key)
        extensions.write_text(f"subjectAltName=DNS:{host}\nextendedKeyUsage={usage}\n")
        sign = ("-CA", self.ca_file, "-CAkey", ca_key, "-extfile", extensions, "-days", "30")
        for command in (
            ("req", "-new", "-key", key, "-subj", f"/CN={host}", "-out", request),
            ("x509", "-req", "-in", request, *sign, "-out", cert),
        ):
            subprocess.run(("openssl", *command), check=True, capture_output=True)
        return cert, key

    def certificates(self, name: str, *hosts: str, **more: Any) -> NodeCertificates:
        """Return the certificates of a node with these host names."""
        return NodeCertificates(CertificateFiles(*self.issue(name, *hosts, **more), self.ca_file, hosts))
