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
from peercron.execution.outputs.segments import parse_name
from peercron.formats.outputs.losses import Incomplete, Loss

#: Maximum length of a line in the results. A longer line is cut down to the part around the match.
LINE_CHARS_MAX = 500


class Match(NamedTuple):
    """A line in which the text was found, and the attempt that wrote the line."""

    run_id: str
    token: int
    line: str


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
) -> Iterator[Match]:
    """Yield the lines that contain the text in any case, from the newest output to the oldest.

    Outputs that were last written before `since_s` are skipped. `wanted` gets run id and token of an attempt, and tells
    whether to search its output. `damaged` gets the name of each output whose rest cannot be searched.
    """
    written_s: dict[str, float] = {}
    with suppress(FileNotFoundError), os.scandir(folder) as entries:
        for entry in entries:
            name = parsed[0] if (parsed := parse_name(entry.name)) else entry.name
            if attempt_of(name)[0] >= 0:
                with suppress(FileNotFoundError):  # the file was just removed
                    written_s[name] = max(written_s.get(name, 0.0), entry.stat().st_mtime)
    for _, name in sorted(((at_s, name) for name, at_s in written_s.items() if at_s >= since_s), reverse=True):
        token, run_id = attempt_of(name)
        if wanted(run_id, token):
            for line in _lines(_blocks(folder / name, damaged), folded(text)):
                yield Match(run_id, token, line)


def _blocks(path: Path, damaged: Callable[[str], None]) -> Iterator[Block]:
    blocks = LineBlocks(0)
    try:
        for piece in read_checked(path):
            if piece.offset != blocks.end:
                yield from blocks.finish()
                blocks = LineBlocks(piece.offset)
            yield from blocks.feed(piece.data)
    except OSError as error:  # or the file was just removed
        if isinstance(error, Incomplete) and error.loss is Loss.CERTAIN:
            damaged(path.name.removesuffix(SUFFIX))
    yield from blocks.finish()


def _lines(blocks: Iterator[Block], sought: str) -> Iterator[str]:
    """Yield each line that contains `sought`, once. A long line is cut down to the part around the match."""
    before, is_found = "", False  # both are about the line that the last block has left open
    for block in blocks:
        written = before + block.data.decode(errors="replace")
        text = folded(written) + "\n"
        at = text.find(sought, text.find("\n") if is_found else 0)
        is_found = block.is_open and (is_found or at >= 0)
        while at >= 0:
            start, end = text.rfind("\n", 0, at) + 1, text.find("\n", at)
            cut = max(start, at + len(sought) - LINE_CHARS_MAX)
            yield written[cut : min(end, cut + LINE_CHARS_MAX)]
            at = text.find(sought, end)
        before = written[-LINE_CHARS_MAX:] if block.is_open else ""
