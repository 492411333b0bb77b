"""A full disk raises DiskFull, which names the folder and the free space. A broken disk raises another error."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from peercron.consensus.file_operations import FolderDisk
from peercron.errors import DataDirError, DiskFull
from peercron.node.data_dir.data_dir import DataDir, Identity
from peercron.system.host.full_disk_errors import disk_full, free_space, raise_disk_full


def no_room(*_: object) -> int:
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def broken(*_: object) -> int:
    raise OSError(errno.EIO, os.strerror(errno.EIO))


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EDQUOT])
def test_a_full_disk_error_names_the_folder_and_the_reason(tmp_path: Path, number: int) -> None:
    full = disk_full(OSError(number, os.strerror(number)), tmp_path)
    assert full is not None
    assert str(full).startswith(f"no room left in {tmp_path}: {os.strerror(number)} (")
    assert str(full).endswith(" MiB free); make room there")
    assert disk_full(full, Path("/elsewhere")) is full


def test_other_errors_are_not_changed(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="Input/output") as caught, raise_disk_full(tmp_path):
        broken()
    assert not isinstance(caught.value, DiskFull)


def test_free_space_reports_missing_inodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    seen = SimpleNamespace(f_frsize=1 << 20, f_bavail=3, f_blocks=6, f_files=9, f_favail=0, f_flag=0)
    monkeypatch.setattr(os, "statvfs", lambda _: seen)
    assert free_space(tmp_path) == "3 of 6 MiB free; no free inodes"
    seen.f_files = 0  # some file systems do not count inodes
    assert free_space(tmp_path) == "3 of 6 MiB free"
    monkeypatch.setattr(os, "statvfs", broken)
    assert free_space(tmp_path) == "free space unknown: Input/output error"


@pytest.mark.parametrize(("call", "operation"), [("write", "append"), ("fdatasync", "sync")])
def test_the_log_folder_reports_a_full_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str, operation: str
) -> None:
    disk = FolderDisk(tmp_path / "log")
    disk.append("wal", b"one")
    monkeypatch.setattr(os, call, no_room)
    with pytest.raises(DiskFull, match=f"no room left in {tmp_path}/log"):
        disk.append("wal", b"two") if operation == "append" else disk.sync("wal")
    monkeypatch.setattr(os, call, broken)
    with pytest.raises(OSError, match="Input/output"):
        disk.append("wal", b"two") if operation == "append" else disk.sync("wal")
    disk.close()


def test_a_full_disk_at_start_raises_disk_full_and_a_broken_one_does_not(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """systemd restarts a node whose start failed with DiskFull, but not after any other DataDirError."""
    data, identity = DataDir(tmp_path), Identity("c", "a:1", "i", "a:1", ("a:1",), 0)
    monkeypatch.setattr(os, "fsync", no_room)
    with pytest.raises(DiskFull, match=str(tmp_path)):
        data.next_session(identity)
    monkeypatch.setattr(os, "fsync", broken)
    with pytest.raises(DataDirError, match="Input/output") as caught:
        data.next_session(identity)
    assert not isinstance(caught.value, DiskFull)
    data.close()
