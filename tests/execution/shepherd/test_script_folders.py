"""The files that scripts write beside themselves are kept within limits."""

from __future__ import annotations

import os
from itertools import count
from pathlib import Path

import pytest

from peercron.execution.shepherd import scripts
from peercron.execution.shepherd.scripts import ScriptFolder, settle_left_folders

SECONDS = count(1)


@pytest.fixture(autouse=True)
def parents(tmp_path, monkeypatch):
    monkeypatch.setattr(scripts, "PARENTS", (str(tmp_path / "missing"), str(tmp_path)))


def started(job="a", size=None, records="r"):
    folder = ScriptFolder(records, job=job, name="a.sh", text="date", owner="")
    if size is not None:
        Path(folder.script_path).with_name("dump").write_bytes(b"x" * size)
    return folder


def kept(job="a", size=1):
    path = started(job, size).close()
    os.utime(path, (0, next(SECONDS)))
    return Path(path)


def test_a_folder_without_files_goes_unless_processes_still_use_it(tmp_path):
    folder = started()
    Path(folder.script_path).with_name("empty").mkdir()
    assert (folder.close(), started().close(), list(tmp_path.iterdir())) == ("", "", [])
    assert Path(started().close(is_in_use=True), "bin/a.sh").exists()


def test_a_job_displaces_only_its_own_ended_attempts():
    other, live = kept("b"), started(size=1)
    folders = [kept() for _ in range(12)]
    assert [each.exists() for each in folders] == [False] * 2 + [True] * 10
    assert other.stat().st_mode & 0o777 == 0o700
    assert os.path.exists(live.script_path)


def test_the_newest_folder_stays_whatever_its_size(tmp_path, monkeypatch):
    monkeypatch.setattr(scripts, "KEPT_BYTES_PER_JOB_MAX", 100)
    folders = [kept(size=50) for _ in range(3)]
    assert set(tmp_path.iterdir()) == set(folders[1:])
    assert [kept(size=500)] == list(tmp_path.iterdir())


def test_the_last_folder_of_a_job_goes_last(tmp_path, monkeypatch):
    monkeypatch.setattr(scripts, "KEPT_MAX", 3)
    folders = [kept(job) for job in "abbc"]
    assert [each.exists() for each in folders] == [True, False, True, True]
    assert {kept("d"), *folders[2:]} == set(tmp_path.iterdir())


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
