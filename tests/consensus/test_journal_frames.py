"""A flipped bit in a frame is told from a torn write."""

from __future__ import annotations

from peercron.consensus.journal_frames import frame, has_flipped_bit

FRAME = frame(b"some\0\0 records")


def test_each_flipped_bit_is_found() -> None:
    flipped = [(int.from_bytes(FRAME) ^ 1 << bit).to_bytes(len(FRAME)) for bit in range(8 * len(FRAME))]
    assert all(map(has_flipped_bit, flipped))


def test_no_torn_write_counts_as_a_flipped_bit() -> None:
    for whole in (FRAME, frame(b"ends with one bit\x01\0")):
        for size in range(len(whole)):
            assert not has_flipped_bit(whole[:size])
            assert not has_flipped_bit(whole[:size].ljust(len(whole), b"\0"))
