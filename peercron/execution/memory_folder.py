"""The folder in memory for locks and records that the data directory cannot take, because its disk is full.

These files describe processes, so they need not outlast a reboot. The name follows from the data directory, so that the
next node finds them.
"""

from __future__ import annotations

import errno
import os
import stat
from contextlib import suppress
from pathlib import Path

from peercron.system.host.disk_space import disk_space
from peercron.system.shell.scripts import FOLDER_IN_MEMORY


def find_memory_folder(data_dir: Path) -> Path | None:
    """Return the folder if it exists. One that another user has made, or can write to, does not count."""
    with suppress(OSError):
        status = (folder := _path(data_dir)).lstat()
        if stat.S_ISDIR(status.st_mode) and status.st_uid == os.geteuid() and not status.st_mode & 0o077:
            return folder
    return None


def create_memory_folder(data_dir: Path) -> Path:
    """Return the folder, and create it if it is missing. Raises OSError."""
    _path(data_dir).mkdir(mode=0o700, exist_ok=True)
    if (folder := find_memory_folder(data_dir)) is None:
        raise OSError(errno.EACCES, "it belongs to another user", str(_path(data_dir)))
    return folder


def folder_with_room(folder: Path, bytes_min: int = 0) -> Path:
    """Return a folder of the data directory, or its own folder in memory if the disk is full or lacks these bytes."""
    with suppress(OSError):
        if (disk := disk_space(folder)).is_full or disk.is_read_only or disk.free_bytes < bytes_min:
            return create_memory_folder(folder)
    return folder


def _path(data_dir: Path) -> Path:
    status = data_dir.stat()
    return Path(FOLDER_IN_MEMORY, f"peercron-data-{status.st_uid}-{status.st_dev}-{status.st_ino}")
