"""A snapshot file is read exactly as it was written, or refused."""

from __future__ import annotations

import hashlib
import random
import struct
import zlib
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RESTORE_PART_BYTES_MAX
from peercron.errors import SnapshotDamaged, SnapshotTooNew
from peercron.formats.wire import snapshot_file
from peercron.formats.wire.snapshot import blocks, freeze, read_snapshot
from peercron.formats.wire.snapshot_file import (
    CHUNK_CONTENT_BYTES,
    Header,
    SnapshotFileReader,
    SnapshotFileWriter,
    decompress_chunk,
)
from tests.formats.wire.test_snapshot import golden_state, some_state

GOLDEN = Path(__file__).parent / "golden" / "snapshot_file.hex"
HEADER = Header("payroll – Köln", 17, 1, 3, 1_800_000_000_000, "0.1.0", 2, 1, 4, 1, 3)


def file_of(state: ClusterState, header: Header = HEADER) -> bytes:
    writer = SnapshotFileWriter()
    pieces = [writer.begin(header)]
    for block in blocks(freeze(state)):
        pieces += writer.write(block)
    pieces.append(writer.end())
    return b"".join(pieces)


def read(data: bytes, piece: int = 1 << 20) -> tuple[Header, list[bytes]]:
    reader = SnapshotFileReader()
    chunks = [c for at in range(0, len(data), piece) for c in reader.feed(data[at : at + piece])]
    return reader.finish(), chunks


def sealed(data: bytes) -> bytes:
    """Return the data with a valid digest."""
    return data + hashlib.blake2b(data, digest_size=32).digest()


SMALL = file_of(golden_state())


@settings(derandomize=True, max_examples=25)
@given(st.integers(0, 2**32), st.integers(0, 300), st.integers(1, 5_000))
def test_a_snapshot_file_survives_a_round_trip(seed: int, commands: int, piece: int) -> None:
    state = some_state(seed, commands)
    header, chunks = read(file_of(state), piece)
    assert header == HEADER
    assert repr(read_snapshot(decompress_chunk(chunk) for chunk in chunks)) == repr(state)


def test_chunks_fit_the_parts_of_a_restore() -> None:
    """Each chunk fits into a part, even if its data cannot be compressed."""
    writer, dice = SnapshotFileWriter(), random.Random(1)
    content = dice.randbytes(3 * CHUNK_CONTENT_BYTES + 5)
    data = b"".join([writer.begin(HEADER), *writer.write(content[:7]), *writer.write(content[7:]), writer.end()])
    _, chunks = read(data)
    assert [len(decompress_chunk(chunk)) for chunk in chunks] == [CHUNK_CONTENT_BYTES] * 3 + [5]
    assert b"".join(map(decompress_chunk, chunks)) == content
    assert max(map(len, chunks)) <= RESTORE_PART_BYTES_MAX


def test_the_format_has_not_changed() -> None:
    """Users keep such files for years. So the layout must stay the same. Only the exact output of zlib may differ."""
    assert snapshot_file.FORMAT == 1
    golden = bytes.fromhex(GOLDEN.read_text().strip())
    header, chunks = read(golden)
    assert header == HEADER
    assert read_snapshot(map(decompress_chunk, chunks)) == golden_state()
    assert golden[:8] == b"PCSNAP\r\n"
    assert struct.unpack_from(">I", golden, 8) == (1,)
    (length,) = struct.unpack_from(">I", golden, 12)
    assert golden[16 : 16 + length].decode().startswith('{"cluster":"payroll – Köln","index":17,"generation":1,')
    assert golden[-44:-32] == struct.pack(">IQ", 0, len(golden))
    assert golden[-32:] == hashlib.blake2b(golden[:-32], digest_size=32).digest()
    assert SMALL[: 16 + length] == golden[: 16 + length]
    assert [decompress_chunk(chunk) for chunk in read(SMALL)[1]] == [decompress_chunk(chunk) for chunk in chunks]


def test_a_truncated_file_is_refused() -> None:
    for size in range(len(SMALL)):
        with pytest.raises(SnapshotDamaged):
            read(SMALL[:size])
    with pytest.raises(SnapshotDamaged, match="incomplete"):
        read(SMALL[:-1])


def test_a_file_with_a_changed_byte_is_refused() -> None:
    dice = random.Random(2)
    for at in range(len(SMALL)):
        changed = bytearray(SMALL)
        changed[at] ^= dice.randrange(1, 256)
        with pytest.raises(SnapshotDamaged):
            read(bytes(changed), piece=dice.choice((1, 7, 1 << 20)))


@pytest.mark.parametrize("more", [b"\0", b"PCSNAP\r\n", SMALL], ids=["a byte", "a beginning", "itself"])
def test_bytes_after_the_end_of_a_file_are_refused(more: bytes) -> None:
    with pytest.raises(SnapshotDamaged):
        read(SMALL + more)


@pytest.mark.parametrize("data", [b"", b"P", b"{}", b"PCSNAP\n", SMALL.replace(b"\r\n", b"\n"), bytes(100)])
def test_other_files_are_refused(data: bytes) -> None:
    with pytest.raises(SnapshotDamaged):
        read(data)


def test_malformed_files_with_a_valid_digest_raise_only_snapshot_errors() -> None:
    """Users get a clear message for these two errors (SnapshotDamaged and SnapshotTooNew), but not for others."""
    dice = random.Random(3)
    for _ in range(2_000):
        changed = bytearray(SMALL[:-32])
        for _ in range(dice.choice((1, 2, 9))):
            changed[dice.randrange(len(changed))] = dice.randrange(256)
        try:
            _, chunks = read(sealed(bytes(changed[: dice.choice((len(changed), dice.randrange(len(changed))))])))
            for chunk in chunks:
                decompress_chunk(chunk)
        except (SnapshotDamaged, SnapshotTooNew):
            continue


def test_an_intact_file_of_a_newer_format_is_too_new_and_not_damaged() -> None:
    newer = sealed(SMALL[:8] + struct.pack(">I", 2) + b"whatever a later version puts here")
    with pytest.raises(SnapshotTooNew, match="format 2"):
        read(newer, piece=5)
    with pytest.raises(SnapshotDamaged):
        read(newer[:-1] + b"x")


def test_unknown_header_fields_are_ignored() -> None:
    text = SMALL[16 : SMALL.index(b"}") + 1]
    longer = text[:-1] + b',"locks":3}'
    body = SMALL[16 + len(text) : -44]
    head = SMALL[:12] + struct.pack(">I", len(longer)) + longer + body
    data = sealed(head + struct.pack(">IQ", 0, len(head) + 44))
    assert read(data)[0] == HEADER


@pytest.mark.parametrize("text", [b"{}", b"[1]", b"\xff", b"[" * 10_000, b'{"cluster": 1}'], ids=lambda t: repr(t[:9]))
def test_a_malformed_header_is_refused(text: bytes) -> None:
    with pytest.raises(SnapshotDamaged, match="header"):
        read(sealed(SMALL[:12] + struct.pack(">I", len(text)) + text))


def test_a_header_with_a_wrong_type_is_refused() -> None:
    for wrong in (replace(HEADER, jobs="2"), replace(HEADER, cluster=7), replace(HEADER, index=True)):  # type: ignore[arg-type]
        with pytest.raises(SnapshotDamaged, match="header"):
            read(file_of(ClusterState(), wrong))


@pytest.mark.parametrize("size", [snapshot_file.HEADER_BYTES_MAX + 1, 2**32 - 1])
def test_lengths_beyond_the_limit_are_refused_at_once(size: int) -> None:
    with pytest.raises(SnapshotDamaged, match="header is too long"):
        SnapshotFileReader().feed(SMALL[:12] + struct.pack(">I", size))
    text = SMALL[: SMALL.index(b"}") + 1]
    with pytest.raises(SnapshotDamaged, match="chunk is too long"):
        SnapshotFileReader().feed(text + struct.pack(">I", size + RESTORE_PART_BYTES_MAX if size < 2**31 else size))


@pytest.mark.parametrize(
    "chunk",
    [
        b"",
        b"x",
        zlib.compress(bytes(CHUNK_CONTENT_BYTES + 1)),
        zlib.compress(b"abc")[:-1],
        zlib.compress(b"abc") + b"more",
        zlib.compress(bytes(10 << 20)),
    ],
    ids=["empty", "none", "too long", "cut", "followed", "a bomb"],
)
def test_a_malformed_chunk_is_refused(chunk: bytes) -> None:
    with pytest.raises(SnapshotDamaged):
        decompress_chunk(chunk)
