"""The journal of slices survives crashes, torn writes and a full disk, and its size is limited."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.consensus.file_operations import FolderDisk
from peercron.core.limits import GAP_SLOTS_MAX, SLICE_TAIL_BYTES_MAX
from peercron.core.model.policies import Mode
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.reconciler.slice_mode import SlicePlan, plan_of
from peercron.node.slice_mode import journal as slice_journal
from peercron.node.slice_mode.journal import NAME, SliceJournal
from tests.core.builders import cluster, job, put
from tests.sim.simulated_disk import SimDisk


def entry(slot_ms: int, outcome: RunState = RunState.SUCCEEDED, **more: Any) -> SliceEntry:
    return SliceEntry(slot_ms, outcome, **({"reason": "why"} | more))


def some_plan(name: str = "job") -> SlicePlan:
    state = cluster("a")
    put(state, name, mode=Mode.SLICE, slice_ms=10_000)
    found = plan_of(state, job(state, name).uid)
    assert found is not None
    return found


def seen(journal: SliceJournal) -> tuple[Any, ...]:
    """Return the whole content of a journal, to compare it with another. The tests store only the jobs 1 and 2."""
    uids = ("1", "2")
    jobs = [(uid, journal.latest(uid), journal.entries(uid), journal.to_report(uid, 99)) for uid in uids]
    return jobs, sorted(journal.begun()), journal.plans, journal.index


@pytest.fixture
def disk() -> SimDisk:
    return SimDisk(Random(1))


def test_flushed_records_survive_a_restart(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    journal.set_plan("1", 7, some_plan())
    journal.begin("1", 5_000)
    journal.end("1", entry(5_000, exit_code=3, output_tail="out", started_ms=5_001))
    journal.begin("1", 6_000)
    journal.end("2", entry(9_000, RunState.MISSED))
    journal.flush()
    again = SliceJournal(disk)
    assert seen(again) == seen(journal)
    assert (again.cut_bytes, again.bad_bytes) == (0, 0)
    assert again.begun() == [("1", 6_000)]
    assert (again.latest("1"), again.latest("2"), again.latest("3")) == (6_000, 9_000, -1)


def test_a_slot_that_a_crash_interrupted_is_lost(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    journal.begin("1", 5_000)
    journal.flush()
    again = SliceJournal(disk)
    again.end_lost("node a went down during the run")
    assert again.begun() == []
    assert again.latest("1") == 5_000
    (lost,) = again.to_report("1", 9)
    assert (lost.outcome, lost.reason) == (RunState.LOST, "node a went down during the run")


def test_a_running_slot_delays_the_report_of_later_ones(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    journal.end("1", entry(1_000))
    journal.begin("1", 2_000)
    journal.end("1", entry(3_000))
    assert [row.slot_ms for row in journal.to_report("1", 9)] == [1_000]
    journal.end("1", entry(2_000))
    assert [row.slot_ms for row in journal.to_report("1", 9)] == [1_000, 2_000, 3_000]
    assert [row.slot_ms for row in journal.to_report("1", 2)] == [1_000, 2_000]


def test_reported_entries_are_dropped_but_the_latest_slot_is_kept(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    for slot_ms in (1_000, 2_000, 3_000):
        journal.end("1", entry(slot_ms))
    journal.reported("1", 2_000)
    journal.flush()
    again = SliceJournal(disk)
    assert [row.slot_ms for row in again.to_report("1", 9)] == [3_000]
    again.reported("1", 3_000)
    assert list(again.jobs()) == []
    assert again.latest("1") == 3_000
    again.reported("1", 8_000)  # the node has reported this slot from another data directory
    assert again.latest("1") == 8_000


@settings(max_examples=60)
@given(st.integers(0, 2**32), st.data())
def test_a_torn_tail_loses_only_the_torn_flush(seed: int, data: st.DataObject) -> None:
    disk = SimDisk(Random(seed))
    journal = SliceJournal(disk)
    states, sizes = [seen(journal)], [0]
    for n in range(6):
        journal.begin("1", n * 1_000)
        if n % 2:
            journal.end("1", entry(n * 1_000))
        if n == 4:
            journal.reported("1", 1_000)
        journal.flush()
        states.append(seen(journal))
        sizes.append(disk.size(NAME))
    size = data.draw(st.integers(0, disk.size(NAME)))
    disk.truncate(NAME, size)
    whole = max(n for n, each in enumerate(sizes) if each <= size)
    again = SliceJournal(disk)
    assert seen(again) == states[whole]
    assert again.cut_bytes == size - sizes[whole]
    again.begin("2", 77)
    again.flush()
    last = SliceJournal(disk)
    assert last.begun() == again.begun()
    assert (last.cut_bytes, last.bad_bytes) == (0, 0), "the torn bytes are gone"


def test_a_file_with_only_a_torn_record_is_used_again(disk: SimDisk) -> None:
    disk.append(NAME, b"torn")
    journal = SliceJournal(disk)
    assert (journal.cut_bytes, journal.bad_bytes) == (4, 0)
    journal.begin("1", 5_000)
    journal.flush()
    again = SliceJournal(disk)
    assert (again.begun(), again.cut_bytes, again.bad_bytes) == ([("1", 5_000)], 0, 0)


def test_unreadable_records_are_skipped_and_counted(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    ends = []
    for slot_ms in (1_000, 2_000, 3_000):
        journal.end("1", entry(slot_ms))
        journal.flush()
        ends.append(disk.size(NAME))
    disk.files[NAME][ends[0] + 20] ^= 0xFF
    again = SliceJournal(disk)
    assert [row.slot_ms for row in again.to_report("1", 9)] == [1_000, 3_000]
    assert again.latest("1") == 3_000, "the lost slot does not start again"
    assert again.bad_bytes == ends[1] - ends[0]


def test_a_record_of_a_newer_version_is_skipped(disk: SimDisk, caplog: pytest.LogCaptureFixture) -> None:
    journal = SliceJournal(disk)
    journal.end("1", entry(1_000))
    journal.flush()
    disk.append(NAME, slice_journal.frame(slice_journal.pack_records([]).replace(b"\x90", b"\x91\x92\x63\xc0")))
    again = SliceJournal(disk)
    assert [row.slot_ms for row in again.to_report("1", 9)] == [1_000]
    assert again.bad_bytes > 0
    assert "slice_record_unreadable" in caplog.text


def test_records_are_kept_until_a_full_disk_has_space(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    journal.begin("1", 1_000)
    disk.full = True
    with pytest.raises(OSError, match="No space"):
        journal.flush()
    journal.end("1", entry(1_000))
    disk.full = False
    journal.flush()
    assert seen(SliceJournal(disk)) == seen(journal)


def test_the_number_of_records_in_memory_is_limited(disk: SimDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slice_journal, "PENDING_MAX", 10)
    journal = SliceJournal(disk)
    journal.set_plan("1", 1, some_plan())
    for n in range(45):
        journal.end("1", entry(n))
    assert len(journal._pending) <= 10
    journal.flush()
    assert seen(SliceJournal(disk)) == seen(journal)


def test_the_oldest_entries_are_dropped_and_counted(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    for n in range(GAP_SLOTS_MAX + 3):
        journal.end("1", entry(n))
    first, second, *_ = journal.to_report("1", 9)
    assert first.slot_ms == 3
    assert first.reason == "why; 3 earlier slots are not listed: this node had no room to keep more"
    assert second.reason == "why"
    journal.flush()
    assert seen(SliceJournal(disk)) == seen(journal)
    journal.reported("1", 2)  # the late answer to a report; the journal has dropped this slot since
    assert "3 earlier slots" in journal.to_report("1", 1)[0].reason
    journal.reported("1", 3)
    assert journal.to_report("1", 1)[0].reason == "why"


def test_the_job_with_the_most_entries_loses_its_oldest_ones(disk: SimDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slice_journal, "KEPT_MAX", 10)
    journal = SliceJournal(disk)
    for n in range(9):
        journal.end("1", entry(n))
    for n in range(4):
        journal.end("2", entry(n))
    assert [len(journal.entries(uid)) for uid in ("1", "2")] == [6, 4]
    assert "3 earlier slots" in journal.to_report("1", 1)[0].reason


def test_the_file_is_rewritten_when_most_of_it_is_obsolete(disk: SimDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slice_journal, "REWRITE_BYTES", 2_000)
    journal = SliceJournal(disk)
    journal.set_plan("1", 3, some_plan())
    journal.begin("1", 1)
    biggest, written = 0, list[str]()
    disk.before = written.append
    for n in range(2, 400):
        journal.end("1", entry(n))
        journal.reported("1", n - 1)
        journal.flush()
        biggest = max(biggest, disk.size(NAME))
        assert seen(SliceJournal(disk)) == seen(journal)
    assert biggest < 12_000
    assert disk.names() == [NAME]
    assert written.count("publish") < 20, "most records are only added to the file"


def test_a_file_is_not_rewritten_while_most_of_it_is_needed(disk: SimDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slice_journal, "REWRITE_BYTES", 1)
    journal, written = SliceJournal(disk), list[str]()
    disk.before = written.append
    for n in range(20):
        journal.set_plan(str(n), n, some_plan(f"job-{n}"))
        journal.flush()
    for n in range(200):
        journal.end("1", entry(n, output_tail="x" * 300))
        journal.flush()
    assert written.count("sync") == 220
    assert written.count("publish") == 1, "only the first flush, which makes the name of the file durable"


def test_a_journal_without_changes_writes_nothing(disk: SimDisk) -> None:
    journal, written = SliceJournal(disk), list[str]()
    disk.before = written.append
    journal.flush()
    journal.begin("1", 5_000)
    journal.flush()
    assert written.count("sync") == 1
    journal.flush()
    assert written.count("sync") == 1


def test_a_rewrite_replaces_what_an_interrupted_one_has_left(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    journal.end("1", entry(1_000))
    journal.flush()
    disk.append(f"{NAME}.new", disk.read(NAME) + b"torn")
    again = SliceJournal(disk)
    again.reported("1", 1_000)
    again.flush()  # the first flush after a restart rewrites the file
    last = SliceJournal(disk)
    assert (last.to_report("1", 9), last.cut_bytes, last.bad_bytes) == ((), 0, 0)


def test_a_failed_sync_loses_nothing(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    journal.set_plan("1", 3, some_plan())
    journal.begin("1", 1)
    disk.sync_fails = True
    with pytest.raises(OSError, match="Input/output error"):
        journal.flush()
    journal.end("1", entry(1))
    journal.flush()
    disk.lose_power()
    assert seen(SliceJournal(disk)) == seen(journal)


def test_a_restart_writes_again_what_a_failed_sync_left_in_the_page_cache(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    journal.set_plan("1", 3, some_plan())
    journal.flush()
    journal.end("1", entry(1))
    disk.sync_fails = True
    with pytest.raises(OSError, match="Input/output error"):
        journal.flush()
    again = SliceJournal(disk)
    again.flush()
    disk.lose_power()
    assert seen(SliceJournal(disk)) == seen(again) == seen(journal)


def test_the_journal_works_on_a_real_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slice_journal, "REWRITE_BYTES", 500)
    monkeypatch.setattr(slice_journal, "REWRITE_FACTOR", 0)
    journal = SliceJournal(FolderDisk(tmp_path))
    for n in range(20):
        journal.end("1", entry(n))
        journal.flush()
    journal.close()
    again = SliceJournal(FolderDisk(tmp_path))
    assert seen(again) == seen(journal)
    again.close()


def test_only_the_end_of_a_long_output_is_kept(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    journal.end("1", entry(1, output_tail="é" * 2_000 + "end"))
    (row,) = journal.to_report("1", 1)
    assert len(row.output_tail.encode()) <= SLICE_TAIL_BYTES_MAX
    assert row.output_tail.endswith("éend")


def test_a_deleted_job_is_forgotten(disk: SimDisk) -> None:
    journal = SliceJournal(disk)
    plan = some_plan()
    journal.set_plan("1", 3, plan)
    journal.set_plan("1", 4, plan)
    assert len(journal._pending) == 1, "an unchanged job is not written again"
    journal.set_plan("1", 5, None)
    journal.flush()
    again = SliceJournal(disk)
    assert (again.plans, again.index) == ({}, 5)


def test_a_deleted_job_stays_forgotten_when_the_file_is_rewritten(disk: SimDisk) -> None:
    """Otherwise an old cluster state could bring the job back."""
    journal = SliceJournal(disk)
    journal.set_plan("1", 3, some_plan())
    journal.set_plan("1", 5, None)
    journal.flush()
    SliceJournal(disk).flush()  # the first flush after a restart rewrites the file
    assert SliceJournal(disk).index == 5


def test_a_rewrite_keeps_the_latest_slot_of_a_job_without_entries(disk: SimDisk) -> None:
    """Otherwise a restarted node would start the slot again."""
    journal = SliceJournal(disk)
    journal.set_plan("1", 3, some_plan())
    journal.end("1", entry(5_000))
    journal.reported("1", 5_000)
    journal.flush()
    SliceJournal(disk).flush()  # the first flush after a restart rewrites the file
    assert SliceJournal(disk).latest("1") == 5_000


@pytest.mark.parametrize("lack", ["full", "lacks_inodes"])
def test_on_a_full_disk_slots_are_recorded_in_the_reserve(disk: SimDisk, lack: str) -> None:
    disk.reserve_max = 1 << 20
    journal = SliceJournal(disk)
    journal.begin("a", 0)
    journal.flush()
    setattr(disk, lack, True)
    for slot_ms in range(1, 4):
        journal.begin("a", slot_ms)
        disk.sync_fails = slot_ms == 2
        with pytest.raises(OSError, match="Input/output") if disk.sync_fails else nullcontext():
            journal.flush()
        disk.append(disk.names()[0], b"torn")
        journal = SliceJournal(disk)
        journal.flush()
    disk.lose_power()
    assert SliceJournal(disk).begun() == [("a", slot_ms) for slot_ms in range(4)]
