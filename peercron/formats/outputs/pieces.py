"""Pieces of an output. Each has its true offset, so a reader sees each gap, and can go on at any other source."""

from __future__ import annotations

import struct
import sys
from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import Final, NamedTuple

from peercron.core.limits import OUTPUT_SEGMENT_BYTES

#: The times of a segment are a series of these numbers. The high bits are an offset in the segment, and the low
#: TIME_BITS are the Unix time in ms at which the bytes from there on were written. The first two have offset 0. The
#: very first has the number of line feeds before the segment instead, so that lines keep their numbers after a gap.
TIME_RECORD: Final = struct.Struct("<Q")
TIME_BITS: Final = 44
TIMES_BYTES_MAX: Final = (OUTPUT_SEGMENT_BYTES + 1) * TIME_RECORD.size
#: No output reaches this offset.
OFFSET_MAX: Final = 2**62

assert (OUTPUT_SEGMENT_BYTES - 1).bit_length() + TIME_BITS <= 8 * TIME_RECORD.size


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


def check_piece(piece: Piece, offset: int) -> None:
    """Raise ValueError unless a piece that another process has sent can be the next one from `offset` on."""
    if not offset <= piece.offset <= max(offset, OFFSET_MAX):
        raise ValueError("must have its pieces in order")
    if piece.offset % OUTPUT_SEGMENT_BYTES + len(piece.data) > OUTPUT_SEGMENT_BYTES:
        raise ValueError("must have each piece within one segment")
    if len(piece.times) % TIME_RECORD.size:
        raise ValueError("must have whole records of times")


def split_at_segments(offset: int, data: bytes) -> list[Piece]:
    """Return bytes without times as pieces."""
    pieces = []
    while data:
        room = OUTPUT_SEGMENT_BYTES - offset % OUTPUT_SEGMENT_BYTES
        pieces.append(Piece(offset, data[:room]))
        offset, data = offset + room, data[room:]
    return pieces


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


def _records(times: bytes) -> array[int]:
    records = array("Q", times[: len(times) - len(times) % TIME_RECORD.size])
    if sys.byteorder == "big":
        records.byteswap()
    return records


# The losses that a source reports for an output that it has, but not whole.


class Loss(IntEnum):
    """Whether a part of an output is lost. A part that is out of reach, or was removed for a limit, is not."""

    NONE = 0
    #: The output was not synced when its node stopped, so its end is unknown.
    POSSIBLE = 1
    #: A file is damaged.
    CERTAIN = 2


class Incomplete(OSError):
    """A source has sent all that it can vouch for, and that is not all. The message says why."""

    def __init__(self, cause: str, loss: Loss = Loss.CERTAIN) -> None:
        super().__init__(cause)
        self.loss = loss


def unknown_end() -> Incomplete:
    return Incomplete("its host stopped before the output was synced", Loss.POSSIBLE)
