"""A journal that does not sync its entries (--durability memory) opens after a power failure."""

from __future__ import annotations

import random

import pytest

from peercron.consensus import journal as journal_module
from peercron.consensus.journal import UNSYNCED_MARK, Journal, JournalDamaged
from peercron.consensus.log_entry import CONFIGURATION
from tests.consensus.test_journal import filled, newest
from tests.sim.simulated_disk import SimDisk


class LazyDisk(SimDisk):
    """Syncs as `FolderDisk` does if it is not durable."""

    def sync(self, name: str) -> None:
        if name.endswith(".new"):
            super().sync(name)


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> LazyDisk:
    monkeypatch.setattr(journal_module, "boot_id", lambda: "first")
    return LazyDisk(random.Random(0))


def reboot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journal_module, "boot_id", lambda: "second")


def test_entries_may_be_lost_but_the_member_knows_it(disk: LazyDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    filled(disk, durable=False)
    disk.lose_all_unsynced()
    reboot(monkeypatch)
    for _ in range(2):
        again = Journal(disk, durable=False)
        assert (again.last, again.getVotedForNodeId(), again.incomplete) == ((2, 1), "me", True)
        disk.lose_all_unsynced()


@pytest.mark.parametrize("rare", ["vote", "configuration", "segment", "stop"])
def test_what_is_rare_is_synced(disk: LazyDisk, rare: str) -> None:
    journal = filled(disk, durable=False)
    name = max(disk.names())
    {
        "vote": lambda: journal.setCurrentTerm(2, "other"),
        "configuration": lambda: journal.add(CONFIGURATION, 7, 1),
        "segment": lambda: journal.begin_segment(6, 1),
        "stop": journal.close,
    }[rare]()
    journal.flush()
    assert disk.synced[name] == len(disk.files[name])


@pytest.mark.parametrize("durable", [True, False])
def test_the_log_is_cut_at_a_hole(disk: LazyDisk, *, durable: bool) -> None:
    filled(disk, durable=False)
    at = newest(disk).index(b"e4")
    newest(disk)[at - 15 : at + 2] = bytes(17)
    again = Journal(disk, durable=durable)
    assert (again.last, again.incomplete, UNSYNCED_MARK in disk.names()) == ((3, 1), True, not durable)


@pytest.mark.parametrize("stops", [True, False])
def test_a_kill_or_an_orderly_stop_loses_nothing_and_hides_no_damage(
    disk: LazyDisk, monkeypatch: pytest.MonkeyPatch, *, stops: bool
) -> None:
    journal = filled(disk, durable=False)
    if stops:
        journal.close()
        reboot(monkeypatch)
    again = Journal(disk, durable=False)
    assert (again.last, again.incomplete) == ((6, 1), False)
    newest(disk)[newest(disk).index(b"e4")] ^= 1
    with pytest.raises(JournalDamaged):
        Journal(disk, durable=False)
