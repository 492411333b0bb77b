"""The files that scripts write beside themselves are never deleted."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from peercron.execution.shepherd import scripts
from peercron.execution.shepherd.scripts import ScriptFolder, settle_left_folders


@pytest.fixture(autouse=True)
def parents(tmp_path, monkeypatch):
    monkeypatch.setattr(scripts, "PARENTS", (str(tmp_path / "missing"), str(tmp_path)))


def started(job="a", size=None, records="r"):
    folder = ScriptFolder(records, job=job, name="a.sh", text="date", owner="")
    if size is not None:
        Path(folder.script_path).with_name("dump").write_bytes(b"x" * size)
    return folder


def kept():
    folder = started(size=1)
    folder.close()
    return Path(folder.script_path).with_name("dump")


def test_a_folder_without_files_goes_unless_processes_still_use_it(tmp_path):
    started().close()
    assert list(tmp_path.iterdir()) == []
    folder = started()
    folder.close(is_in_use=True)
    settle_left_folders("r")
    assert os.path.exists(folder.script_path)
    folder.close()
    assert list(tmp_path.iterdir()) == []


def test_each_of_thirteen_dumps_stays():
    dumps = [kept() for _ in range(13)]
    assert [each.exists() for each in dumps] == [True] * 13
    assert (os.listdir(dumps[0].parent), dumps[0].parents[1].stat().st_mode & 0o777) == (["dump"], 0o700)


def test_the_only_file_of_a_crashed_attempt_stays_if_it_is_not_the_script():
    script = Path(started(size=1).script_path)
    script.unlink()
    settle_left_folders("r")
    assert script.with_name("dump").exists()


def test_files_outlast_a_crash_and_each_restart():
    ended, folders = kept(), [started(), started(size=1), started(records="other")]
    for _ in range(2):
        settle_left_folders("r")
        assert [os.path.exists(each.script_path) for each in folders] == [False, True, True]
        assert ended.exists()


def test_a_folder_that_was_moved_and_linked_is_left_alone(tmp_path):
    folder = started()
    inner = Path(folder.script_path).parent
    inner.symlink_to(inner.rename(tmp_path / "moved"))
    folder.close()
    assert (tmp_path / "moved/a.sh").exists()
