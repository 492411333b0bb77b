"""Frames, packed copies and the short form give back each byte at its true offset."""

import gzip
import random

import pytest

from peercron.formats.outputs.frames import END_FRAME, FrameReader, Note, frame_of
from peercron.formats.outputs.packing import pack, short_copy, unpack
from peercron.formats.outputs.pieces import TIME_BITS, TIME_RECORD, Piece, Times, as_text
from peercron.formats.outputs.short_form import END_BYTES_MAX, HEAD_BYTES_MAX, pieces_of_short_form, shortened

MIB = 1 << 20
DATA = random.Random(1).randbytes(1_000) * 1_049


def long_pieces():
    """Return pieces with a gap, and with more times than one gzip header has room for."""
    rng = random.Random(2)
    times = b"".join(TIME_RECORD.pack(n << TIME_BITS | rng.getrandbits(40)) for n in (0, *range(30_000)))
    return [Piece(0, DATA[:MIB], times), Piece(9 * MIB, DATA[:100_000], times)]


def test_a_packed_copy_is_plain_gzip_and_keeps_offsets_and_times():
    packed = pack(pieces := long_pieces())
    assert gzip.decompress(packed) == b"".join(as_text(pieces))
    assert list(unpack(packed)) == pieces
    (rest,) = unpack(packed, 9 * MIB + 7)
    assert (rest.offset, rest.data) == (9 * MIB + 7, DATA[7:100_000])
    assert Times(rest).at(rest.offset) == Times(pieces[1]).at(rest.offset)
    assert gzip.decompress(short_copy(packed)) == shortened(pieces)
    for damaged in (packed[:-1], packed + gzip.compress(b"more"), packed[:70_000]):
        with pytest.raises(ValueError, match="must"):
            list(unpack(damaged))


@pytest.mark.parametrize("offset", [HEAD_BYTES_MAX, 5 * MIB, 9 * MIB + 50_000])
def test_the_end_of_a_short_form_gets_its_true_offset(offset):
    start = max(offset, 9 * MIB + 100_000 - END_BYTES_MAX)
    assert pieces_of_short_form(shortened(long_pieces()), offset) == [Piece(start, DATA[start - 9 * MIB : 100_000])]


def test_frames_may_arrive_byte_by_byte_but_never_go_back():
    parts, reader = [Piece(3, b"ab", bytes(16)), Note(9, b"why\n"), Piece(9, b"c")], FrameReader(3)
    stream = b"".join(map(frame_of, parts)) + END_FRAME
    assert [part for byte in stream for part in reader.feed(bytes([byte]))] == parts
    assert reader.has_ended
    with pytest.raises(ValueError, match="in order"):
        FrameReader(4).feed(stream)
