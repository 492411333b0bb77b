"""Puts the time at which each line of an output was written before it."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import lru_cache

from peercron.cli.options import Options
from peercron.formats.outputs.frames import Note
from peercron.formats.outputs.pieces import Piece, Times

Stamp = Callable[[int | None], str]


def stamp_of(options: Options) -> Stamp:
    """Return a function that gives the prefix for a Unix time in ms. An unknown time is a dash."""

    @lru_cache(maxsize=1)
    def stamp(time_ms: int | None) -> str:
        if time_ms is None:
            return "- "
        instant = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=time_ms)
        return f"{options.zone.word(instant.isoformat(), 'milliseconds')} "

    return stamp


class StampedLines:
    """Turns the parts of one output into text with times. A line may span pieces."""

    def __init__(self, stamp: Stamp) -> None:
        self._stamp = stamp
        self._is_at_line_start = True

    def end(self) -> bytes:
        """Return a line feed if the last line has none, so that the first time of another output begins a line."""
        return b"" if self._is_at_line_start else b"\n"

    def text_of(self, part: Piece | Note) -> bytes:
        if isinstance(part, Note):
            self._is_at_line_start = True
            return part.text
        times, data, start, texts = Times(part), part.data, 0, []
        while start < len(data):
            end = data.find(b"\n", start) + 1 or len(data)
            if start or self._is_at_line_start:
                texts.append(self._stamp(times.at(part.offset + start)).encode())
            texts.append(data[start:end])
            start = end
        self._is_at_line_start = data.endswith(b"\n")
        return b"".join(texts)
