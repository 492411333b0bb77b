"""Finds text in the outputs that a node has kept."""

from __future__ import annotations

import gzip
import os
import zlib
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote

from peercron.execution.outputs.copies import SUFFIX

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


def find_text(folder: Path, text: str, since_s: float, wanted: Callable[[str, int], bool]) -> Iterator[Match]:
    """Yield the lines that contain the text, from the newest output to the oldest.

    Outputs that were last written before `since_s` are skipped. `wanted` gets run id and token of an attempt, and tells
    whether to search its output.
    """
    files = []
    with suppress(FileNotFoundError), os.scandir(folder) as entries:
        for entry in entries:
            if attempt_of(entry.name)[0] >= 0:
                with suppress(FileNotFoundError):  # the file was just removed
                    files.append((entry.stat().st_mtime, entry.path))
    sought = text.encode()
    for _, path in sorted((file for file in files if file[0] >= since_s), reverse=True):
        token, run_id = attempt_of(os.path.basename(path))
        if wanted(run_id, token):
            for line in _lines(_content(path), sought):
                yield Match(run_id, token, line)


def _content(path: str) -> bytes:
    try:
        with gzip.open(path) if path.endswith(SUFFIX) else open(path, "rb") as file:
            return file.read()
    except (OSError, EOFError, zlib.error):  # the file was just removed, or the host lost power while it was written
        return b""


def _lines(data: bytes, sought: bytes) -> Iterator[str]:
    """Yield each line that contains `sought`, once. A long line is cut down to the part around the match."""
    at = data.find(sought)
    while at >= 0:
        start, end = data.rfind(b"\n", 0, at) + 1, data.find(b"\n", at)
        end = len(data) if end < 0 else end
        cut = max(start, at + len(sought) - LINE_CHARS_MAX)
        yield data[cut : min(end, cut + LINE_CHARS_MAX)].decode(errors="replace")
        at = data.find(sought, end)
