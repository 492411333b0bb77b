"""Keeps the settings of this machine out of the tests."""

from __future__ import annotations

from pathlib import Path

import pytest

from peercron.cli.jobs.crontab import old_hosts
from peercron.system.host import pam_files
from tests.reserved_ports import free_port


@pytest.fixture(autouse=True)
def etc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the folder that stands for /etc with the settings of PAM. It does not exist yet."""
    monkeypatch.setattr(pam_files, "ROOT", str(tmp_path / "host"))
    return tmp_path / "host/etc"


@pytest.fixture(autouse=True)
def resolver(monkeypatch: pytest.MonkeyPatch) -> dict[str, set[str]]:
    """Return the addresses of hosts by their name. A command without an address reaches no cluster."""
    addresses: dict[str, set[str]] = {}
    monkeypatch.setattr(old_hosts, "_resolved", lambda host: addresses.get(host, set()))
    monkeypatch.setenv("PEERCRON_ADDR", f"127.0.0.1:{free_port()}")
    return addresses
