"""Reads an output in pieces. Each has its true offset, so a reader sees each gap, and can go on at any other source."""

from __future__ import annotations

import os
import sys
from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.execution.outputs.segments import TIME_BITS, TIME_RECORD, TIMES_SUFFIX, later_segments, segment_path

#: A reader tries this often to catch a segment that a fast job removes right after it was listed.
TRIES_MAX: Final = 100


class Piece(NamedTuple):
    """Consecutive bytes of an output, all from one segment."""

    #: The position of `data` in all that the attempt has written, after masking.
    offset: int
    data: bytes
    #: The records of TIME_RECORD that apply to `data`, after the segment's very first. Empty: the times are unknown.
    times: bytes = b""

    @property
    def end(self) -> int:
        return self.offset + len(self.data)

    @property
    def line_feeds_before_segment(self) -> int | None:
        """The number of line feeds before the segment of this piece, also the dropped ones. None: it is unknown."""
        return int(TIME_RECORD.unpack_from(self.times)[0]) if len(self.times) >= TIME_RECORD.size else None


class Times:
    """Tells when the bytes of a piece were written. A line has the time of its first byte."""

    def __init__(self, piece: Piece) -> None:
        self._start = piece.offset - piece.offset % OUTPUT_SEGMENT_BYTES
        self._records = _records(piece.times)

    def at(self, offset: int) -> int | None:
        """Return the Unix time in ms of the line that begins at this offset of the output. None: it is unknown."""
        after = bisect_left(self._records, (offset - self._start + 1) << TIME_BITS)
        return self._records[after - 1] % (1 << TIME_BITS) if after > 1 else None


def read_piece(path: str | os.PathLike[str], offset: int, bytes_max: int = OUTPUT_SEGMENT_BYTES) -> Piece:
    """Return the first kept bytes from `offset` on. After a gap, the piece has a later offset.

    A piece may be short, and more may follow. Only an empty one says that there is no more for now.
    Raises OSError; FileNotFoundError if the output does not exist.
    """
    path = os.fspath(path)
    for _ in range(TRIES_MAX):
        number, inside = divmod(offset, OUTPUT_SEGMENT_BYTES)
        try:
            with open(segment_path(path, number), "rb", buffering=0) as file:
                file.seek(inside)
                data = file.read(min(bytes_max, OUTPUT_SEGMENT_BYTES - inside))
        except FileNotFoundError:
            later = [each for each in _later_segments(path) if each >= number]
            if not later:
                return Piece(offset, b"")
            offset = max(offset, later[0] * OUTPUT_SEGMENT_BYTES)
        else:
            return Piece(offset, data, _read_times(path, offset, len(data)) if data else b"")
    raise BlockingIOError("the output is written faster than it can be read")


def read_pieces(path: str | os.PathLike[str], offset: int = 0) -> Iterator[Piece]:
    """Yield what is kept from `offset` on, up to about the size that the output has now. Raises OSError."""
    size = size_of(path)
    while offset < size and (piece := read_piece(path, offset)).data:
        yield piece
        offset = piece.end


def size_of(path: str | os.PathLike[str]) -> int:
    """Return the offset at which the output ends now; so gaps count. Raises OSError."""
    path = os.fspath(path)
    for _ in range(TRIES_MAX):
        number = max(_later_segments(path), default=0)
        with suppress(FileNotFoundError):
            return number * OUTPUT_SEGMENT_BYTES + os.stat(segment_path(path, number)).st_size
    raise BlockingIOError("the output is written faster than it can be read")


def gap_note(size: int) -> bytes:
    """Return the line that stands for a gap, where an output is shown as text."""
    return f"\n... {size} bytes dropped ...\n".encode()


def as_text(pieces: Iterable[Piece], offset: int = 0) -> Iterator[bytes]:
    r"""Yield the bytes of pieces that were read from `offset` on, with a note for each gap.

    >>> b"".join(as_text([Piece(0, b"ab"), Piece(9, b"c")]))
    b'ab\n... 7 bytes dropped ...\nc'
    """
    for piece in pieces:
        if piece.offset > offset:
            yield gap_note(piece.offset - offset)
        yield piece.data
        offset = piece.end


def times_within(times: bytes, offset: int, size: int) -> bytes:
    """Return those records of a segment that apply to `size` bytes from this offset of the output on."""
    records, inside = _records(times), offset % OUTPUT_SEGMENT_BYTES
    first = max(1, bisect_left(records, (inside + 1) << TIME_BITS) - 1)
    end = bisect_left(records, (inside + size) << TIME_BITS)
    return times[: TIME_RECORD.size] + times[first * TIME_RECORD.size : end * TIME_RECORD.size]


def _later_segments(path: str) -> list[int]:
    """Like `later_segments`, but a short output needs no listing. Raises FileNotFoundError if there is no output."""
    return later_segments(path) if os.stat(path).st_size >= OUTPUT_SEGMENT_BYTES else []


def _read_times(path: str, offset: int, size: int) -> bytes:
    try:
        with open(segment_path(path, offset // OUTPUT_SEGMENT_BYTES) + TIMES_SUFFIX, "rb") as file:
            return times_within(file.read((OUTPUT_SEGMENT_BYTES + 1) * TIME_RECORD.size), offset, size)
    except FileNotFoundError:
        return b""


def _records(times: bytes) -> array[int]:
    records = array("Q", times[: len(times) - len(times) % TIME_RECORD.size])
    if sys.byteorder == "big":
        records.byteswap()
    return records
