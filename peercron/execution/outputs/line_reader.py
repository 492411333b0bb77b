"""Reads an output line by line while it is written, and skips lines for a reader that has fallen behind."""

from __future__ import annotations

import codecs
from typing import Final, NamedTuple

from peercron.execution.outputs.pieces import Piece, Times, read_piece

#: A longer line is returned in parts.
LINE_BYTES_MAX: Final = 16 << 10
#: One read returns at most this many lines.
LINES_MAX: Final = 256


class Line(NamedTuple):
    #: The offset in the output after this line and its line end.
    end: int
    #: Unix time. None: it is unknown.
    time_ms: int | None
    text: str
    #: True: the line is too long, and goes on in the next one.
    is_partial: bool


class Skipped(NamedTuple):
    """Bytes that a reader does not get."""

    #: The offset at which the reader goes on.
    end: int
    #: How many lines end in them. Those in a gap of the output cannot be counted.
    lines: int


def read_lines(path: str, offset: int, *, has_ended: bool) -> list[Line] | Skipped:
    """Return the next lines from `offset` on, or what to skip if a gap comes first. Raises OSError.

    A last line without a line end is returned only if the attempt `has_ended`.
    """
    pieces: list[Piece] = []
    data, has_gap = b"", False
    while len(data) <= LINE_BYTES_MAX:
        piece = read_piece(path, offset + len(data), 2 * LINE_BYTES_MAX)
        if not piece.data or (has_gap := piece.offset > offset + len(data)):
            break
        pieces.append(piece)
        data += piece.data
    lines = _split(pieces, data, is_last=has_ended and not piece.data) if data else []
    return skip_lines(path, offset, piece.offset) if has_gap and not lines else lines


def skip_lines(path: str, offset: int, goal: int) -> Skipped:
    """Skip from `offset` to the first line that begins after `goal`, or to `goal` if none does. Raises OSError."""
    lines = 0
    while offset < goal and (piece := read_piece(path, offset)).data and piece.offset < goal:
        lines += piece.data.count(b"\n", 0, goal - piece.offset)
        offset = piece.end
    piece = read_piece(path, goal, LINE_BYTES_MAX)
    rest = piece.data.find(b"\n") + 1
    return Skipped(piece.offset + rest, lines + bool(rest))


def _split(pieces: list[Piece], data: bytes, *, is_last: bool) -> list[Line]:
    lines: list[Line] = []
    times = [(piece.end, Times(piece)) for piece in reversed(pieces)]
    offset, start = pieces[0].offset, 0
    while start < len(data) and len(lines) < LINES_MAX:
        stop, is_partial = data.find(b"\n", start, start + LINE_BYTES_MAX + 1), False
        if stop >= 0:
            text, stop = data[start:stop].removesuffix(b"\r").decode(errors="replace"), stop + 1
        elif is_partial := len(data) - start > LINE_BYTES_MAX:
            text, size = codecs.utf_8_decode(data[start : start + LINE_BYTES_MAX], "replace", False)  # whole characters
            stop = start + size
        elif is_last:
            text, stop = data[start:].decode(errors="replace"), len(data)
        else:
            break
        while times[-1][0] <= offset + start:
            times.pop()
        lines.append(Line(offset + stop, times[-1][1].at(offset + start), text, is_partial))
        start = stop
    return lines
