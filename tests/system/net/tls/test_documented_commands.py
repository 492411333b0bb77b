"""The commands in docs/reference/tls-rules.md make certificates that members accept from each other."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from peercron.system.net.tls.certificate_files import CertificateFiles
from peercron.system.net.tls.certificates import NodeCertificates
from tests.style.docs_pages import code_blocks

pytestmark = pytest.mark.processes


def test_the_documented_commands_make_certificates_that_members_accept(tmp_path: Path) -> None:
    blocks = code_blocks("docs/reference/tls-rules.md", "sh")
    script = next(block.text for block in blocks if "openssl req" in block.text)
    subprocess.run(["bash", "-euc", script], cwd=tmp_path, check=True, capture_output=True)
    for node in "abc":
        cert, key, ca = (tmp_path / name for name in (f"{node}.pem", f"{node}.key", "ca.pem"))
        assert NodeCertificates(CertificateFiles(cert, key, ca, (node,))).current.refusal == ""
        # Other programs check certificates as strictly as this from Python 3.13 on.
        subprocess.run(["openssl", "verify", "-x509_strict", "-CAfile", ca, cert], check=True, capture_output=True)
