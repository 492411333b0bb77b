"""A job of another user can read the file in PEERCRON_CACERT, and never gets a key with it."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import trustme

from peercron.core.model.task_kinds import CommandTask
from peercron.execution.shepherd import attempt_files
from peercron.execution.shepherd.attempt_files import read_authorities, write_authorities
from tests.execution.conftest import Harness
from tests.execution.guardian.guardian_in_manual_time import launch

AUTHORITY = trustme.CA()
CERTIFICATE = AUTHORITY.cert_pem.bytes().decode()


@pytest.fixture
def ca(tmp_path):
    tmp_path.chmod(0o700)
    path = tmp_path / "ca.pem"
    path.write_text(CERTIFICATE + AUTHORITY.private_key_pem.bytes().decode() + CERTIFICATE)
    return path


@pytest.mark.root
@pytest.mark.skipif(os.getuid() != 0, reason="only root can become another user")
async def test_another_user_reads_the_certificates_while_its_attempt_lasts(tmp_path, ca):
    node = Harness(tmp_path, ca=ca)
    await node.supervisor.start()
    node.lease(60, 61)
    try:
        result = await node.run(CommandTask(shell="echo $PEERCRON_CACERT; grep BEGIN $PEERCRON_CACERT", user="nobody"))
    finally:
        await node.supervisor.close(grace_s=0)
    path, *lines = result.output_tail.splitlines()
    assert lines == ["-----BEGIN CERTIFICATE-----"] * 2
    assert not Path(path).parent.exists()


@pytest.mark.parametrize(
    ("given", "mode", "is_copied"),
    [
        ({}, 0o600, False),
        ({"user": "ann"}, 0o644, True),  # its folder is private
        ({"container": {}}, 0o644, False),  # the engine mounts the file without its folder
        ({"container": {}}, 0o640, True),
    ],
)
def test_only_a_job_that_may_lack_the_right_gets_a_copy(ca, given, mode, is_copied):
    ca.chmod(mode)
    attempt = launch("k", variables={"PEERCRON_CACERT": str(ca)}, **given)
    read_authorities(attempt)
    file = write_authorities(attempt, str(ca.parent))
    path = Path(attempt["variables"]["PEERCRON_CACERT"])
    text = path.read_text()
    if file:
        file.remove()
    assert (text, path.exists()) == ((CERTIFICATE * 2, False) if is_copied else (ca.read_text(), True))


@pytest.mark.parametrize("flaw", ["no file", "no disk"])
def test_without_a_copy_the_job_starts_with_the_original(ca, monkeypatch, flaw):
    if flaw == "no file":
        ca.unlink()
    else:
        monkeypatch.setattr(attempt_files, "PARENTS", [str(ca.parent / "missing")])
    attempt = launch("k", variables={"PEERCRON_CACERT": str(ca)}, user="ann")
    read_authorities(attempt)
    write_authorities(attempt, str(ca.parent))
    assert attempt["variables"] == {"PEERCRON_CACERT": str(ca)}
