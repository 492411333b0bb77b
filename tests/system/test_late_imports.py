"""A late import never mixes two releases."""

from __future__ import annotations

import sys

import pytest

from peercron.system import late_imports
from peercron.system.host import installation
from peercron.system.late_imports import NotLoaded, load


@pytest.fixture
def lib(tmp_path, monkeypatch):
    (tmp_path / "yarl-1.dist-info").mkdir()
    (tmp_path / "late_module.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(installation, "AT_START", installation.installed())
    monkeypatch.setattr(late_imports, "_sound", None)
    yield tmp_path
    sys.modules.pop("late_module", None)


async def test_other_libraries_may_change(lib):
    (lib / "django-6.dist-info").mkdir()
    await load("late_module")
    assert "late_module" in sys.modules


async def test_nothing_is_imported_after_an_upgrade_but_what_was_loaded_stays(lib, monkeypatch):
    monkeypatch.setattr(installation, "VERSION_FILE", lib / "late_module.py")
    with pytest.raises(NotLoaded, match="replaced or deleted"):
        await load("late_module")
    assert "late_module" not in sys.modules
    await load("peercron.errors")


async def test_a_module_is_not_used_if_an_upgrade_came_during_its_import(lib):
    (lib / "late_module.py").write_text(f"import os\nos.rmdir({str(lib / 'yarl-1.dist-info')!r})")
    for _ in range(2):
        with pytest.raises(NotLoaded, match="replaced or deleted"):
            await load("late_module")


async def test_an_import_that_has_failed_is_tried_again(lib):
    (lib / "late_module.py").write_text("raise OSError('too many open files')")
    with pytest.raises(NotLoaded, match="too many open files"):
        await load("late_module")
    (lib / "late_module.py").write_text("")
    await load("late_module")
