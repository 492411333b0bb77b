"""On a full disk a journal goes on in its reserve, and opens without free space or a new file."""

from __future__ import annotations

import os
import random
from contextlib import suppress

import pytest

from peercron.consensus import journal as journal_module
from peercron.consensus.file_operations import FREED_AT_ONCE, FolderDisk
from peercron.consensus.journal import INCOMPLETE_MARK, UNSYNCED_MARK, Journal
from peercron.consensus.reserve import REFILL_BYTES
from tests.consensus.test_journal import contents, filled, kill_in, newest
from tests.consensus.test_journal_in_memory import LazyDisk
from tests.sim.simulated_disk import Crash, SimDisk

RESERVE = 2 * REFILL_BYTES
LACKS = pytest.mark.parametrize("lack", ["full", "lacks_inodes"])


def reserving(seed=0, kind=SimDisk):
    disk = kind(random.Random(seed))
    disk.reserve_max = RESERVE
    return disk


def add(journal, size=10):
    journal.add(bytes([65]) * size, journal.last[0] + 1, 1)
    journal.flush()


@LACKS
def test_a_journal_goes_on_through_restarts_and_keeps_its_reserve(lack):
    disk = reserving()
    journal = filled(disk)
    setattr(disk, lack, True)
    for _ in range(3):
        add(journal)
        before = contents(journal)
        disk.lose_power()
        journal = Journal(disk)
        assert (contents(journal), journal.incomplete) == (before, False)
    assert journal.reserve.left_bytes > RESERVE - 1_000
    assert len(disk.names()) == 1


def test_the_reserve_follows_a_growing_journal_and_ends_at_some_point():
    disk = reserving()
    journal = filled(disk)
    for _ in range(50):
        add(journal, 100_000)
        assert journal.reserve.left_bytes > RESERVE - REFILL_BYTES
    disk.full = True
    add(journal, journal.reserve.left_bytes - 100)
    flushed = contents(journal)
    with pytest.raises(OSError, match="No space left"):
        add(journal, 100)
    assert contents(Journal(disk)) == flushed


def test_a_new_segment_never_costs_the_reserve():
    disk = reserving()
    journal = filled(disk)
    disk.reserve_max = 1_000  # as if there were room for the segment, but not for its reserve
    with pytest.raises(OSError, match="No space left"):
        journal.begin_segment(4, 1, keeps_reserve=True)
    assert len(disk.names()) == 1
    assert Journal(disk).reserve.left_bytes > RESERVE - 1_000


def test_only_the_newest_segment_has_a_reserve():
    disk = reserving()
    journal = filled(disk)
    for index in (3, 4, 5):
        journal.begin_segment(index, 1, keeps_reserve=True)
    assert [name for name in disk.names() if disk.allocated.get(name)] == disk.names()[-1:]


@LACKS
def test_a_frame_whose_sync_has_failed_is_written_again_in_place(lack):
    disk = reserving()
    journal = filled(disk)
    disk.sync_fails = True
    with pytest.raises(OSError, match="Input/output"):
        add(journal)
    setattr(disk, lack, True)
    journal = Journal(disk)
    add(journal)
    disk.lose_power()
    assert contents(Journal(disk)) == contents(journal)


@LACKS
@pytest.mark.parametrize("torn", [1, 20, 5_000])
def test_a_torn_tail_is_replaced_in_place_and_no_crash_hides_the_loss(lack, torn):
    for deadly in range(1, 60):
        disk = reserving(deadly)
        journal = filled(disk, 3)
        size = journal.bytes
        add(journal, 6_000)
        del newest(disk)[size + torn :]
        disk.synced[disk.names()[0]] = size + torn
        setattr(disk, lack, True)
        kill_in(disk, 1 + deadly % 6)
        with suppress(Crash):
            Journal(disk)
        disk.before = lambda _: None
        disk.lose_power()
        journal = Journal(disk)
        assert (journal.incomplete, journal.last) == (True, (4, 1))
        journal.mark_complete()
        add(journal)
        again = Journal(disk)
        assert (again.incomplete, again.cut_bytes, again.last) == (False, 0, (5, 1))


def test_the_mark_of_an_older_release_still_makes_the_journal_incomplete():
    disk = reserving()
    filled(disk)
    disk.append(INCOMPLETE_MARK, b"PCJ1")
    disk.full = True
    assert Journal(disk).incomplete
    assert (Journal(disk).incomplete, len(disk.names())) == (True, 1)


@LACKS
def test_a_journal_in_memory_syncs_while_it_cannot_mark_itself(lack, monkeypatch):
    monkeypatch.setattr(journal_module, "boot_id", lambda: "first")
    disk = reserving(kind=LazyDisk)
    filled(disk, durable=False)
    setattr(disk, lack, True)
    journal = Journal(disk, durable=False)
    add(journal)
    assert UNSYNCED_MARK not in disk.names()
    disk.lose_all_unsynced()
    assert contents(Journal(disk, durable=False)) == contents(journal)


def test_a_reserve_changes_neither_size_nor_content(tmp_path):
    disk = FolderDisk(tmp_path)
    disk.append("wal", b"12345")
    left = disk.reserve("wal", RESERVE).left_bytes
    disk.overwrite("wal", 3, b"abc")
    disk.append("wal", b"6")
    disk.close()
    assert (tmp_path / "wal").read_bytes() == b"123abc6"
    assert left in (0, RESERVE), "0 on a file system that cannot reserve"


def test_removing_a_large_file_leaves_its_hard_links_whole(tmp_path, monkeypatch):
    monkeypatch.setattr("threading.Thread.start", lambda thread: thread.run())
    disk = FolderDisk(tmp_path / "log")
    disk.append("large", bytes(FREED_AT_ONCE + 1))
    os.link(tmp_path / "log" / "large", tmp_path / "backup")
    disk.remove("large")
    disk.close()
    assert (tmp_path / "backup").stat().st_size == FREED_AT_ONCE + 1
