"""Cuts an output into blocks of whole lines, and finds a text in them in any case.

A search works on blocks, because a step of Python for each line is far slower than `str.find`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from peercron.system.text.terminal_text import STRING_CHARS_MAX

#: The event loop waits while a thread is inside one call of `re` or `str`. So a block has about this size.
BLOCK_BYTES: Final = 128 * 1024
#: A longer line is cut into several blocks.
LINE_BYTES_MAX: Final = 1 << 20
#: A long line is cut within this many bytes of the limit. An escape sequence is shorter.
_CUT_BYTES: Final = 4 * STRING_CHARS_MAX + 8

#: Small letters that share their capital with another, such as the final sigma, and that other letter.
_VARIANTS: Final = {
    letter: usual
    for letter in map(chr, range(0x80, 0x2000))
    if letter == letter.lower() and len(usual := letter.upper().lower()) == 1 and usual != letter
}


def folded(text: str) -> str:
    """Return the text without case. Each character keeps its position.

    >>> folded("Größe İΣ") == folded("GRÖßE iς")
    True
    """
    if text.isascii():
        return text.lower()
    text = text.replace("\N{LATIN CAPITAL LETTER I WITH DOT ABOVE}", "i").lower()
    for letter, usual in _VARIANTS.items():
        text = text.replace(letter, usual)
    return text


class Block(NamedTuple):
    """Consecutive lines, without the last line feed; or a part of a long line."""

    offset: int
    data: bytes
    #: True: this is a part of one line, and the next block goes on with it.
    is_open: bool = False


class LineBlocks:
    """Turns consecutive bytes from `offset` on into blocks."""

    def __init__(self, offset: int) -> None:
        self._offset = offset
        self._rest = b""

    @property
    def end(self) -> int:
        return self._offset + len(self._rest)

    def feed(self, data: bytes) -> Iterator[Block]:
        for start in range(0, len(data), BLOCK_BYTES):
            known = len(self._rest)
            self._rest += data[start : start + BLOCK_BYTES]
            if (end := self._rest.rfind(b"\n", known)) >= 0:
                yield self._take(end, is_open=False)
            elif len(self._rest) > LINE_BYTES_MAX:
                yield self._take(_cut_of(self._rest), is_open=True)

    def finish(self) -> Iterator[Block]:
        """Yield the last line, if it has no line feed."""
        if self._rest:
            yield Block(self._offset, self._rest)

    def _take(self, size: int, *, is_open: bool) -> Block:
        block, taken = Block(self._offset, self._rest[:size], is_open), size + (not is_open)
        self._offset, self._rest = self._offset + taken, self._rest[taken:]
        return block


def _cut_of(line: bytes) -> int:
    """Return where to cut a long line: outside of characters and sequences, and before its last byte."""
    start = max(1, len(line) - _CUT_BYTES)
    if (cut := line.rfind(b"\x1b", start, -2)) >= 0:
        return cut + 2 if line[cut + 1] == ord("\\") else cut  # that one ends a string
    cut = len(line) - 2
    while cut > start and 0x80 <= line[cut] < 0xC0:
        cut -= 1
    return cut


def overlap(text: str, sought: str) -> str:
    """Return the end of an open block in which a further match of `sought`, which is folded, may begin.

    >>> overlap("an Aa", "aa"), overlap("an AB", "abc")
    ('', 'AB')
    """
    rest = folded(text).replace(sought, "\n").rpartition("\n")[2]
    return text[len(text) - min(len(rest), len(sought) - 1) :]
