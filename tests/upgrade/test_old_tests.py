"""The tests of the last release run on this release's product, and with no change but the listed ones."""

from __future__ import annotations

import tomllib

import pytest

from tests.upgrade.old_tests import LIST, prepare
from tests.upgrade.releases import WITH_WHEEL

TEST = "from peercron.old import name\n\nassert name == 1\nassert name != 3\n"


@pytest.fixture(autouse=True)
def small_product(tmp_path, monkeypatch):
    (tmp_path / "new/peercron").mkdir(parents=True)
    (tmp_path / "new/peercron/version.py").touch()
    monkeypatch.setattr("tests.upgrade.old_tests.ROOT", tmp_path / "new")
    monkeypatch.setattr("tests.upgrade.old_tests.REPLACED", ("peercron",))


def prepared(tmp_path, was):
    for name, text in {"peercron/old.py": "", "tests/e2e/test_it.py": TEST}.items():
        (tmp_path / "old" / name).parent.mkdir(parents=True)
        (tmp_path / "old" / name).write_text(text)
    edit = {"file": "tests/e2e/test_it.py", "was": was, "is": "== 2"}
    listed = {"selected": ["tests/e2e"], "moved": {"peercron.old": "peercron.new"}, "corrections": [{"edits": [edit]}]}
    prepare(listed, tmp_path / "old", tmp_path / "copy")
    return tmp_path / "copy"


def test_a_corrected_test_keeps_its_other_assertions_and_cannot_import_the_old_package(tmp_path):
    copy = prepared(tmp_path, "== 1")
    assert (copy / "tests/e2e/test_it.py").read_text() == TEST.replace(".old", ".new").replace("== 1", "== 2")
    assert [(copy / "peercron" / name).exists() for name in ("old.py", "version.py")] == [False, True]
    assert (tmp_path / "old/tests/e2e/test_it.py").read_text() == TEST


@pytest.mark.parametrize("was", ["== 7", "assert name"])
def test_an_edit_must_match_once(tmp_path, was):
    with pytest.raises(ValueError, match="must match once"):
        prepared(tmp_path, was)


def test_the_list_is_for_the_last_release_and_changes_only_imports_without_a_wrong_result():
    listed = tomllib.loads(LIST.read_text(encoding="utf-8"))
    assert listed["release"] == WITH_WHEEL[-1].name
    assert all(line.startswith("from peercron.") for pair in listed["moved"].items() for line in pair)
    assert all(correction["wrong_result"] for correction in listed.get("corrections", []))
