"""Lets the writer of a live output tell its node how far it has come, and whether it has failed.

A full disk takes no note. So the writer holds read locks on ranges of the data directory, which need no room and end
with their process. The name of the output selects a range. Its first byte means a failure, and each further byte a
segment that has data. Only Linux has these locks.
"""

from __future__ import annotations

import errno
import os
import struct
import sys
import zlib
from contextlib import suppress
from typing import Final

try:
    import fcntl
except ImportError:  # applications import this module on every system
    _HAS_LOCKS = False
else:
    _HAS_LOCKS = sys.platform == "linux"

#: A Python that was built for an old C library lacks these names. The numbers are the same on all processors.
_F_OFD_GETLK: Final = 36
_F_OFD_SETLK: Final = 37
#: The fields of `struct flock`: type, whence, start, length and pid.
_LOCK: Final = struct.Struct("hhqqi4x")
_RANGE_BYTES: Final = 1 << 30


class WriterStatus:
    """The side of the writer. `path` is that of the first segment. No method raises."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._folder: int | None = None

    def set_failed(self) -> None:
        self._hold(start=0, length=1)

    def clear_failed(self) -> None:
        self._hold(start=0, length=1, is_held=False)

    def set_segments(self, count: int) -> None:
        self._hold(start=1, length=count)

    def close(self) -> None:
        if self._folder is not None:
            os.close(self._folder)
            self._folder = None

    def _hold(self, *, start: int, length: int, is_held: bool = True) -> None:
        if _HAS_LOCKS:
            with suppress(OSError):
                if self._folder is None:
                    self._folder = _open_data_dir(self._path)
                kind = fcntl.F_RDLCK if is_held else fcntl.F_UNLCK
                lock = _LOCK.pack(kind, os.SEEK_SET, _range_of(self._path) + start, length, 0)
                fcntl.fcntl(self._folder, _F_OFD_SETLK, lock)


def written_segments(path: str) -> int | None:
    """Return how many segments the writer of an output has begun. None: it has failed. Raises OSError."""
    if not _HAS_LOCKS:
        raise OSError(errno.ENOTSUP, os.strerror(errno.ENOTSUP))
    folder, first = _open_data_dir(path), _range_of(path)
    try:
        asked = _LOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, first, _RANGE_BYTES, 0)
        kind, _, start, length, _ = _LOCK.unpack(fcntl.fcntl(folder, _F_OFD_GETLK, asked))
    finally:
        os.close(folder)
    return 0 if kind == fcntl.F_UNLCK else None if start == first else int(length)  # the kernel joins the two locks


def _open_data_dir(path: str) -> int:
    return os.open(os.path.dirname(os.path.dirname(path)) or ".", os.O_RDONLY)


def _range_of(path: str) -> int:
    return zlib.crc32(os.fsencode(os.path.basename(path))) * _RANGE_BYTES
