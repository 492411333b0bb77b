"""A service never takes the empty folder below a missing disk for its data directory."""

from __future__ import annotations

import os

import pytest

from peercron.errors import DataDirNotMounted
from peercron.system.host.data_mount import NOTE, require_mount


@pytest.fixture
def mounts(tmp_path, monkeypatch):
    mounted = {"/", str(tmp_path / "disk")}
    monkeypatch.setattr(os.path, "ismount", lambda path: str(path) in mounted)
    return mounted


@pytest.mark.parametrize("name", ["disk", "disk/peercron", "link"])
def test_a_start_is_refused_until_the_disk_is_back(tmp_path, mounts, name):
    disk, data_dir = str(tmp_path / "disk"), tmp_path / name
    (tmp_path / "link").symlink_to("disk/peercron")
    require_mount(data_dir, tmp_path)
    mounts.remove(disk)
    for _ in range(2):
        with pytest.raises(DataDirNotMounted, match=f"{disk} is not mounted"):
            require_mount(data_dir, tmp_path)
    mounts.add(disk)
    require_mount(data_dir, tmp_path)


def test_the_disk_may_go_after_a_move_or_once_the_note_is_deleted(tmp_path, mounts):
    require_mount(tmp_path / "disk/a", tmp_path)
    require_mount(tmp_path / "other", tmp_path)
    assert not (tmp_path / NOTE).exists()
    require_mount(tmp_path / "disk/a", tmp_path)
    mounts.remove(str(tmp_path / "disk"))
    (tmp_path / NOTE).unlink()
    require_mount(tmp_path / "disk/a", tmp_path)


def test_a_note_that_cannot_be_read_or_written_stops_nothing(tmp_path, mounts):
    require_mount(tmp_path / "disk", tmp_path / "missing")
    (tmp_path / NOTE).write_bytes(b"\xff")
    require_mount(tmp_path / "disk", tmp_path)
    assert (tmp_path / NOTE).read_text().endswith("/disk\n")
