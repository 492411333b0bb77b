"""Tells whether an attempt has filled the disk of its node. Its run must then stay there, or it fills the next one too.

The kernel counts the bytes that processes write, but not per disk, and it counts no inodes. In doubt, the attempt has
filled the disk: a run that waits does less harm than a cluster that stops.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from peercron.execution.host_processes import descendants
from peercron.system.host.disk_space import DiskSpace, disk_space

#: An attempt counts as a cause of a full disk if it has written at least 1/SHARE of the space used up since its start.
SHARE: Final = 100
#: Fewer bytes are never a cause.
WRITTEN_BYTES_MIN: Final = 64 * 1024


class DiskUsage:
    """The room on the disk of `folder` at the start of an attempt, and what `pid` and its descendants had written.

    `is_childless`: the process is known to have no descendants yet, which spares the search for them.
    """

    def __init__(self, folder: str | Path, pid: int, *, is_childless: bool = False) -> None:
        self._folder, self._pid = folder, pid
        self._before = self._measure()
        self._written_before = _written(pid, is_childless=is_childless)

    def has_filled_disk(self, *, is_full: bool = False, is_hidden: bool = False) -> bool:
        """Return whether the disk is full now, and the attempt may be a cause.

        `is_full`: a write has failed for lack of room, which a quota does not show in other ways.
        `is_hidden`: the attempt's processes are no descendants, as in a container.
        """
        before, after = self._before, self._measure()
        if before is None or after is None or not (is_full or after.is_full):
            return False
        if after.lacks_inodes() and not before.lacks_inodes():
            return True
        gone_bytes = before.free_bytes - after.free_bytes
        if gone_bytes < WRITTEN_BYTES_MIN:
            return False
        written = None if is_hidden else self._written_since()
        return written is None or written >= max(WRITTEN_BYTES_MIN, gone_bytes // SHARE)

    def _written_since(self) -> int | None:
        first, last = self._written_before, _written(self._pid)
        try:
            has_device = bool(os.major(os.stat(self._folder).st_dev))
        except OSError:
            return None
        if first is None or last is None:
            return None
        to_disks, to_anything = last[0] - first[0], last[1] - first[1]
        return to_disks if has_device else max(to_disks, to_anything)  # tmpfs counts as no disk

    def _measure(self) -> DiskSpace | None:
        try:
            return disk_space(self._folder)
        except OSError:
            return None


def _written(root: int, *, is_childless: bool = False) -> tuple[int, int] | None:
    """Return the bytes that a tree of processes has written to disks, and to anything. None: that is unknown."""
    to_disks = to_anything = 0
    # A parent inherits the counts of a child that it reaps. So it is read later, and nothing is missed.
    for pid in (root,) if is_childless else (*[each.pid for each in reversed(descendants(root))], root):
        try:
            with open(f"/proc/{pid}/io", "rb", buffering=0) as file:
                words = file.read(4096).split()
            to_disks += int(words[words.index(b"write_bytes:") + 1])
            to_anything += int(words[words.index(b"wchar:") + 1])
        except (OSError, ValueError) as error:  # a process of another user cannot be read
            if pid == root or not isinstance(error, FileNotFoundError | ProcessLookupError):
                return None
    return to_disks, to_anything
