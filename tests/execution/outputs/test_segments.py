"""An output keeps its first and its newest segments, each byte at its true offset, and each line with its time."""

from __future__ import annotations

import random

import pytest

from peercron.execution.outputs import pieces
from peercron.execution.outputs.output import read_end
from peercron.execution.outputs.pieces import Piece, Times, as_text, read_piece, read_pieces, size_of
from peercron.execution.outputs.segments import SegmentWriter, remove_segment
from peercron.formats.outputs.short_form import END_BYTES_MAX

MIB = 1 << 20
DATA = random.Random(1).randbytes(20 * MIB + 77)


def written(folder, size, bytes_max=16 * MIB):
    writer = SegmentWriter(path := str(folder / "1-a.log"), bytes_max)
    for start in range(0, size, 50_001):
        writer.write(DATA[start : min(size, start + 50_001)], 1_000)
    writer.close()
    return path


@pytest.mark.parametrize("size", [1, MIB, MIB + 1, 16 * MIB, 17 * MIB])
def test_an_output_within_the_limit_is_whole(tmp_path, size):
    path = written(tmp_path, size)
    assert (b"".join(as_text(read_pieces(path))) == DATA[:size], size_of(path)) == (True, size)
    assert read_piece(path, size) == Piece(size, b"")


def test_a_longer_output_keeps_its_first_mib_and_its_newest_15_and_names_the_gap(tmp_path):
    path = written(tmp_path, len(DATA))
    expected = DATA[:MIB] + b"\n... 4194304 bytes dropped ...\n" + DATA[5 * MIB :]
    assert b"".join(as_text(read_pieces(path))) == expected
    assert read_piece(path, 2 * MIB + 5, 3)[:2] == (5 * MIB, DATA[5 * MIB :][:3])
    assert len(list(tmp_path.iterdir())) == 2 * 17
    assert read_end(path) == (DATA[-END_BYTES_MAX:], len(DATA) - END_BYTES_MAX)


def test_a_segment_that_goes_right_after_the_listing_is_a_gap(tmp_path, monkeypatch):
    def list_and_remove(path):
        numbers = real(path)
        remove_segment(path, 3)
        return numbers

    path, real = written(tmp_path, 5 * MIB + 1, 3 * MIB), pieces.later_segments
    monkeypatch.setattr(pieces, "later_segments", list_and_remove)
    assert read_piece(path, MIB).offset == 4 * MIB


def test_each_line_has_the_time_of_its_first_byte(tmp_path):
    writer = SegmentWriter(path := str(tmp_path / "1-a.log"), 16 * MIB)
    for now_ms, chunk in [(10, b"a\nb"), (20, b"b"), (30, b"\nc\n"), (40, b"d" * MIB + b"\ne\n"), (35, b"f\n")]:
        writer.write(chunk, now_ms)
    writer.close()
    for offset, expected in [(0, 10), (2, 10), (5, 30), (7, 40), (MIB + 8, 40), (MIB + 10, 35)]:
        assert Times(read_piece(path, offset, 1)).at(offset) == expected
        assert Times(read_piece(path, offset // MIB * MIB)).at(offset) == expected


def test_an_output_of_an_earlier_release_is_read_without_times(tmp_path):
    (tmp_path / "1-a.log").write_bytes(b"old\n")
    assert list(read_pieces(tmp_path / "1-a.log")) == [Piece(0, b"old\n")]
    assert Times(Piece(0, b"old\n")).at(0) is None
    with pytest.raises(FileNotFoundError):
        read_piece(tmp_path / "2-a.log", MIB)
