"""Reserve: disk space that is allocated behind the end of a journal, so that its appends succeed on a full disk.

The space changes neither the size nor the bytes of the file, and it outlives the process. A cut of the file frees it,
and a full disk does not give it back. So a journal there is never cut or replaced, but written in place.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from peercron.consensus.file_operations import UNFINISHED, Disk

#: The reserve is refilled each time that the journal has grown by this many bytes.
REFILL_BYTES: Final = 1 << 20


class Reserve:
    """The reserve of one journal, of `size` bytes. A small, full or unsuitable disk gives less, or none."""

    def __init__(self, disk: Disk, size: int) -> None:
        self._disk, self._size = disk, size
        #: How many bytes the journal can still append without free space.
        self.left_bytes = 0
        #: True: a quota has refused the last refill.
        self.is_over_quota = False
        self._used_bytes = 0

    def refill(self, name: str) -> None:
        """Reserve what is missing behind this file, as far as the disk has room. Never raises OSError."""
        self._used_bytes = 0
        with suppress(OSError):  # the next append reports a broken disk
            self.left_bytes, self.is_over_quota = self._disk.reserve(name, self._size)

    def use(self, name: str, size: int) -> None:
        """Record an append of this many bytes."""
        self.left_bytes = max(0, self.left_bytes - size)
        self._used_bytes += size
        if self._used_bytes >= REFILL_BYTES:
            self.refill(name)

    def write_successor(self, name: str, parts: Iterable[bytes], *, keeps_reserve: bool = True) -> int:
        """Write and sync the file that is to be published as `name`. Returns its size.

        Raises:
            OSError: nothing has changed. With `keeps_reserve`, also if the file would get less than is left now.
        """
        unfinished, size = name + UNFINISHED, 0
        if unfinished in self._disk.names():
            self._disk.remove(unfinished)  # left by a call that a disk error has interrupted
        try:
            for part in parts:
                self._disk.append(unfinished, part)
                size += len(part)
            self._disk.reserve(unfinished, self._size, at_least=min(self.left_bytes, self._size) * keeps_reserve)
            self._disk.sync(unfinished)
        except OSError:
            with suppress(OSError):
                self._disk.remove(unfinished)  # it must not keep the disk full
            raise
        return size
