"""Reads the files of an output in pieces."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.execution.outputs.segments import (
    TIMES_FILE_BYTES_MAX,
    TIMES_SUFFIX,
    later_segments,
    segment_path,
    without_checksum,
)
from peercron.formats.outputs.pieces import TIME_RECORD, times_within
from peercron.formats.outputs.pieces import Piece as Piece
from peercron.formats.outputs.pieces import Times as Times
from peercron.formats.outputs.pieces import as_text as as_text
from peercron.formats.outputs.pieces import gap_note as gap_note

#: A reader tries this often to catch a segment that a fast job removes right after it was listed.
TRIES_MAX: Final = 100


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


def segments_of(path: str) -> list[int]:
    """Return the numbers of the segments that an output has, in order. Raises OSError."""
    return [0, *_later_segments(path)]


def _later_segments(path: str) -> list[int]:
    """Like `later_segments`, but a short output needs no listing. Raises FileNotFoundError if there is no output."""
    return later_segments(path) if os.stat(path).st_size >= OUTPUT_SEGMENT_BYTES else []


def _read_times(path: str, offset: int, size: int) -> bytes:
    try:
        with open(segment_path(path, offset // OUTPUT_SEGMENT_BYTES) + TIMES_SUFFIX, "rb") as file:
            times = file.read(TIMES_FILE_BYTES_MAX)
    except FileNotFoundError:
        return b""
    times = without_checksum(times)
    # After a power cut, the last records may be zeros. A true one is not, unless the clock stood at 0.
    is_cut = len(times) > TIME_RECORD.size and not any(times[-TIME_RECORD.size :])
    return b"" if is_cut else times_within(times, offset, size)
