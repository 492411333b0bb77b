"""Keeps the settings of this machine out of the tests."""

from __future__ import annotations

from pathlib import Path

import pytest

from peercron.system.host import pam_files


@pytest.fixture(autouse=True)
def etc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the folder that stands for /etc with the settings of PAM. It does not exist yet."""
    monkeypatch.setattr(pam_files, "ROOT", str(tmp_path / "host"))
    return tmp_path / "host/etc"
