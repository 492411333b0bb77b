"""A member keeps the backups that somebody may want, within its limits, and deletes only its own."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest

from peercron.client.backup_files import Backup, list_backups
from peercron.errors import SnapshotDamaged
from peercron.formats.wire.snapshot_file import Header
from peercron.node.restores.backup_store import BACKUPS_MAX, DAY_MS, HOUR_MS, BackupStore, to_keep
from peercron.node.restores.snapshot_content import file_pieces

NOW_MS = 1_800_000_000_000
OWN, OTHER = "0000000a", "0000000b"
GIB = 1 << 30


def header(at_ms, index):
    return Header("peercron", index, 1, 1, at_ms, "0.6.0", 1, 0, 0, 0, 1)


def kept_after(times, bytes_max=GIB):
    kept = []
    for index, at_ms in enumerate(times):
        new = Backup(Path(str(index)), 100, header(at_ms, index), "n1", OWN)
        kept = sorted(to_keep([new, *kept], bytes_max), key=lambda each: -each.header.index)
        assert kept[0] == new
        assert len(kept) <= BACKUPS_MAX
    return [each.saved_ms for each in kept]


def hours(days):
    return list(range(NOW_MS - days * DAY_MS, NOW_MS, HOUR_MS))


def days_ago(times):
    return {NOW_MS // DAY_MS - at_ms // DAY_MS for at_ms in times}


def save(store, at_ms, index, origin=OWN, adopted=()):
    first = header(at_ms, index)
    last = store.save(origin, "n1", first, list(file_pieces(first, iter([b"state"]))), f"digest{index}")
    store.thin_out(last.backup, adopted)
    return last


@pytest.fixture
def store(tmp_path):
    return BackupStore(tmp_path / "backups", tmp_path)


def test_a_burst_of_backups_leaves_each_day_of_the_last_week_and_four_weeks():
    ages = days_ago(kept_after([*hours(60), *range(NOW_MS, NOW_MS + 500_000, 1_000)]))
    assert ages >= set(range(8))
    assert 22 <= max(ages) <= 28


@pytest.mark.parametrize("jump_ms", [365 * DAY_MS, -365 * DAY_MS, -NOW_MS])
def test_a_jump_of_the_clock_costs_no_more_than_the_next_day_would(jump_ms):
    away = kept_after([*hours(30), *(NOW_MS + jump_ms + n for n in range(50))])
    assert days_ago(away) >= set(range(7))
    assert days_ago(kept_after([*hours(30), NOW_MS + jump_ms, NOW_MS])) >= set(range(6))


def test_backups_from_a_wrong_clock_age_like_others():
    assert max(kept_after([NOW_MS + 365 * DAY_MS, *hours(60)])) < NOW_MS


def test_with_little_room_those_of_yesterday_and_last_week_stay():
    ages = days_ago(kept_after(hours(60), bytes_max=400))
    assert len(ages) <= 4
    assert ages >= {0, 1}
    assert 7 < max(ages) <= 14
    assert kept_after(hours(3), bytes_max=1) == [NOW_MS - HOUR_MS]


@pytest.mark.parametrize("seed", range(5))
def test_any_times_stay_within_the_count(seed):
    random = Random(seed)
    kept_after([NOW_MS + random.randrange(-9, 9) * random.choice((1, HOUR_MS, DAY_MS)) for _ in range(300)])


def test_only_own_backups_are_deleted(store):
    old = [save(store, NOW_MS + n, 900 + n, OTHER).backup.path.name for n in range(3)]
    strange = ["notes.txt", "hourly.snapshot", f".{old[0]}.01234567.new", f"20200101T000000Z-n1-{OWN}.snapshot"]
    leftover = f".20200101T000000Z-n1-{OWN}.snapshot.01234567.new"
    for name in (*strange, leftover):
        (store.folder / name).write_text("text")
    own = [save(store, NOW_MS + 5_000 + 1_000 * n, n).backup.path.name for n in range(6)]
    assert set(os.listdir(store.folder)) == {*old, *strange, *own[-3:]}
    assert {(store.folder / name).stat().st_mode & 0o777 for name in own[-3:]} == {0o600}


def test_the_backups_of_a_member_that_has_left_count_as_own(store):
    yesterday = save(store, NOW_MS - DAY_MS, 1, OTHER)
    save(store, NOW_MS, 2, OTHER)
    own = [save(store, NOW_MS + 1_000 * n, n, adopted={OTHER}).backup for n in (3, 4, 5)]
    assert list_backups(store.folder) == [*reversed(own), yesterday.backup]


def test_the_newest_state_is_listed_first_whatever_the_clock_said(store):
    saved = [save(store, at_ms, index).backup for index, at_ms in enumerate((NOW_MS, NOW_MS + 99 * DAY_MS, NOW_MS))]
    assert list_backups(store.folder) == saved[::-1]


def test_a_backup_that_reads_back_wrong_is_dropped(store):
    good = save(store, NOW_MS, 1)
    pieces = list(file_pieces(header(NOW_MS, 2), iter([b"state"])))
    with pytest.raises(SnapshotDamaged):
        store.save(OWN, "n1", header(NOW_MS, 2), pieces[:-1], "digest")
    assert (store.last(OWN), os.listdir(store.folder)) == (good, [good.backup.path.name])


def test_a_backup_is_synced_before_it_gets_its_name(store, monkeypatch):
    save(store, NOW_MS, 1)
    named = []
    monkeypatch.setattr(os, "fsync", lambda _: named.append(len(list_backups(store.folder))))
    save(store, NOW_MS + 1_000, 2)
    assert named[:2] == [1, 2]


@pytest.mark.parametrize(("total", "reserve"), [(100 * GIB, GIB), (1_000 << 20, 200 << 20)])
def test_a_backup_leaves_room_for_the_log(store, monkeypatch, total, reserve):
    disk = SimpleNamespace(total=total, free=reserve + 1_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: disk)
    first = save(store, NOW_MS, 1)
    disk.free = reserve + 10
    with pytest.raises(OSError, match="a backup must leave"):
        save(store, NOW_MS + 1_000, 2)
    assert list_backups(store.folder) == [first.backup]
