"""Holds the bytes of an output that the disk has refused, until it has room again.

The files of an output can lack only whole segments. So the backlog keeps the rest of the segment that was being
written, and the newest one: at most two segments.
"""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.execution.outputs.segments import SegmentWriter

#: Bytes that come within this time share the time of the first one, which bounds the number of parts.
JOINED_MS: Final = 1_000


class _Part(NamedTuple):
    """Bytes of one segment, with the number of the line feeds that were dropped right before them."""

    offset: int
    data: bytearray
    at_ms: int
    dropped_line_feeds: int = 0


class Backlog:
    """The bytes for a writer, from its present size on."""

    def __init__(self, writer: SegmentWriter) -> None:
        self._writer, self._end = writer, writer.size
        self._parts: deque[_Part] = deque()
        self.has_dropped = False

    def add(self, chunk: bytes, now_ms: int) -> None:
        while chunk:
            inside = self._end % OUTPUT_SEGMENT_BYTES
            data, chunk = chunk[: OUTPUT_SEGMENT_BYTES - inside], chunk[OUTPUT_SEGMENT_BYTES - inside :]
            if inside and self._parts and abs(now_ms - self._parts[-1].at_ms) < JOINED_MS:
                self._parts[-1].data.extend(data)
            else:
                self._parts.append(_Part(self._end, bytearray(data), now_ms, 0 if inside else self._drop_newest()))
            self._end += len(data)

    def _drop_newest(self) -> int:
        """Drop all but the first segment. Returns how many line feeds are missing after that one."""
        line_feeds = 0
        while self._parts and _segment_of(self._parts[-1]) > _segment_of(self._parts[0]):
            part, self.has_dropped = self._parts.pop(), True
            line_feeds += part.dropped_line_feeds + part.data.count(b"\n")
        return line_feeds

    def write(self) -> None:
        """Give all to the writer. Raises OSError, and then keeps the rest."""
        while self._parts:
            part = self._parts[0]
            if part.offset > self._writer.size:
                self._writer.skip_to(part.offset, line_feeds=part.dropped_line_feeds)
            self._writer.write(bytes(part.data), part.at_ms)
            self._parts.popleft()


def _segment_of(part: _Part) -> int:
    return part.offset // OUTPUT_SEGMENT_BYTES
