"""Counts, cuts out and searches the lines of an output. A line feed ends a line, and the first line has number 1.

The functions that look at the text as it is shown can take long on odd outputs: call them in a thread.
"""

from __future__ import annotations

import codecs
import re
from collections import deque
from typing import Final, NamedTuple

from peercron.core.error_lines import SEARCHED_BYTES_MAX, find_error_line
from peercron.core.terminal_text import shown_line
from peercron.formats.api.run_logs import MAP_PARTS, MatchingLine

#: A page has no further line once it has this many bytes.
PAGE_BYTES: Final = 256 * 1024
#: The colour of a line is derived from this many bytes before it, and from this many sequences in them.
STYLE_BYTES_MAX: Final = 64 * 1024
STYLE_SEQUENCES_MAX: Final = 16
#: Maximum length of the part of a line that shows a match.
EXCERPT_CHARS_MAX: Final = 500

_BLOCK_BYTES: Final = 4_096
_COLOUR: Final = re.compile(rb"\x1b\[[0-9;:]{0,256}m")
_RESETS: Final = (b"\x1b[m", b"\x1b[0m", b"\x1b[00m")


class Page(NamedTuple):
    """Consecutive lines, without their line feeds."""

    first: int
    lines: list[str]
    #: The sequences that set the colour with which the first line begins.
    style: str


class Matches(NamedTuple):
    """See `formats.api.run_logs.LogMatches`."""

    total: int
    before: int
    lines: list[MatchingLine]
    parts: list[int]


def count_lines(data: bytes) -> int:
    r"""Return the number of lines. The last one needs no line feed.

    >>> count_lines(b""), count_lines(b"a\n"), count_lines(b"a\nb")
    (0, 1, 2)
    """
    return data.count(b"\n") + (data[-1:] not in (b"", b"\n"))


def page_around(data: bytes, line: int, *, before: int, limit: int, has_ended: bool) -> Page:
    """Return up to `before` lines that precede `line`, and up to `limit` lines from there on."""
    start = end = _offset_of(data, line)
    first, room = line, PAGE_BYTES // (2 if before and limit else 1)
    while first > max(1, line - before) and end - start < room:
        start, first = data.rfind(b"\n", 0, start - 1) + 1, first - 1
    middle = end
    for _ in range(limit):
        if end == len(data) or end - middle >= room:
            break
        end = data.find(b"\n", end) + 1 or len(data)
    # A growing output may end inside a character. The decoder then leaves these bytes out.
    text = codecs.getincrementaldecoder("utf-8")("replace").decode(data[start:end], final=has_ended)
    lines = text.split("\n")[: count_lines(data[start:end])]
    return Page(first, lines, _style_at(data, start))


def _offset_of(data: bytes, line: int) -> int:
    """Return the offset at which a line begins, or the size of the output if it has fewer lines."""
    offset, skipped = 0, line - 1
    while offset < len(data) and (in_block := data.count(b"\n", offset, offset + _BLOCK_BYTES)) < skipped:
        offset, skipped = offset + _BLOCK_BYTES, skipped - in_block
    if offset >= len(data):
        return len(data)
    for _ in range(skipped):
        offset = data.index(b"\n", offset) + 1
    return offset


def _style_at(data: bytes, offset: int) -> str:
    start = max(0, offset - STYLE_BYTES_MAX, *(data.rfind(reset, 0, offset) for reset in _RESETS))
    sequences = [each for each in _COLOUR.findall(data, start, offset) if each not in _RESETS]
    return b"".join(sequences[-STYLE_SEQUENCES_MAX:]).decode()


def error_line_number(data: bytes) -> int | None:
    r"""Return the number of the error line. None: no line shows any text.

    >>> error_line_number(b"start\nIOException: disk full\n\t... 23 more\n\n")
    2
    """
    start = max(0, len(data) - SEARCHED_BYTES_MAX)
    number = find_error_line(data[start:].decode(errors="replace")).number
    return data.count(b"\n", 0, start) + number if number else None


def find_matches(data: bytes, text: str, *, line: int, limit: int, excerpts: bool) -> Matches:
    """Count the matches of a text in any case. List up to `limit` lines before `line`, and as many from it on."""
    pattern, lines_count = re.compile(re.escape(text), re.IGNORECASE), count_lines(data)
    earlier: deque[MatchingLine] = deque(maxlen=limit)
    later: list[MatchingLine] = []
    total, before, parts = 0, 0, set()
    for number, written in enumerate(data.decode(errors="replace").split("\n"), start=1):
        found = pattern.search(shown := shown_line(written)) if written else None
        if found is None:
            continue
        match = MatchingLine(line=number, count=sum(1 for _ in pattern.finditer(shown)))
        if excerpts:
            start = max(0, min(found.start() - EXCERPT_CHARS_MAX // 2, len(shown) - EXCERPT_CHARS_MAX))
            match["text"] = shown[start : max(start + EXCERPT_CHARS_MAX, found.end())]
        total += match["count"]
        parts.add((number - 1) * MAP_PARTS // lines_count)
        if number < line:
            before += match["count"]
            earlier.append(match)
        elif len(later) < limit:
            later.append(match)
    return Matches(total, before - sum(each["count"] for each in earlier), [*earlier, *later], sorted(parts))
