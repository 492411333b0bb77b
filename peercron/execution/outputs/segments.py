"""The files of an output: segments of one MiB, and beside each the times of its lines.

    NAME.log        bytes 0 to 1 MiB; it always stays
    NAME.log.times
    NAME.log.37     bytes 37 MiB to 38 MiB; the oldest such segment is removed when the output is over its limit
    NAME.log.37.times

So the name of a file gives the offset of each of its bytes. A reader needs no lock and no index, and any segment but
the first and the newest may be removed at any time. Releases before 0.5 wrote only NAME.log, with at most 1 MiB.
"""

from __future__ import annotations

import contextlib
import errno
import os
import struct
import sys
import zlib
from collections import deque
from contextlib import suppress
from typing import Final

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.first_use import lazy_pattern
from peercron.formats.outputs.pieces import TIME_BITS, TIME_RECORD, TIMES_BYTES_MAX

TIMES_SUFFIX: Final = ".times"
#: An output whose file could not be written ends with these words and the cause.
REST_IS_LOST: Final = "\n... the rest of the output is lost: "
#: The times of an ended output end with a checksum; see `checksums`. Each of its records has these bits.
CHECKSUM_MARK: Final = 0xFFFFFF << 40
CHECKSUM_BYTES: Final = 3 * TIME_RECORD.size
#: The longest file of times, with its repeated first time and its checksum. No segment is longer.
TIMES_FILE_BYTES_MAX: Final = TIMES_BYTES_MAX + TIME_RECORD.size + CHECKSUM_BYTES

_FILE_NAME: Final = lazy_pattern(r"(.*\.log)(?:\.([1-9][0-9]{0,12}))?(\.times)?")


def segment_path(path: str, number: int) -> str:
    """Return the path of a segment. `path` is that of the first one."""
    return f"{path}.{number}" if number else path


def parse_name(name: str) -> tuple[str, int, bool] | None:
    """Return the name of the output to which a file belongs, the number of its segment, and whether it has times.

    >>> parse_name("7-a.log"), parse_name("7-a.log.37.times"), parse_name("7-a.json")
    (('7-a.log', 0, False), ('7-a.log', 37, True), None)
    """
    found = _FILE_NAME.fullmatch(name)
    return (found[1], int(found[2] or 0), bool(found[3])) if found else None


def later_segments(path: str) -> list[int]:
    """Return the numbers of the segments after the first, in order. This lists the folder."""
    folder, prefix = os.path.split(f"{path}.")
    endings = (name[len(prefix) :] for name in os.listdir(folder or ".") if name.startswith(prefix))
    return sorted(int(ending) for ending in endings if ending.isascii() and ending.isdecimal())


def without_checksum(times: bytes) -> bytes:
    """Return the whole records of a file of times that are no part of a checksum."""
    end = len(times) - len(times) % TIME_RECORD.size
    first = max(0, end - CHECKSUM_BYTES)
    while end > first and TIME_RECORD.unpack_from(times, end - TIME_RECORD.size)[0] >= CHECKSUM_MARK:
        end -= TIME_RECORD.size
    return times[:end]


def expects_checksum(times: bytes) -> bool:
    """Return whether this file of times should end with a checksum: False only for an intact file of release 0.5.

    Later releases mark their files by writing the first time record twice.
    """
    size = TIME_RECORD.size
    first, second = times[size : 2 * size], times[2 * size : 3 * size]
    return len(first) < size or not any(first) or first == second


def remove_segment(path: str, number: int) -> None:
    for suffix in ("", TIMES_SUFFIX):
        with contextlib.suppress(OSError):  # it is gone; or on Windows, a reader has it open
            os.unlink(segment_path(path, number) + suffix)


class SegmentWriter:
    """Appends to the files of an output. It keeps the first segment, and the newest ones up to `bytes_max` in all.

    A segment that is being filled does not count, so that the newest bytes are always kept in full.
    """

    def __init__(self, path: str, bytes_max: int) -> None:
        self._path = path
        self._newest_max = max(1, -(-bytes_max // OUTPUT_SEGMENT_BYTES) - 1)
        #: The offset of the next byte.
        self.size = 0
        #: The numbers of the segments after the first that are not removed.
        self._later: deque[int] = deque()
        self._line_feeds = 0
        self._data: int | None = None
        self._times: int | None = None
        self._last_ms = -1
        self._is_marked = False
        self._status = WriterStatus(path)
        self._is_at_line_start = True

    def write(self, chunk: bytes, now_ms: int) -> None:
        """Append bytes that were written at this time. Raises OSError; the bytes from `size` on can then come again."""
        while chunk:
            number, inside = divmod(self.size, OUTPUT_SEGMENT_BYTES)
            if not inside:
                self._begin_segment(number)
                # The time comes twice; see `expects_checksum`.
                first_time, self._last_ms = TIME_RECORD.pack(now_ms % (1 << TIME_BITS)), now_ms
                _write_all(self._times, TIME_RECORD.pack(self._line_feeds) + 2 * first_time)
            part, chunk = chunk[: OUTPUT_SEGMENT_BYTES - inside], chunk[OUTPUT_SEGMENT_BYTES - inside :]
            begins_line = self._is_at_line_start or part.find(b"\n", 0, -1) >= 0
            if begins_line and now_ms != self._last_ms:  # first, so that a reader finds each time
                _write_all(self._times, TIME_RECORD.pack(inside << TIME_BITS | now_ms % (1 << TIME_BITS)))
                self._last_ms = now_ms
            self._write_data(part, inside)
            if not inside:
                self._status.set_segments(number + 1)
            self.size += len(part)
            self._line_feeds += part.count(b"\n")
            self._is_at_line_start = part.endswith(b"\n")

    def _write_data(self, part: bytes, inside: int) -> None:
        assert self._data is not None
        try:
            _write_all(self._data, part)
        except OSError:
            with contextlib.suppress(OSError):
                os.lseek(self._data, inside, os.SEEK_SET)
            raise

    def skip_to(self, offset: int, *, line_feeds: int) -> None:
        """Leave out whole segments, which have this many line feeds."""
        assert self.size % OUTPUT_SEGMENT_BYTES == offset % OUTPUT_SEGMENT_BYTES == 0
        self.size, self._line_feeds = offset, self._line_feeds + line_feeds

    def mark_written(self) -> None:
        """Show that the files have caught up after a failure."""
        self._status.clear_failed()

    def mark_unwritten(self) -> None:
        """Show that a write has failed. Without any file, try to leave an empty one of times, which stays."""
        self._status.set_failed()
        if self._data is None and not self._is_marked:
            with contextlib.suppress(OSError):
                os.close(_create(self._path + TIMES_SUFFIX))
                self._is_marked = True

    def overwrite_end(self, note: bytes) -> None:
        """Put a note over the last bytes of the newest segment, because the disk may be too full to append it."""
        with contextlib.suppress(OSError):
            # Leave an empty output empty: users then see the tail from the replicated state instead of the file.
            if self._data is not None and (self.size or os.fstat(self._data).st_size):
                os.lseek(self._data, max(0, os.fstat(self._data).st_size - len(note)), os.SEEK_SET)
                os.write(self._data, note)

    def close(self) -> None:
        self._close_segment()
        self._status.close()

    def _close_segment(self) -> None:
        for file in (self._data, self._times):
            if file is not None:
                os.close(file)
        self._data = self._times = None

    def _begin_segment(self, number: int) -> None:
        """If this fails, the last segment stays open, for `overwrite_end`."""
        path = segment_path(self._path, number)
        times = _create(path + TIMES_SUFFIX)
        try:
            data = _create(path)
        except OSError:
            os.close(times)
            raise
        self._close_segment()
        self._data, self._times = data, times
        if number and number not in self._later:
            self._later.append(number)
        while len(self._later) > self._newest_max + 1:
            remove_segment(self._path, self._later.popleft())


def _create(path: str) -> int:
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | getattr(os, "O_BINARY", 0)
    return os.open(path, flags, 0o600)  # output may contain secrets


def _write_all(file: int | None, data: bytes) -> None:
    assert file is not None
    while data:
        data = data[os.write(file, data) :]


# Lets the writer of a live output tell its node how far it has come, and whether it has failed.
#
# A full disk takes no note. So the writer holds read locks on ranges of the data directory, which need no room and end
# with their process. The name of the output selects a range. Its first byte means a failure, and each further byte a
# segment that has data. Only Linux has these locks.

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
