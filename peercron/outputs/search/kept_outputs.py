"""Finds text in the outputs that a node has kept."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote

from peercron.execution.outputs.copies import SUFFIX, read_checked
from peercron.execution.outputs.line_blocks import Block, LineBlocks, folded
from peercron.execution.outputs.segments import REST_IS_LOST, parse_name
from peercron.formats.outputs.pieces import Incomplete, Loss, Piece

#: Maximum length of a line in the results. A longer line is cut down to the part around the match.
LINE_CHARS_MAX = 500
DROPPED = "lines in the middle were dropped for a limit of size"


class Match(NamedTuple):
    """A line in which the text was found, and the attempt that wrote the line."""

    run_id: str
    token: int
    line: str


class Searched(NamedTuple):
    """An output or a copy that was searched up to the offset `end`."""

    run_id: str
    token: int
    end: int
    #: Why that was not the whole output. Empty: it was.
    gap: str


def attempt_of(name: str) -> tuple[int, str]:
    """Return token and run id from the name of an output file. The token is -1 for other files.

    >>> attempt_of("42-7f3a%2F1700000000000.log")
    (42, '7f3a/1700000000000')
    """
    name = name.removesuffix(SUFFIX)
    token, _, run_id = name.removesuffix(".log").partition("-")
    return int(token) if token.isdecimal() and name.endswith(".log") else -1, unquote(run_id)


def find_text(
    folder: Path,
    text: str,
    since_s: float,
    wanted: Callable[[str, int], bool],
    damaged: Callable[[str], None] = lambda _: None,
    searched: Callable[[Searched], None] = lambda _: None,
    *,
    earlier: Callable[[tuple[str, int]], None] = lambda _: None,
) -> Iterator[Match]:
    """Yield the lines that contain the text in any case, from the newest output to the oldest.

    Outputs that were last written before `since_s` are skipped. `wanted` gets run id and token of an attempt, and tells
    whether to search its output. `damaged` gets the name of each output whose rest cannot be searched. `searched` gets
    each output after its last line. `earlier` gets run id and token of each wanted output that is too old.
    """
    written_s: dict[str, float] = {}
    with suppress(FileNotFoundError, NotADirectoryError), os.scandir(folder) as entries:
        for entry in entries:
            name = parsed[0] if (parsed := parse_name(entry.name)) else entry.name
            if attempt_of(name)[0] >= 0:
                with suppress(FileNotFoundError):  # the file was just removed
                    written_s[name] = max(written_s.get(name, 0.0), entry.stat().st_mtime)
    for at_s, name in sorted(((at_s, name) for name, at_s in written_s.items()), reverse=True):
        token, run_id = attempt_of(name)
        if not wanted(run_id, token):
            continue
        if at_s < since_s:
            earlier((run_id, token))
            continue
        finder, gap = LineFinder(text), ""
        try:
            for piece in read_checked(folder / name):
                yield from (Match(run_id, token, line) for line in finder.feed(piece))
        except Incomplete as error:
            gap = str(error)
            if error.loss is Loss.CERTAIN:
                damaged(name.removesuffix(SUFFIX))
        except OSError as error:
            gap = f"its file cannot be read: {error.strerror or error}"
        yield from (Match(run_id, token, line) for line in finder.finish())
        searched(Searched(run_id, token, finder.end, gap or finder.gap))


class LineFinder:
    """Yields each line of one output that contains a text, once. A long line is cut down to the part around it."""

    def __init__(self, text: str) -> None:
        self._sought, self._blocks = folded(text), LineBlocks(0)
        #: Both are about the line that the last block has left open.
        self._before, self._is_found = "", False
        self._has_skipped, self._last_bytes = False, b""

    @property
    def end(self) -> int:
        return self._blocks.end

    @property
    def gap(self) -> str:
        """Why the pieces so far are not all that the attempt has written. Empty: they show no gap."""
        if REST_IS_LOST.encode() in self._last_bytes:
            return "the host could not write the rest of the output"
        return DROPPED if self._has_skipped else ""

    def feed(self, piece: Piece) -> Iterator[str]:
        if piece.offset != self.end:
            yield from self.finish()
            self._blocks, self._has_skipped = LineBlocks(piece.offset), True
        self._last_bytes = (self._last_bytes + piece.data[-LINE_CHARS_MAX:])[-LINE_CHARS_MAX:]
        yield from self._lines(self._blocks.feed(piece.data))

    def finish(self) -> Iterator[str]:
        """Search the last line, if it has no line feed."""
        return self._lines(self._blocks.finish())

    def _lines(self, blocks: Iterator[Block]) -> Iterator[str]:
        sought = self._sought
        for block in blocks:
            written = self._before + block.data.decode(errors="replace")
            text = folded(written) + "\n"
            at = text.find(sought, text.find("\n") if self._is_found else 0)
            self._is_found = block.is_open and (self._is_found or at >= 0)
            while at >= 0:
                start, end = text.rfind("\n", 0, at) + 1, text.find("\n", at)
                cut = max(start, at + len(sought) - LINE_CHARS_MAX)
                yield written[cut : min(end, cut + LINE_CHARS_MAX)]
                at = text.find(sought, end)
            self._before = written[-LINE_CHARS_MAX:] if block.is_open else ""
