"""Counts and locates the matches of a text in one output, as a terminal shows it."""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from collections import deque
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import aclosing
from itertools import accumulate
from typing import Final

from peercron.execution.outputs.line_blocks import Block, LineBlocks, folded, overlap
from peercron.execution.outputs.pieces import Piece, Times
from peercron.formats.api.run_logs import MAP_PARTS, MatchesQuery, MatchingLine
from peercron.outputs.reading.lines import NumberedLines
from peercron.system.text.terminal_search import shown_for_search
from peercron.system.text.terminal_text import ROW_BREAK, LongLine, shown_lines

#: Maximum length of the part of a line that shows a match.
EXCERPT_CHARS_MAX: Final = 500


class Matches:
    """Searches the pieces of an output in order. For the results, see `formats.api.run_logs.LogMatches`."""

    def __init__(self, lines: NumberedLines, query: MatchesQuery) -> None:
        self._numbering, self._query = lines, query
        self._sought = folded(query.text)
        self._characters = frozenset(self._sought) - {" "}
        self.count = 0
        self.parts: set[int] = set()
        self._count_before_line = 0
        self._earlier: deque[MatchingLine] = deque(maxlen=query.limit)
        self._later: list[MatchingLine] = []
        self._blocks = LineBlocks(-1)
        self._times, self._piece_end = Times(Piece(0, b"")), 0
        #: The line with which the next block begins: its number and its time, and the text that a match may continue.
        self._number = 0
        self._time_ms: int | None = None
        self._overlap = ""
        #: The line that the last block has left open.
        self._long_line: LongLine | None = None

    @property
    def lines(self) -> list[MatchingLine]:
        return [*self._earlier, *self._later]

    @property
    def before(self) -> int:
        return self._count_before_line - sum(each["count"] for each in self._earlier)

    @property
    def is_done(self) -> bool:
        """True: the query asks for no more than was found."""
        is_full = len(self._later) == self._query.limit and all(m["line"] < self._number for m in self._later[-1:])
        return self._query.onward and is_full

    def feed(self, piece: Piece) -> None:
        """Search the next piece. This computes long: call it in a thread."""
        if piece.offset != self._blocks.end:
            self.finish()
            self._begin(piece.offset)
        self._times, self._piece_end = Times(piece), piece.end
        if self._time_ms is None:
            self._time_ms = self._times.at(piece.offset)
        self._search(self._blocks.feed(piece.data))

    def finish(self) -> None:
        """Search the last line, if it has no line feed."""
        self._search(self._blocks.finish())

    def _begin(self, offset: int) -> None:
        """Go on at the first byte of a segment."""
        stretch = [each for each in self._numbering.stretches if each.segments[0].offset <= offset][-1]
        if (note := self._numbering.note) is not None and offset and self._number <= note.number:
            self._number, self._time_ms = note.number, None
            self._search([Block(-1, note.text.encode())])
        segment = [each for each in stretch.segments if each.offset <= offset][-1]
        self._blocks, self._number, self._time_ms = LineBlocks(offset), stretch.number_at(segment), None

    def _search(self, blocks: Iterable[Block]) -> None:
        for block in blocks:
            is_long = block.is_open or self._long_line is not None
            shown = self._shown(block)
            text = folded(shown)
            if self._sought in text and ROW_BREAK not in self._sought:
                self._add(block, text, shown.partition("\n")[0] if is_long else None)
            self._overlap = overlap(shown, self._sought) if block.is_open else ""
            if not block.is_open:
                self._number += block.data.count(b"\n") + 1
                end = block.offset + len(block.data) + 1
                self._time_ms = self._times.at(end) if end < self._piece_end else None

    def _shown(self, block: Block) -> str:
        """Return what a block shows. Only a long line is sure to have its true digits."""
        if self._long_line is None and not block.is_open:
            return self._shown_lines(block.data)
        line = self._long_line or LongLine()
        self._long_line = line if block.is_open else None
        part, line_feed, rest = block.data.partition(b"\n")
        shown = self._overlap + line.feed(part.decode(errors="replace"), is_last=not block.is_open)
        return shown + line_feed.decode() + self._shown_lines(rest)

    def _shown_lines(self, data: bytes) -> str:
        shown = shown_for_search(data, self._sought, self._may_match)
        return _stripped(shown) if self._sought.endswith(" ") else shown

    def _may_match(self, text: str) -> bool:
        return all(map(folded(text).__contains__, self._characters))

    def _add(self, block: Block, text: str, long_line: str | None) -> None:
        """Count the matches in the folded text of a block. `long_line`: what its first line shows, if that is long."""
        sought, first, limit = self._sought, self._number, self._query.limit
        lines = text.split("\n")
        numbers = [number for number, line in enumerate(lines, first) if sought in line]
        self.count += (count := text.count(sought))
        self._add_parts(numbers)
        middle = bisect_left(numbers, self._query.line)
        if middle:
            is_all = middle == len(numbers)
            self._count_before_line += count if is_all else "\n".join(lines[: numbers[middle] - first]).count(sought)
        earlier = [] if self._query.onward else numbers[max(0, middle - limit) : middle]
        has_first = bool(self._later) and self._later[-1]["line"] == numbers[0]
        later = numbers[middle : middle + limit - len(self._later) + has_first]
        listed = [MatchingLine(line=n, count=lines[n - first].count(sought)) for n in earlier + later]
        if self._query.excerpts and listed:
            self._add_excerpts(listed, block, long_line)
        for match in listed:
            side = self._earlier if match["line"] < self._query.line else self._later
            if side and side[-1]["line"] == match["line"]:
                side[-1]["count"] += match["count"]
            else:
                side.append(match)

    def _add_parts(self, numbers: list[int]) -> None:
        gap = self._numbering.gap
        dropped = gap["lines"] if gap else 0
        kept, skipped = self._numbering.total - dropped, 1 + (dropped if gap and numbers[0] >= gap["line"] else 0)
        position = 0
        while position < len(numbers):
            self.parts.add(part := (numbers[position] - skipped) * MAP_PARTS // kept)
            position = bisect_left(numbers, skipped - (part + 1) * kept // -MAP_PARTS, position + 1)

    def _add_excerpts(self, matches: list[MatchingLine], block: Block, long_line: str | None) -> None:
        written = block.data.split(b"\n")
        sizes = [0, *accumulate(map(len, written))]
        for match in matches:
            position = match["line"] - self._number
            if position or (shown := long_line) is None:
                shown = shown_lines(written[position].decode(errors="replace"), lambda _: True)
            line = "\n".join(filter(None, (row.rstrip(" ") for row in shown.split(ROW_BREAK))))
            found = folded(line).find(self._sought)
            start = max(0, min(found - EXCERPT_CHARS_MAX // 2, len(line) - EXCERPT_CHARS_MAX))
            match["text"] = line[start : max(start + EXCERPT_CHARS_MAX, found + len(self._sought))]
            time_ms = self._times.at(block.offset + sizes[position] + position) if position else self._time_ms
            if time_ms is not None:
                match["time_ms"] = time_ms


def _stripped(shown: str) -> str:
    """Remove the spaces at the end of each row."""
    for separator in ("\n", ROW_BREAK):
        shown = separator.join([row.rstrip(" ") for row in shown.split(separator)])
    return shown


async def find_in(
    lines: NumberedLines,
    pieces: Callable[[int], AsyncGenerator[Piece, None]],
    query: MatchesQuery,
    turn: asyncio.Lock,
) -> Matches:
    """Search the lines. `pieces` yields the output from an offset on. The search holds `turn` while it computes."""
    matches, start = Matches(lines, query), 0
    if query.onward and lines.stretches:
        start = lines.stretch_of(query.line).segment_before(query.line).offset
    async with aclosing(pieces(start)) as stream:
        async for piece in stream:
            if piece.offset >= lines.size or matches.is_done:
                break
            async with turn:
                await asyncio.to_thread(matches.feed, piece._replace(data=piece.data[: lines.size - piece.offset]))
    if not matches.is_done:
        async with turn:
            await asyncio.to_thread(matches.finish)
    return matches
