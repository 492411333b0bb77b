"""An output catches up when its disk has room again, and names what it could not hold meanwhile."""

from __future__ import annotations

import errno
import math
import os
import random

import pytest

from peercron.clock import ManualClock
from peercron.execution.outputs.missing_files import UNWRITTEN, why_incomplete
from peercron.execution.outputs.output import Output
from peercron.execution.outputs.pieces import as_text, read_piece, read_pieces
from peercron.formats.outputs.pieces import TIME_RECORD

MIB = 1 << 20
DATA = random.Random(1).randbytes(6 * MIB)


class Disk:
    """Takes `room` more bytes of data. Like a real disk, it writes as much of a chunk as fits."""

    def __init__(self, monkeypatch):
        self.room, real = math.inf, os.write

        def write(file, data):
            name = os.readlink(f"/proc/self/fd/{file}")
            if ".log" in name and not self.room:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            if ".log" in name and not name.endswith(".times"):
                data = data[: min(len(data), self.room)]
                self.room -= len(data)
            return real(file, data)

        monkeypatch.setattr(os, "write", write)


def write(output, clock, start, end):
    for first in range(start, end, 50_001):
        clock.advance(0.3)
        output.write(DATA[first : min(end, first + 50_001)])


@pytest.mark.parametrize("room", [0, 70_000, MIB, MIB + 5])
@pytest.mark.parametrize("goes_on", [True, False])
def test_a_short_lack_of_room_loses_nothing(tmp_path, monkeypatch, room, goes_on):
    (path := tmp_path / "output" / "1-a.log").parent.mkdir()
    disk, output = Disk(monkeypatch), Output(str(path), clock=(clock := ManualClock()))
    disk.room, size = room, room + MIB
    write(output, clock, 0, size)
    assert (output.error, why_incomplete(path)) == ("No space left on device", UNWRITTEN)
    disk.room = math.inf
    if goes_on:
        write(output, clock, size, size := size + MIB)
        assert why_incomplete(path) == ""
    output.finish()
    assert (output.error, b"".join(as_text(read_pieces(path))) == DATA[:size]) == ("", True)


def test_a_long_lack_of_room_leaves_a_gap_that_is_named(tmp_path, monkeypatch):
    disk, output = Disk(monkeypatch), Output(path := f"{tmp_path}/1-a.log", clock=(clock := ManualClock()))
    disk.room = 100
    write(output, clock, 0, 4 * MIB + 9)
    disk.room = math.inf
    write(output, clock, 4 * MIB + 9, len(DATA))
    output.finish()
    expected = DATA[:MIB] + b"\n... 3145728 bytes dropped ...\n" + DATA[4 * MIB :]
    assert (output.error, b"".join(as_text(read_pieces(path))) == expected) == ("No space left on device", True)
    assert TIME_RECORD.unpack_from(read_piece(path, 4 * MIB).times)[0] == DATA[: 4 * MIB].count(b"\n")
