"""Puts the time at which each line of an output was written before it."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Final

from peercron.cli.options import Options
from peercron.formats.outputs.frames import Note
from peercron.formats.outputs.pieces import Piece, Times

Stamp = Callable[[int | None], str]
#: Where a progress bar begins to overwrite its line.
_AFTER_RETURN: Final = re.compile(rb"(?<=\r)(?=[^\r\n])")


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
    """Turns the parts of one output into text with times. A line may span pieces.

    The time of a line is repeated after each carriage return in it, because a terminal would overwrite it.
    """

    def __init__(self, stamp: Stamp) -> None:
        self._stamp = stamp
        self._is_at_line_start = True
        self._line_stamp = b""
        self._ends_with_return = False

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
            line = data[start:end]
            if start or self._is_at_line_start:
                self._line_stamp = self._stamp(times.at(part.offset + start)).encode()
                texts.append(self._line_stamp)
            elif self._ends_with_return and not line.startswith((b"\r", b"\n")):
                texts.append(self._line_stamp)
            texts.append(self._line_stamp.join(_AFTER_RETURN.split(line)) if b"\r" in line else line)
            start = end
        if data:
            self._is_at_line_start, self._ends_with_return = data.endswith(b"\n"), data.endswith(b"\r")
        return b"".join(texts)
