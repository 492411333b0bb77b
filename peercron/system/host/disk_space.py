"""Measures a file system, and decides for members and workers alike when it is full."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final, NamedTuple

#: A disk is full below this free space or this many free inodes, or below a tenth of all if that is less.
FREE_BYTES_MIN: Final = 16 << 20
FREE_INODES_MIN: Final = 100


class DiskSpace(NamedTuple):
    """The numbers of `df` and `df -i`. Space that is kept for root is not free."""

    free_bytes: int
    total_bytes: int
    free_inodes: int
    #: 0: the file system has no limit, as btrfs.
    total_inodes: int
    is_read_only: bool

    @property
    def spare_bytes(self) -> int:
        """How much can be taken before the disk is full. Negative if it is."""
        return self.free_bytes - min(FREE_BYTES_MIN, self.total_bytes // 10)

    def lacks_inodes(self, limit: int = FREE_INODES_MIN) -> bool:
        """Return whether fewer inodes are free than `limit`, and than a tenth of all."""
        return self.free_inodes < min(limit, self.total_inodes / 10)

    @property
    def is_full(self) -> bool:
        return self.spare_bytes < 0 or self.lacks_inodes()


def disk_space(place: str | Path | int) -> DiskSpace:
    """Measure the file system of a path or of an open file. Raises OSError. Needs POSIX."""
    disk = os.statvfs(place)
    free_bytes, total_bytes = disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize
    return DiskSpace(free_bytes, total_bytes, disk.f_favail, disk.f_files, bool(disk.f_flag & os.ST_RDONLY))
