"""A late import never mixes two releases."""

from __future__ import annotations

import sys
from importlib import import_module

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
    for name in ("_sound", "_copy", "_unpacked"):
        monkeypatch.setattr(late_imports, name, None)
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


@pytest.fixture
async def package(lib, monkeypatch):
    """A loaded package of which the process has a copy. Its module `outer` imports `inner`."""
    (folder := lib / "late_package").mkdir()
    for name, text in {"__init__": "", "outer": "from late_package import inner", "inner": "RELEASE = 1"}.items():
        (folder / f"{name}.py").write_text(text)
    monkeypatch.setattr(installation, "PACKAGES", ("late_package", "absent_package"))
    monkeypatch.setattr(late_imports, "SCRATCH", lib / "absent")
    import_module("late_package")
    monkeypatch.setattr(late_imports, "COPY_AFTER_S", 0)
    await late_imports.keep_copy(lib)
    yield folder
    for name in ("late_package", "late_package.outer", "late_package.inner"):
        sys.modules.pop(name, None)


async def test_the_copy_is_not_used_while_the_installed_files_are_there(package):
    await load("late_package.outer")
    assert (sys.modules["late_package.outer"].__file__, late_imports.moved_code()) == (str(package / "outer.py"), None)


@pytest.mark.parametrize("moment", ["before", "during", "half deleted"])
async def test_the_own_release_comes_from_the_copy_whenever_a_deployment_comes(lib, package, moment):
    (package / "inner.py").write_text(f"import os\nRELEASE = 2\nos.rmdir({str(lib / 'yarl-1.dist-info')!r})")
    if moment == "before":
        (lib / "yarl-1.dist-info").rmdir()
    elif moment == "half deleted":
        (package / "inner.py").unlink()
    await load("late_package.outer")
    assert sys.modules["late_package.outer"].inner.RELEASE == 1
    assert late_imports.moved_code() == lib / late_imports.UNPACKED
