"""An ended output is synced with checksums. A reader then gets its true bytes, or hears what is lost."""

import errno
import gzip
import os
import random

import pytest

from peercron.clock import ManualClock
from peercron.core.limits import OUTPUT_SEGMENT_BYTES as MIB
from peercron.execution.outputs import syncer
from peercron.execution.outputs.checksums import add_checksums, checked_pieces, lacks_checksum, text_to_mail
from peercron.execution.outputs.copies import OutputCopies, make_copy, read_copy
from peercron.execution.outputs.output import Output, ends_at, shorten_tail
from peercron.execution.outputs.pieces import Piece, read_pieces
from peercron.execution.outputs.syncer import OutputSyncer
from peercron.formats.outputs.packing import pack
from peercron.formats.outputs.pieces import TIME_RECORD, Incomplete, Loss
from tests.polling import until

TEXT = b"".join(b"line %d\n" % n for n in range(2_000))
LONG = (TEXT * 200)[: 2 * MIB + 100]
NAME = "5-r%2F1.log"


def write(path, data=TEXT):
    output = Output(str(path), clock=ManualClock(wall_ms=1_000))
    output.write(data)
    output.finish()
    return path


def read(pieces):
    data = b""
    try:
        for piece in pieces:
            data += piece.data
    except Incomplete as error:
        return data, error.loss
    return data, Loss.NONE


def flip(path, at):
    data = bytearray(path.read_bytes())
    data[at] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize("data", [TEXT, LONG, LONG[:MIB], bytes(5_000)], ids=len)
def test_checksums_change_neither_the_pieces_nor_the_age(tmp_path, data):
    path = write(tmp_path / NAME, data)
    before = list(read_pieces(path)), {each: each.stat().st_mtime_ns for each in tmp_path.iterdir()}
    assert lacks_checksum(path)
    add_checksums(path)
    add_checksums(path, was_interrupted=True)
    assert not lacks_checksum(path)
    assert (list(checked_pieces(path)), {each: each.stat().st_mtime_ns for each in tmp_path.iterdir()}) == before


@pytest.mark.parametrize(
    ("damage", "good_bytes"),
    [
        (lambda path: flip(path, 7), 0),
        (lambda path: flip(path.with_suffix(".log.1"), MIB - 1), MIB),
        (lambda path: os.truncate(path, 0), 0),
        (lambda path: os.truncate(path, 4_096), 0),
        (lambda path: os.truncate(path.with_suffix(".log.2"), 0), 2 * MIB),
        (lambda path: path.with_suffix(".log.2").unlink(), 2 * MIB),
    ],
)
def test_a_reader_stops_before_damage(tmp_path, damage, good_bytes):
    add_checksums(path := write(tmp_path / NAME, LONG))
    damage(path)
    assert read(checked_pieces(path)) == (LONG[:good_bytes], Loss.CERTAIN)
    assert b"the rest of the output may be missing" in text_to_mail(path)


def test_no_flipped_bit_in_the_times_gives_wrong_bytes_or_times(tmp_path):
    add_checksums(path := write(tmp_path / NAME))
    times, (true,) = path.with_suffix(".log.times"), read_pieces(path)
    for at in range(times.stat().st_size - 3 * TIME_RECORD.size):
        flip(times, at)
        assert list(checked_pieces(path)) == [true._replace(times=b"")]
        flip(times, at)


def test_an_output_of_release_0_5_is_taken_as_it_is(tmp_path):
    (path := tmp_path / NAME).write_bytes(TEXT)
    path.with_suffix(".log.times").write_bytes(TIME_RECORD.pack(0) + TIME_RECORD.pack(1_000))
    assert (lacks_checksum(path), read(checked_pieces(path))) == (False, (TEXT, Loss.NONE))


@pytest.mark.parametrize("times", [None, b"", bytes(24)])
async def test_a_start_marks_what_was_not_synced_and_its_copy_keeps_the_doubt(tmp_path, times):
    path, adopted = write(tmp_path / NAME, TEXT[:4_096] + bytes(4_096) + b"later"), write(tmp_path / "6-r%2F1.log")
    if times is not None:
        path.with_suffix(".log.times").write_bytes(times)
    started = OutputSyncer(tmp_path)
    started.add(adopted.name)
    started.start()
    await until(lambda: not lacks_checksum(path))
    await started.close()
    assert lacks_checksum(adopted)
    (copy := tmp_path / "copy.gz").write_bytes(make_copy(path))
    assert read(checked_pieces(path)) == read(read_copy(copy)) == (TEXT[:4_096], Loss.POSSIBLE)
    assert gzip.decompress(copy.read_bytes()) == TEXT[:4_096]


@pytest.fixture
def synced(monkeypatch):
    inodes = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: inodes.append(os.fstat(descriptor).st_ino))
    return inodes


async def test_ended_outputs_are_synced_together_and_silent_ones_not_at_all(tmp_path, monkeypatch, synced):
    monkeypatch.setattr(syncer, "BATCH_S", 0)
    (silent := OutputSyncer(tmp_path)).end("4-silent.log")
    await silent.close()
    assert synced == []
    talkative = OutputSyncer(tmp_path)
    for name in (NAME, "6-r%2F1.log"):
        talkative.end(write(tmp_path / name).name)
    expected = sorted(each.stat().st_ino for each in (*tmp_path.iterdir(), tmp_path, tmp_path.parent))
    await until(lambda: len(synced) >= len(expected))
    await talkative.close()
    assert sorted(synced) == expected


@pytest.mark.parametrize(("every_s", "count"), [(3_600, 1), (0, 3)])
async def test_a_disk_that_stays_full_does_not_fill_the_log(tmp_path, monkeypatch, caplog, every_s, count):
    def fail(_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", fail)
    monkeypatch.setattr(syncer, "WARN_EVERY_S", every_s)
    full = OutputSyncer(tmp_path)
    for number in range(3):
        full.end(write(tmp_path / f"{number}-r%2F1.log").name)
        await full._sync()
    await full.close()
    assert caplog.messages == ["outputs_not_synced"] * count


def test_a_copy_is_synced_and_replaced_only_by_a_better_one(tmp_path, synced):
    copies, whole = OutputCopies(tmp_path, MIB), pack([Piece(0, TEXT)])
    copies.add(NAME, pack([Piece(0, TEXT)], is_end_known=False))
    copies.add(NAME, whole, 5_000)
    path = copies.path("r/1", 5)
    assert {path.stat().st_ino, path.parent.stat().st_ino} <= set(synced)
    for worse in (pack([]), gzip.compress(b""), pack([Piece(0, TEXT[:-1])]), pack([Piece(0, bytes(len(TEXT)))])):
        copies.add(NAME, worse)
        assert (path.read_bytes(), path.stat().st_mtime) == (whole, 5)
    flip(path, -5)
    assert read(read_copy(path)) == (b"", Loss.CERTAIN)
    copies.add(NAME, whole)
    assert path.read_bytes() == whole


def test_no_tail_calls_a_whole_output_short(tmp_path):
    chance = random.Random(0)
    for _ in range(200):
        parts = [b"error: no\n", b"\xff" * chance.randrange(400), "ä\n".encode() * 90, b"x" * 700, b"at line 3\n" * 60]
        data = b"".join(chance.choices(parts, k=chance.randrange(1, 12)))
        (output := Output(str(tmp_path / NAME))).write(data)
        output.finish()
        tail = output.tail(has_failed=chance.random() < 0.5)
        for each in (tail, shorten_tail(tail, 256)):
            assert ends_at(each, len(data)) is not False
