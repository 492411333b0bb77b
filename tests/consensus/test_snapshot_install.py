"""A follower downloads and installs a snapshot of its leader, if it needs one."""

from __future__ import annotations

import weakref
from typing import Any

import pytest

from peercron.clock import ManualClock
from peercron.consensus import snapshot_install, snapshot_transfer
from peercron.consensus.configurations import encode
from peercron.consensus.snapshot_store import SnapshotInfo, SnapshotStore, with_header
from peercron.consensus.snapshotter import Snapshotter
from peercron.errors import TooOld
from peercron.system.telemetry.counters import Counters
from tests.consensus.replica_harness import ReplicaHarness, Values, command, new_disk, voters
from tests.sim.consensus_cluster import CollectedRestoration

#: Written out instead of imported, so that these tests fail if the code changes a value.
DIGEST_BYTES = 32

CONTENT = with_header(encode(voters("a", "b"))) + b"x y"
LEADER, TERM = "b", 3


def snapshot(index: int = 50) -> SnapshotInfo:
    writer = SnapshotStore(new_disk()).writer(index, 2)
    writer.write(CONTENT)
    return writer.finish()


def follow(**kinds: Any) -> ReplicaHarness:
    """Return member "a" with one applied entry of the leader."""
    harness = ReplicaHarness("b", "c", **kinds)
    harness.append(LEADER, TERM, (1, 0), (command(b"old"), 2, TERM), commit=2)
    return harness


def offer(harness: ReplicaHarness, info: SnapshotInfo, peer: str = LEADER, term: int = TERM) -> list[int]:
    """Offer a snapshot. Returns the offsets that the member requests."""
    fields = {"index": info.index, "last_term": info.term, "size": info.size, "digest": info.digest}
    harness.receive(peer, "snapshot_offer", term=term, **fields)
    return [message["offset"] for message in harness.sent("snapshot_get", peer)]


def send(harness: ReplicaHarness, info: SnapshotInfo) -> None:
    harness.receive(LEADER, "snapshot_chunk", index=info.index, last_term=info.term, offset=0, data=CONTENT)


def test_an_installed_snapshot_replaces_the_state_and_the_log() -> None:
    harness, info = follow(), snapshot()
    assert offer(harness, info) == [0]
    send(harness, info)
    kernel = harness.replica.kernel
    assert (harness.machine.values, kernel.applied, kernel.commit) == ([b"x", b"y"], 50, 50)
    assert (harness.replica.journal.base, harness.replica.storage.snapshot_index) == ((50, 2), 50)
    assert harness.replica.journal.getRaftCommitIndex() == 50
    assert harness.replica.configuration == voters("a", "b")
    assert [(m["next_node_idx"], m["success"]) for m in harness.sent("next_node_idx", LEADER)] == [(51, True)]
    harness.append(LEADER, TERM, (50, 2), (command(b"z"), 51, TERM), commit=51)
    assert harness.machine.values == [b"x", b"y", b"z"]
    harness.lose_power()
    assert (harness.machine.values, harness.replica.journal.last) == ([b"x", b"y"], (51, TERM))


async def test_the_size_of_an_installed_snapshot_is_counted() -> None:
    harness, info, counters = follow(), snapshot(), Counters()
    Snapshotter(harness.replica, ManualClock(), lambda: iter(()), journal_bytes_max=0, counters=counters)
    offer(harness, info)
    send(harness, info)
    assert counters.snapshot_bytes == info.size


def test_a_snapshot_travels_in_chunks_from_the_leader_to_the_follower(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_transfer, "SNAPSHOT_CHUNK_BYTES", 8)
    leader, follower = ReplicaHarness("a", "b"), follow()
    writer = leader.replica.storage.snapshots.writer(50, 2)
    writer.write(CONTENT)
    info, chunks = writer.finish(), 0
    offsets = offer(follower, info)
    assert offsets == [0, 8, 16, 24], "a few chunks are requested ahead"
    while offsets:
        leader.receive("a", "snapshot_get", index=info.index, last_term=info.term, offset=offsets.pop(0))
        (chunk,) = leader.sent("snapshot_chunk", "a")
        fields = {name: chunk[name] for name in ("index", "last_term", "offset", "data")}
        follower.receive(LEADER, "snapshot_chunk", **fields)
        offsets += [message["offset"] for message in follower.sent("snapshot_get", LEADER)]
        chunks += 1
    assert (follower.machine.values, chunks) == ([b"x", b"y"], -(-len(CONTENT) // 8))
    assert leader.replica.storage.snapshot_sent_s == leader.now_s


@pytest.mark.parametrize(
    ("index", "peer", "term", "requested"),
    [(3, "b", TERM, True), (2, "b", TERM, False), (50, "c", TERM, False), (50, "b", TERM - 1, False)],
)
def test_only_a_newer_snapshot_of_the_current_leader_is_requested(
    index: int, peer: str, term: int, requested: bool
) -> None:
    assert bool(offer(follow(), snapshot(index), peer, term)) is requested


@pytest.mark.parametrize(("applied", "installed"), [(3, True), (4, False)])
def test_a_snapshot_that_arrives_too_late_is_dropped(applied: int, installed: bool) -> None:
    """While a snapshot arrives, the member may receive the entries that the snapshot covers."""
    harness, info = follow(), snapshot(4)
    offer(harness, info)
    entries = [(command(b"%d" % index), index, TERM) for index in range(3, applied + 1)]
    harness.append(LEADER, TERM, (2, TERM), *entries, commit=applied)
    send(harness, info)
    assert (harness.machine.values == [b"x", b"y"]) is installed
    assert [name for name in harness.disk.names() if "snapshot" in name] == ([info.name] if installed else [])


def test_a_leader_replaces_a_snapshot_that_a_follower_could_not_use() -> None:
    """The file was damaged on the leader's disk, so every download of it fails."""
    leader, follower = ReplicaHarness("a", "b"), follow()
    writer = leader.replica.storage.snapshots.writer(50, 2)
    writer.write(CONTENT)
    info = writer.finish()
    leader.disk.files[info.name][-DIGEST_BYTES - 1] ^= 1
    wanted = []
    for _ in range(2):
        assert offer(follower, info) == [0]
        leader.receive("a", "snapshot_get", index=info.index, last_term=info.term, offset=0)
        (chunk,) = leader.sent("snapshot_chunk", "a")
        fields = {name: chunk[name] for name in ("index", "last_term", "offset", "data")}
        follower.receive(LEADER, "snapshot_chunk", **fields)
        assert follower.replica.kernel.applied == 2
        wanted.append(leader.replica.storage.snapshot_wanted)
    assert wanted == [False, True]


def test_a_follower_that_asks_again_for_a_part_does_not_prove_that_the_snapshot_is_damaged(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for module in (snapshot_transfer, snapshot_install):
        monkeypatch.setattr(module, "SNAPSHOT_CHUNK_BYTES", 8)
    leader = ReplicaHarness("a", "b")
    writer = leader.replica.storage.snapshots.writer(50, 2)
    writer.write(CONTENT)
    info, wanted = writer.finish(), []
    for offset in (0, 0, *range(8, len(CONTENT), 8), 8, 0):
        leader.receive("a", "snapshot_get", index=info.index, last_term=info.term, offset=offset)
        wanted.append(leader.replica.storage.snapshot_wanted)
    assert (any(wanted[:-1]), wanted[-1]) == (False, True)


def test_a_former_leader_gets_no_acknowledgement_of_its_snapshot() -> None:
    harness, info = follow(), snapshot()
    offer(harness, info)
    harness.append("c", TERM + 1, (2, TERM))
    send(harness, info)
    assert harness.machine.values == [b"x", b"y"]
    assert harness.sent("next_node_idx") == []


def test_an_unfinished_snapshot_is_dropped_once_its_entries_have_arrived() -> None:
    """A new leader may send the entries instead. The unfinished snapshot would then waste memory and disk space."""

    class Restoring(Values):
        def restoration(self) -> CollectedRestoration:
            made = CollectedRestoration(self)
            restorations.add(made)
            return made

    restorations: weakref.WeakSet[CollectedRestoration] = weakref.WeakSet()
    harness, info = follow(machine=Restoring), snapshot(4)
    offer(harness, info)
    half = len(CONTENT) // 2
    harness.receive(LEADER, "snapshot_chunk", index=4, last_term=info.term, offset=0, data=CONTENT[:half])
    entries = [(command(b"%d" % index), index, TERM) for index in (3, 4)]
    harness.append(LEADER, TERM, (2, TERM), entries[0], commit=3)
    assert (len(restorations), [name for name in harness.disk.names() if "snapshot" in name]) == (
        1,
        [info.name + ".new"],
    )
    harness.append(LEADER, TERM, (3, TERM), entries[1], commit=4)
    assert (len(restorations), [name for name in harness.disk.names() if "snapshot" in name]) == (0, [])


def test_a_snapshot_of_a_newer_version_changes_nothing_on_the_disk() -> None:
    class Old(Values):
        def restore(self, chunks: Any) -> None:
            raise TooOld("the snapshot is of format 9")

    harness, info = follow(machine=Old), snapshot()
    before = harness.disk.names()
    offer(harness, info)
    with pytest.raises(TooOld):
        send(harness, info)
    assert harness.disk.names() == before
    assert harness.replica.kernel.applied == 2
