"""`--times` in a terminal: each line keeps its time, however the output is cut into pieces."""

from __future__ import annotations

import pyte
import pytest

from peercron.cli.jobs.line_times import StampedLines
from peercron.formats.outputs.pieces import Piece

OUTPUT = b"one\r\n\r10 %\r20 %\r\r100 %\r\nlast\r"


@pytest.mark.parametrize("size", [1, 2, 3, len(OUTPUT)])
def test_a_progress_bar_does_not_overwrite_its_time(size):
    lines = StampedLines(lambda _: "12:00:00 ")
    text = b"".join(lines.text_of(Piece(at, OUTPUT[at : at + size])) for at in range(0, len(OUTPUT), size))
    screen = pyte.Screen(20, 4)
    pyte.ByteStream(screen).feed((text + lines.end()).replace(b"\n", b"\r\n"))
    assert [row.rstrip() for row in screen.display] == ["12:00:00 one", "12:00:00 100 %", "12:00:00 last", ""]
    assert text.replace(b"12:00:00 ", b"") == OUTPUT
    assert text.startswith(b"12:00:00 one\r\n"), "the line ends of Windows get no second time"
