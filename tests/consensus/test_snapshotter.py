"""Snapshots are written in the background: in pieces, in a thread, and completely or not at all."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.clock import ManualClock
from peercron.consensus import snapshotter
from peercron.consensus.snapshot_store import SnapshotStore, split_header
from peercron.consensus.snapshotter import Snapshotter
from peercron.system.telemetry.counters import Counters
from tests.consensus.replica_harness import ReplicaHarness
from tests.polling import until_idle
from tests.sim.simulated_disk import SimDisk

#: Written out instead of imported, so that these tests fail if the code changes a value.
SYNC_BYTES = 1 << 20
BEHIND_MAX = 16
INSTALL_S = 10.0
RETRY_S = 5.0
SLICE_BYTES = 256 << 10
SLICE_S = 0.002
SNAPSHOT_PER_JOURNAL = 16

BLOCK = b"x" * (SLICE_BYTES // 4)


class Scene:
    """A single member with an entry in its log, and a snapshotter that writes `blocks` blocks."""

    def __init__(self, blocks: int = 12) -> None:
        self.harness = ReplicaHarness()
        self.harness.lead()
        self.commit(b"a")
        self.clock = ManualClock()
        self.count = blocks
        #: For each block, the number of loop iterations before it was requested.
        self.requested: list[int] = []
        self.iterations = 0
        self.block_s = 0.0
        self.counters = Counters()
        self.snapshotter = Snapshotter(
            self.harness.replica, self.clock, self.snapshot_blocks, journal_bytes_max=0, counters=self.counters
        )

    def commit(self, payload: bytes) -> None:
        self.harness.replica.propose_here([(1, payload)])
        while self.harness.turn().more:
            pass

    def snapshot_blocks(self) -> Iterator[bytes]:
        for _ in range(self.count):
            self.requested.append(self.iterations)
            self.clock.advance(self.block_s)
            yield BLOCK

    async def write(self) -> None:
        task = self.snapshotter.begin()
        while not task.done():
            self.iterations += 1
            await asyncio.sleep(0)
        await asyncio.sleep(0)  # lets the task call its callback
        await task

    @property
    def store(self) -> SnapshotStore:
        return SnapshotStore(self.harness.disk)


def pieces(scene: Scene) -> list[int]:
    """Return how many blocks were requested in each loop iteration that requested any."""
    return [scene.requested.count(turn) for turn in sorted(set(scene.requested))]


async def test_the_written_snapshot_holds_all_blocks() -> None:
    scene = Scene()
    scene.block_s = 0.5
    await scene.write()
    (info,) = scene.store.all()
    scene.store.verify(info)
    assert b"".join(split_header(scene.store.contents(info))[1]) == BLOCK * 12
    assert scene.harness.replica.storage.snapshot_index == info.index
    assert (dict(scene.counters.snapshots), scene.counters.snapshot_bytes) == ({"written": 1}, info.size)
    assert (scene.counters.snapshot_s.count, scene.counters.snapshot_s.sum) == (1, 6.0)
    assert not [name for name in scene.harness.disk.names() if name.endswith(".new")]


async def test_one_snapshot_is_written_at_a_time() -> None:
    scene = Scene()
    first = scene.snapshotter.begin()
    assert not scene.snapshotter.is_due
    assert scene.snapshotter.begin() is first
    await scene.write()
    assert first.done()
    assert scene.counters.snapshots["written"] == 1
    await scene.snapshotter.close()


async def test_no_snapshot_is_due_before_there_is_something_new() -> None:
    scene = Scene()
    await scene.write()
    scene.harness.replica.storage.snapshot_wanted = True
    assert not scene.snapshotter.is_due
    scene.commit(b"b")
    assert scene.snapshotter.is_due


async def test_a_snapshot_that_could_not_begin_is_due_again_after_a_pause() -> None:
    scene = Scene()
    scene.harness.replica.storage.snapshot_wanted = True
    assert scene.snapshotter.is_due
    scene.snapshotter.postpone(OSError("too many open files"))
    assert not scene.snapshotter.is_due
    scene.clock.advance(RETRY_S)
    assert scene.snapshotter.is_due


async def test_writing_pauses_after_each_slice_of_bytes() -> None:
    scene = Scene(blocks=13)
    await scene.write()
    assert pieces(scene) == [4, 4, 4, 1]


async def test_writing_pauses_also_if_the_thread_is_done_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """From Python 3.13 on, the future of a thread that has finished meanwhile is done before anybody awaits it."""
    loop = asyncio.get_running_loop()

    def run_at_once(_: object, work: Any) -> asyncio.Future[Any]:
        (done := loop.create_future()).set_result(work())
        return done

    monkeypatch.setattr(loop, "run_in_executor", run_at_once)
    scene = Scene(blocks=13)
    await scene.write()
    assert pieces(scene) == [4, 4, 4, 1]


async def test_writing_pauses_after_each_slice_of_time() -> None:
    scene = Scene(blocks=4)
    scene.block_s = 1.01 * SLICE_S
    await scene.write()
    assert pieces(scene) == [1, 1, 1, 1]


async def test_a_process_that_is_suspended_in_each_slice_writes_the_whole_state(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """After a suspension, the time for a slice is over before the slice has a block. It must still get one, because an
    empty slice would end the snapshot.
    """
    scene = Scene()
    passing = ManualClock.monotonic

    def monotonic(clock: ManualClock) -> float:
        clock.advance(2 * SLICE_S)
        return passing(clock)

    monkeypatch.setattr(ManualClock, "monotonic", monotonic)
    await scene.write()
    (info,) = scene.store.all()
    assert b"".join(split_header(scene.store.contents(info))[1]) == BLOCK * 12


async def test_the_duration_of_a_snapshot_is_counted() -> None:
    scene = Scene(blocks=4)
    scene.clock.advance(100.0)
    scene.block_s = 0.5
    await scene.write()
    assert (scene.counters.snapshot_s.count, scene.counters.snapshot_s.sum) == (1, pytest.approx(2.0))


async def test_a_snapshot_is_synced_while_it_is_written(monkeypatch: pytest.MonkeyPatch) -> None:
    """If a snapshot were synced only at its end, hundreds of megabytes would go to the disk at once. The journal's next
    sync, and so the event loop, would wait for them.
    """
    scene, unsynced = Scene(blocks=3 * SYNC_BYTES // len(BLOCK)), [0]
    append, sync = SimDisk.append, SimDisk.sync

    def appended(disk: SimDisk, name: str, data: bytes) -> None:
        append(disk, name, data)
        unsynced.append(unsynced[-1] + len(data))

    def synced(disk: SimDisk, name: str) -> None:
        sync(disk, name)
        unsynced.append(0)

    monkeypatch.setattr(SimDisk, "append", appended)
    monkeypatch.setattr(SimDisk, "sync", synced)
    await scene.write()
    assert max(unsynced) < SYNC_BYTES + SLICE_BYTES
    assert unsynced[-1] == 0
    assert unsynced.count(0) < 10, "a sync for each write would be slow"


async def test_a_snapshot_that_does_not_fit_is_removed_from_the_disk(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    scene, append = Scene(), SimDisk.append

    def full(disk: SimDisk, name: str, data: bytes) -> None:
        if disk.files.get(name, b"").endswith(BLOCK):
            raise OSError(28, "No space left on device")
        append(disk, name, data)

    with caplog.at_level(logging.ERROR), monkeypatch.context() as patched:
        patched.setattr(SimDisk, "append", full)
        with pytest.raises(OSError, match="No space"):
            await scene.write()
        await asyncio.sleep(0)
    assert "snapshot_failed" in caplog.text
    assert (scene.store.all(), scene.counters.snapshots["failed"]) == ([], 1)
    assert not scene.snapshotter.is_due, "each attempt needs more of the full disk"
    scene.clock.advance(RETRY_S)
    assert scene.snapshotter.is_due
    await scene.write()
    assert len(scene.store.all()) == 1


async def test_a_snapshot_without_a_thread_leaves_no_file(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene()

    def no_thread(*_: object) -> None:
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patched:
        patched.setattr(asyncio.get_running_loop(), "run_in_executor", no_thread)
        with pytest.raises(RuntimeError, match="thread"):
            await scene.write()
    assert [name for name in scene.harness.disk.names() if name.startswith("snapshot")] == []


async def test_work_that_got_no_thread_is_not_done_later(monkeypatch: pytest.MonkeyPatch) -> None:
    """An executor keeps work for which it could not start a thread. This work must not write into a later snapshot."""
    scene, pool, may_end = Scene(), ThreadPoolExecutor(2), threading.Event()
    asyncio.get_running_loop().set_default_executor(pool)
    pool.submit(may_end.wait, 30)

    def no_thread(_: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patched:
        patched.setattr(threading.Thread, "start", no_thread)
        with pytest.raises(RuntimeError, match="thread"):
            await scene.write()
    may_end.set()
    pool.shutdown()  # waits until the pool has done all its work
    assert [name for name in scene.harness.disk.names() if name.startswith("snapshot")] == []


async def test_closing_waits_for_the_write_in_progress(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """If the thread wrote after the file is closed, it could write into another file with the same descriptor."""
    scene, begun, may_continue, ended = Scene(), threading.Event(), threading.Event(), []
    append = SimDisk.append

    def slow(disk: SimDisk, name: str, data: bytes) -> None:
        if data.startswith(BLOCK):
            begun.set()
            assert may_continue.wait(30)
        append(disk, name, data)
        ended.append(name)

    monkeypatch.setattr(SimDisk, "append", slow)
    scene.snapshotter.begin()
    await asyncio.to_thread(begun.wait, 30)
    closing = asyncio.create_task(scene.snapshotter.close())
    await until_idle()
    assert not closing.done()
    before = len(ended)
    may_continue.set()
    await closing
    assert len(ended) == before + 1
    assert scene.store.all() == []
    await asyncio.sleep(0)
    assert (caplog.records, scene.counters.snapshots["failed"]) == ([], 0), (
        "a snapshot that was cancelled has not failed"
    )


async def test_a_large_state_is_saved_less_often() -> None:
    scene = Scene(blocks=12)
    assert scene.snapshotter.is_due
    await scene.write()
    scene.commit(b"c")
    assert 0 < scene.harness.replica.journal.bytes < 12 * len(BLOCK) // SNAPSHOT_PER_JOURNAL
    assert not scene.snapshotter.is_due
    scene.commit(b"x" * (12 * len(BLOCK) // SNAPSHOT_PER_JOURNAL + 1))
    assert scene.snapshotter.is_due


async def test_the_size_of_the_last_snapshot_is_known_after_a_restart() -> None:
    scene = Scene()
    assert scene.counters.snapshot_bytes == 0
    for blocks in (3, 2):
        scene.count = blocks
        await scene.write()
        scene.commit(b"b")
    counters = Counters()
    Snapshotter(scene.harness.replica, scene.clock, scene.snapshot_blocks, journal_bytes_max=0, counters=counters)
    assert 2 * len(BLOCK) < counters.snapshot_bytes == scene.counters.snapshot_bytes < 3 * len(BLOCK)


@pytest.mark.parametrize(
    ("behind", "journal_bytes", "is_due"),
    [(0, 1_001, True), (BEHIND_MAX, 1_001, True), (BEHIND_MAX + 1, 3_999, False), (BEHIND_MAX + 1, 4_001, True)],
)
async def test_a_member_that_is_behind_applies_entries_before_it_writes_a_snapshot(
    behind: int, journal_bytes: int, is_due: bool
) -> None:
    assert idle(journal_bytes, behind).is_due is is_due


@pytest.mark.parametrize(
    ("leads", "followers", "journal_bytes", "is_due"),
    [(True, ["b"], 1_500, False), (True, ["b"], 1_501, True), (True, [], 1_001, True), (False, ["b"], 1_001, True)],
)
async def test_a_leader_lets_its_followers_write_snapshots_first(
    leads: bool, followers: list[str], journal_bytes: int, is_due: bool
) -> None:
    assert idle(journal_bytes, leads=leads, followers=followers).is_due is is_due


@pytest.mark.parametrize(
    ("sent_s", "journal_bytes", "is_due"),
    [(-0.1, 3_999, False), (-0.1, 4_001, True), (-INSTALL_S, 1_001, True)],
)
async def test_a_member_lets_a_follower_finish_a_snapshot_before_it_writes_the_next_one(
    sent_s: float, journal_bytes: int, is_due: bool
) -> None:
    assert idle(journal_bytes, sent_s=sent_s).is_due is is_due


def idle(
    journal_bytes: int,
    behind: int = 0,
    leads: bool = False,
    followers: Sequence[str] = (),
    sent_s: float = float("-inf"),
) -> Snapshotter:
    """Return an idle snapshotter with a limit of 1,000 journal bytes."""
    clock = ManualClock()
    replica: Any = SimpleNamespace(
        kernel=SimpleNamespace(applied=100, commit=100 + behind, is_leader=leads, followers=followers),
        storage=SimpleNamespace(
            journal=SimpleNamespace(bytes=journal_bytes),
            snapshots=SimpleNamespace(all=list),
            snapshot_index=1,
            snapshot_wanted=False,
            snapshot_sent_s=clock.monotonic() + sent_s,
        ),
    )
    return Snapshotter(replica, clock, lambda: iter(()), journal_bytes_max=1_000)


def test_a_slice_is_much_shorter_than_a_heartbeat() -> None:
    assert snapshotter.SLICE_S <= 0.050 / 10
