"""Numbers the lines of an output, and cuts out pages. A line feed ends a line, and the first line has number 1."""

from __future__ import annotations

import asyncio
import codecs
from bisect import bisect_left, bisect_right
from collections.abc import Awaitable, Callable, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from peercron.execution.outputs.line_blocks import LINE_BYTES_MAX
from peercron.execution.outputs.pieces import Piece, Times, gap_note
from peercron.first_use import lazy_pattern
from peercron.formats.api.run_logs import LogGap, LostLines
from peercron.outputs.reading.line_index import LineIndex, Segment
from peercron.system.text.error_lines import SEARCHED_BYTES_MAX, find_error_line

#: A page has no further line once it has this many bytes.
PAGE_BYTES: Final = 256 * 1024
#: The colour of a line is derived from this many bytes before it, and from this many sequences in them.
STYLE_BYTES_MAX: Final = 64 * 1024
STYLE_SEQUENCES_MAX: Final = 16

_BLOCK_BYTES: Final = 4_096
_COLOUR: Final = lazy_pattern(rb"\x1b\[[0-9;:]{0,256}m")
_RESETS: Final = (b"\x1b[m", b"\x1b[0m", b"\x1b[00m")


class Line(NamedTuple):
    number: int
    #: Without its line feed.
    text: str
    time_ms: int | None = None


class Page(NamedTuple):
    first: int
    lines: list[Line]
    #: The sequences that set the colour with which the first line begins.
    style: str


class Stretch(NamedTuple):
    """Consecutive segments, and the numbers of their lines."""

    segments: Sequence[Segment]
    first: int
    last: int

    def number_at(self, segment: Segment) -> int:
        """Return the number of the line to which the first byte of a segment belongs."""
        return self.first + segment.line_feeds_before - self.segments[0].line_feeds_before

    def segment_before(self, number: int) -> Segment:
        """Return the segment that has the line feed before a line. For the first line, return the first segment."""
        return self.segments[max(0, bisect_left(self.segments, number, key=self.number_at) - 1)]


def _stretch(segments: Sequence[Segment], first: int) -> Stretch:
    line_feeds = segments[-1].line_feeds_before + segments[-1].line_feeds - segments[0].line_feeds_before
    return Stretch(segments, first, first + line_feeds - segments[-1].ends_line)


class NumberedLines:
    """The lines of an output as its index knows them now. `load` fetches the bytes of a segment.

    `counts_dropped`: a line has the number that it had when it was written. Otherwise the numbers are those of the
    output as text, in which a note stands for the gap.
    """

    def __init__(self, index: LineIndex, load: Callable[[Segment], Awaitable[Piece]], *, counts_dropped: bool) -> None:
        self._load, self._pieces = load, dict(index.held)
        self._times: dict[int, Times] = {}
        #: The segment, the count and the position of the line feed that was found last.
        self._cursor = (-1, 0, 0)
        self.size = index.size
        self.gap: LogGap | None = None
        #: The line that stands for the gap.
        self.note: Line | None = None
        self.lost: list[LostLines] = []
        segments = list(index.segments)
        cuts = [*(n for n, each in enumerate(segments) if each.offset in index.losses), len(segments)]
        self._number_until_damage(segments[: cuts[0]], counts_dropped=counts_dropped)
        for start, end in pairwise(cuts):
            after, last = segments[start], self.total
            first, why = max(last, after.line_feeds_before) + 1, index.losses[after.offset]
            size = after.offset - (segments[start - 1].end if start else 0)
            self.lost.append({"line": first, "lines": first - last - 1, "bytes": size, "why": why})
            self.stretches.append(_stretch(segments[start:end], first))

    def _number_until_damage(self, segments: list[Segment], *, counts_dropped: bool) -> None:
        has_head = bool(segments) and not segments[0].offset
        head_end = segments[0].end if has_head else 0
        after = segments[has_head:]
        if not after or after[0].offset == head_end:
            self.stretches = [_stretch(segments, 1)] if segments else []
            return
        self.stretches = [_stretch(segments[:1], 1)] if has_head else []
        size, head_last = after[0].offset - head_end, self.total
        if counts_dropped:
            first = max(head_last, after[0].line_feeds_before) + 1
        else:  # the note begins with a line feed of its own
            self.stretches = [each._replace(last=segments[0].line_feeds + 1) for each in self.stretches]
            self.note = Line(self.total + 1, gap_note(size).decode().strip())
            first = self.note.number + 1
        self.gap = {"line": first, "lines": first - head_last - 1 if counts_dropped else 0, "bytes": size}
        self.stretches.append(_stretch(after, first))

    @property
    def total(self) -> int:
        """The number of the last line."""
        return self.stretches[-1].last if self.stretches else 0

    async def page(self, line: int, *, before: int, limit: int, has_ended: bool) -> Page:
        """Return up to `before` kept lines that precede `line`, and up to `limit` from there on."""
        room = PAGE_BYTES // (2 if before and limit else 1)
        line = self._kept(line, 1)
        earlier = await self._lines(line - 1, -1, before, room, has_ended=has_ended)
        lines = earlier[::-1] + await self._lines(line, 1, limit, room, has_ended=has_ended)
        first = lines[0].number if lines else line
        return Page(first, lines, await self._style_at(first) if lines else "")

    async def error_line(self) -> int | None:
        """Return the number of the error line. None: no line shows any text."""
        if not self.stretches:
            return None
        stretch = self.stretches[-1]
        end = await self._bytes(stretch, self.size - SEARCHED_BYTES_MAX, self.size)
        number = (await asyncio.to_thread(find_error_line, end.decode(errors="replace"))).number
        return stretch.last - end.count(b"\n", 0, -1) + number - 1 if number else None

    def _kept(self, number: int, step: int) -> int:
        """Return the number, or if its line was dropped, that of the next kept line in one direction."""
        for gap in (self.gap, *self.lost):
            if gap is not None and 0 < gap["line"] - number <= gap["lines"]:
                return gap["line"] if step > 0 else gap["line"] - gap["lines"] - 1
        return number

    def stretch_of(self, number: int) -> Stretch:
        """Return the stretch with this line, or else the next one, or else the last."""
        return next((each for each in self.stretches if number <= each.last), self.stretches[-1])

    async def _lines(self, number: int, step: int, count: int, room: int, *, has_ended: bool) -> list[Line]:
        lines: list[Line] = []
        while len(lines) < count and room > 0 and 1 <= (number := self._kept(number, step)) <= self.total:
            if self.note is not None and number == self.note.number:
                lines.append(self.note)
            else:
                data, time_ms = await self._line(self.stretch_of(number), number)
                # A growing output may end inside a character. The decoder then leaves these bytes out.
                is_final = has_ended or number < self.total or data.endswith(b"\n")
                text = codecs.getincrementaldecoder("utf-8")("replace").decode(data, final=is_final)
                lines.append(Line(number, text.removesuffix("\n"), time_ms))
                room -= len(data)
            number += step
        return lines

    async def _line(self, stretch: Stretch, number: int) -> tuple[bytes, int | None]:
        """Return the bytes and the time of a line. A long line loses its middle, so that its newest bytes are shown."""
        start, end = await self._start_of(stretch, number), await self._start_of(stretch, number + 1)
        if start == end:
            return b"", None
        if end - start <= LINE_BYTES_MAX:
            data = await self._bytes(stretch, start, end)
        else:
            half = LINE_BYTES_MAX // 2
            note = f"\v... {end - start - 2 * half} bytes of this line are not shown ...\v".encode()
            data = await self._bytes(stretch, start, start + half) + note + await self._bytes(stretch, end - half, end)
        segment = stretch.segments[_position_of(stretch, start)]
        if segment.offset not in self._times:
            self._times[segment.offset] = Times(await self._piece(segment))
        return data, self._times[segment.offset].at(start)

    async def _start_of(self, stretch: Stretch, number: int) -> int:
        """Return the offset at which a line begins, or the end of the stretch if it has fewer lines."""
        segment = stretch.segment_before(number)
        count = number - stretch.number_at(segment)
        if not count or count > segment.line_feeds:
            return segment.end if count else segment.offset
        data = (await self._piece(segment)).data
        offset, known, at = self._cursor
        if offset != segment.offset or abs(count - known) > 2:
            known, at = count, _line_feed(data, count)
        for _ in range(known, count):
            at = data.index(b"\n", at + 1)
        for _ in range(count, known):
            at = data.rindex(b"\n", 0, at)
        self._cursor = (segment.offset, count, at)
        return segment.offset + at + 1

    async def _bytes(self, stretch: Stretch, start: int, end: int) -> bytes:
        segments = stretch.segments[_position_of(stretch, start) : _position_of(stretch, end - 1) + 1]
        return b"".join([(await self._piece(s)).data[max(0, start - s.offset) : end - s.offset] for s in segments])

    async def _piece(self, segment: Segment) -> Piece:
        if segment.offset not in self._pieces:
            self._pieces[segment.offset] = await self._load(segment)
        return self._pieces[segment.offset]

    async def _style_at(self, number: int) -> str:
        if self.note is not None and number == self.note.number:
            return ""
        stretch = self.stretch_of(number)
        end = await self._start_of(stretch, number)
        data = await self._bytes(stretch, end - STYLE_BYTES_MAX, end)
        start = max(0, *(data.rfind(reset) for reset in _RESETS))
        sequences = [each for each in _COLOUR.findall(data, start) if each not in _RESETS]
        return b"".join(sequences[-STYLE_SEQUENCES_MAX:]).decode()


def _position_of(stretch: Stretch, offset: int) -> int:
    return max(0, bisect_right(stretch.segments, offset, key=lambda segment: segment.offset) - 1)


def _line_feed(data: bytes, count: int) -> int:
    """Return the position of the line feed with this count. The first has count 1."""
    start = 0
    while (in_block := data.count(b"\n", start, start + _BLOCK_BYTES)) < count and start < len(data):
        start, count = start + _BLOCK_BYTES, count - in_block
    for _ in range(count):
        start = data.index(b"\n", start) + 1
    return start - 1
