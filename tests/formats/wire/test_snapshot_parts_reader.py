"""The parts of a restore are read when they arrive. Errors are raised at the end."""

from __future__ import annotations

import hashlib
import random
import struct
import zlib
from collections.abc import Sequence

import msgpack
import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.snapshot_restore import AbandonRestore, BeginRestore, StageSnapshot
from peercron.core.feature_level import LEVEL
from peercron.errors import SnapshotDamaged, SnapshotTooNew
from peercron.formats.wire import snapshot_parts_reader
from peercron.formats.wire.snapshot import SnapshotReader
from peercron.formats.wire.snapshot_file import SnapshotFileReader
from peercron.formats.wire.snapshot_parts_reader import Staging, snapshot_check
from tests.formats.wire.test_snapshot import some_state
from tests.formats.wire.test_snapshot_file import file_of


def large_state() -> ClusterState:
    """Return a state with jobs, runs and large values. Its snapshot fills several parts."""
    dice, state = random.Random(5), some_state(11, 300)
    for n in range(8):
        apply(state, PutKey("large", f"k{n}", dice.randbytes(90_000)), state.now_ms)
    return state


def parts_of(state: ClusterState) -> tuple[bytes, ...]:
    return tuple(SnapshotFileReader().feed(file_of(state)))


def digest_of(parts: Sequence[bytes]) -> bytes:
    return hashlib.blake2b(b"".join(parts), digest_size=32).digest()


def newer() -> tuple[bytes, ...]:
    """Return the parts of a snapshot with a table that this version does not know."""
    blocks = [msgpack.packb(("peercron", 1)), msgpack.packb(("moods", ()))]
    return (zlib.compress(b"".join(struct.pack(">I", len(block)) + block for block in blocks)),)


def do(state: ClusterState, command: Command) -> None:
    verdict = apply(state, command, state.now_ms)
    assert isinstance(verdict, Done), verdict


def begin(state: ClusterState, parts: Sequence[bytes], restore_id: str = "r") -> None:
    do(state, BeginRestore(restore_id, len(parts), sum(map(len, parts))))


@pytest.fixture
def fed(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list that grows with every part that is read."""
    read: list[int] = []
    feed = SnapshotReader.feed

    def counted(self: SnapshotReader, chunk: bytes) -> None:
        read.append(len(chunk))
        feed(self, chunk)

    monkeypatch.setattr(SnapshotReader, "feed", counted)
    return read


def test_parts_are_read_when_they_arrive(fed: list[int]) -> None:
    """If all parts were read at the end, the restore would block the event loop of every member."""
    old = large_state()
    parts, state, reader = parts_of(old), ClusterState(), Staging()
    assert len(parts) > 5
    begin(state, parts)
    for number, part in enumerate(parts):
        do(state, StageSnapshot("r", number, part))
        reader.read_on(state)
        assert len(fed) == number + 1
    whole = reader.take(state)
    assert len(fed) == len(parts)
    assert repr(whole) == repr(old)


def test_a_late_member_reads_the_parts_in_small_steps(fed: list[int]) -> None:
    parts, state, reader = parts_of(large_state()), ClusterState(), Staging()
    begin(state, parts)
    for number, part in enumerate(parts):
        do(state, StageSnapshot("r", number, part))
    reader.read_on(state)
    assert len(fed) == snapshot_parts_reader.PARTS_PER_ARRIVAL
    reader.read_on(state)
    assert len(fed) == 2 * snapshot_parts_reader.PARTS_PER_ARRIVAL
    assert reader.take(state) is not None
    assert len(fed) == len(parts)


def test_parts_that_arrive_out_of_order_are_read_in_order() -> None:
    old = large_state()
    parts, state, reader = parts_of(old), ClusterState(), Staging()
    begin(state, parts)
    for number, part in reversed(list(enumerate(parts))):
        do(state, StageSnapshot("r", number, part))
        reader.read_on(state)
    assert reader.take(state) == old


def test_a_taken_state_is_read_again_from_its_parts() -> None:
    """The caller may have changed the state that `take` returned, so a second call must not return the same object."""
    old = large_state()
    parts, state, reader = parts_of(old), ClusterState(), Staging()
    begin(state, parts)
    for number, part in enumerate(parts):
        do(state, StageSnapshot("r", number, part))
    first, second = reader.take(state), reader.take(state)
    assert first is not second
    assert first == second == old


def test_an_abandoned_restore_leaves_no_parts() -> None:
    first, old = parts_of(large_state()), some_state(12, 200)
    parts, state, reader = parts_of(old), ClusterState(), Staging()
    begin(state, first)
    for number, part in enumerate(first[:4]):
        do(state, StageSnapshot("r", number, part))
        reader.read_on(state)
    do(state, AbandonRestore("r"))
    assert reader.take(state) is None
    begin(state, parts)  # a new restore with the same id
    for number, part in enumerate(parts):
        do(state, StageSnapshot("r", number, part))
        reader.read_on(state)
    assert reader.take(state) == old


def test_a_restore_waits_for_its_missing_part() -> None:
    parts, state, reader = parts_of(large_state()), ClusterState(), Staging()
    begin(state, parts)
    for number, part in list(enumerate(parts))[1:]:
        do(state, StageSnapshot("r", number, part))
        reader.read_on(state)
    assert reader.take(state) is None
    do(state, StageSnapshot("r", 0, parts[0]))
    assert reader.take(state) is not None


@pytest.mark.parametrize(
    "parts",
    [
        (b"no chunk",),
        parts_of(large_state())[:1],
        (zlib.compress(b"\x00\x00\x00\x01\x00"),),
        (zlib.compress(b"\x00\x00\x00\x02\x91\x01"),),
        (*parts_of(ClusterState()), zlib.compress(b"\x00\x00\x00\x02\x91\x01")),
        (zlib.compress(b""),),
    ],
    ids=["no chunk", "half a snapshot", "a number", "another format", "a nameless table", "nothing"],
)
def test_malformed_parts_give_no_state(parts: tuple[bytes, ...]) -> None:
    """`snapshot_check` refuses all of these parts with an error. `Staging` raises one only if the parts are too new."""
    state, reader = ClusterState(), Staging()
    begin(state, parts)
    for number, part in enumerate(parts):
        do(state, StageSnapshot("r", number, part))
        reader.read_on(state)
    checker = snapshot_check()
    for part in parts:
        checker.feed(part)
    with pytest.raises((SnapshotDamaged, SnapshotTooNew)) as caught:
        checker.finish()
    if caught.type is SnapshotDamaged:
        assert reader.take(state) is None
    else:
        with pytest.raises(SnapshotTooNew):
            reader.take(state)


def test_a_snapshot_that_is_too_new_raises_only_when_it_is_taken() -> None:
    """While the parts arrive, nothing is raised: the restore may be abandoned, and then this member can continue."""
    state, reader, parts = ClusterState(), Staging(), newer()
    begin(state, parts)
    do(state, StageSnapshot("r", 0, parts[0]))
    reader.read_on(state)
    with pytest.raises(SnapshotTooNew, match="moods"):
        reader.take(state)


def test_a_snapshot_check_keeps_only_the_feature_level_and_the_live_attempts() -> None:
    checker = snapshot_check()
    for part in parts_of(large_state()):
        checker.feed(part)
    assert checker.finish() == ClusterState(level=LEVEL, live_attempts=large_state().live_attempts)
