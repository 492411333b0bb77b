"""Recognizes errors that a full disk has caused, so that messages can tell a full disk from a broken one."""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from peercron.errors import DiskFull
from peercron.system.host.disk_space import disk_space
from peercron.system.host.file_status import exists

#: Errors that say that the disk is full, or that the quota of this user is used up.
NO_ROOM: Final = frozenset({errno.ENOSPC, errno.EDQUOT})


def is_no_room(error: BaseException) -> bool:
    """Return whether an error says that a disk has no free space or no free inode."""
    return isinstance(error, DiskFull) or (isinstance(error, OSError) and error.errno in NO_ROOM)


def disk_full(error: OSError, folder: Path) -> DiskFull | None:
    """Return a DiskFull error for users if `error` says that the disk of `folder` is full; None for other errors."""
    if isinstance(error, DiskFull):
        return error
    if error.errno not in NO_ROOM:
        return None
    return DiskFull(f"no room left in {folder}: {error.strerror} ({free_space(folder)}); make room there")


def free_space(folder: Path) -> str:
    """Return the free space on the disk of a folder as text, such as "0 of 6 MiB free"."""
    existing = next((path for path in (folder, *folder.parents) if exists(path)), folder)
    try:
        if not hasattr(os, "statvfs"):  # on Windows
            return f"{shutil.disk_usage(existing).free >> 20} MiB free"
        disk = disk_space(existing)
    except OSError as error:
        return f"free space unknown: {error.strerror}"
    inodes = f"; {disk.free_inodes or 'no'} free inodes" if disk.lacks_inodes() else ""
    return f"{disk.free_bytes >> 20} of {disk.total_bytes >> 20} MiB free{inodes}"


@contextmanager
def raise_disk_full(folder: Path) -> Iterator[None]:
    """Raise DiskFull instead of a plain OSError if a write inside this block finds the disk full."""
    try:
        yield
    except OSError as error:
        full = disk_full(error, folder)
        if full is None or full is error:
            raise
        raise full from error
