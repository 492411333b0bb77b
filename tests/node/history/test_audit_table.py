"""The audit log in the history file: its pages, its gaps and its limits."""

from __future__ import annotations

import sqlite3
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from peercron.core.model.event_log import END_OF_COMMAND, audit_event, is_about
from peercron.core.model.history_rows import AuditEntry, Incident
from peercron.core.model.rewinds import Rewind
from peercron.core.row_copies import replace as copy_row
from peercron.node.history import audit_table, trimming
from peercron.node.history.audit_table import AuditBatch, AuditFilter, AuditGap, Deleted, audit_gaps, deleted, read_page
from peercron.node.history.history_file import HistoryFile
from peercron.node.history.queries import count_rows
from peercron.node.history.schema import connect_for_reading
from peercron.node.history.trimming import Unfinished
from tests.node.history.rows import MINUTE, MONDAY, entry, open_file, row


def read_all(
    file: HistoryFile, selection: AuditFilter | None = None, *, newest_first: bool = False
) -> list[AuditEntry]:
    def question(connection: sqlite3.Connection) -> list[AuditEntry]:
        found, rest = [], ((0, 0), (1 << 60, END_OF_COMMAND))
        while rest is not None:
            page, rest = read_page(connection, *rest, selection or AuditFilter(), newest_first=newest_first)
            found += page
        return found

    return file.read(question)


def size_of(file: HistoryFile) -> int:
    return sum(each.stat().st_size for each in file.path.parent.iterdir() if not each.name.endswith("-shm"))


@pytest.mark.parametrize("names", [(), ("x/a",), ("x/b", "x/c"), ("x",)])
@pytest.mark.parametrize("since_ms", [0, MONDAY + 30 * MINUTE])
def test_pages_have_the_entries_that_a_search_from_end_to_end_finds(
    tmp_path: Path, monkeypatch, names, since_ms
) -> None:
    monkeypatch.setattr(audit_table, "AUDIT_PAGE_MAX", 3)
    monkeypatch.setattr(audit_table, "AUDIT_SCAN_MAX", 7)
    dice, changes = Random(1), [("put_job", "x/a"), ("put_job", "x/b"), ("move_job", "x/a to x/c"), ("set_pool", "db")]
    entries = [entry(index, *dice.choice(changes), n) for index in range(1, 60) for n in range(1, dice.randrange(1, 6))]
    file = open_file(tmp_path)
    for _ in range(2):
        file.add_audit(AuditBatch(entries, 0, 60))
    wanted = [
        each
        for each in entries
        if each.at_ms >= since_ms and (not names or is_about(audit_event(0, 0, 0, each.what, each.name, "", ""), names))
    ]
    assert read_all(file, AuditFilter(since_ms, names)) == wanted
    assert read_all(file, AuditFilter(since_ms, names), newest_first=True) == wanted[::-1]


def test_an_index_that_is_used_again_keeps_both_changes(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(audit_table, "AUDIT_PAGE_MAX", 1)
    file, both = open_file(tmp_path), [entry(1, "delete_job"), entry(1, "put_job")]
    file.add_audit(AuditBatch(both, 0, 1))
    assert read_all(file) == both


def test_too_many_gaps_are_merged(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(audit_table, "GAPS_MAX", 2)
    file = open_file(tmp_path)
    for after in (10, 20, 30):
        file.add_audit(AuditBatch([], after, after + 5, after_ms=after))
    assert file.read(audit_gaps) == [AuditGap(1, 20, 20), AuditGap(26, 30, 30)]


def test_entries_of_a_false_future_get_the_time_of_the_rewind_once(tmp_path: Path) -> None:
    file, rewind = open_file(tmp_path), Rewind(MONDAY + 9 * MINUTE, MONDAY + 2 * MINUTE, index=10)
    for _ in range(2):  # the log is applied again
        file.add_audit(AuditBatch([entry(1), entry(8)], 0, 8))
        file.add([rewind])
        file.add_audit(AuditBatch([entry(9), entry(11)], 8, 11, rewind=rewind))
        assert [(each.at_ms - MONDAY) // MINUTE for each in read_all(file)] == [1, 2, 2, 11]


def test_entries_outlive_runs_until_their_own_limit(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(trimming, "ROWS_PER_TRIM_MAX", 3)
    file = open_file(tmp_path, keep_ms=MINUTE, keep_audit_ms=10 * MINUTE)
    file.add_audit(AuditBatch([entry(n) for n in range(3, 21)], 2, 20, MONDAY))
    file.trim(MONDAY + 21 * MINUTE)
    assert [each.index for each in read_all(file)] == list(range(11, 21))
    assert (file.read(deleted), file.read(audit_gaps)) == (Deleted(10, MONDAY + 10 * MINUTE), [])


def test_when_space_is_short_the_entries_for_started_runs_go_first(tmp_path: Path) -> None:
    file = open_file(tmp_path, bytes_max=300_000)
    file.add_audit(AuditBatch([entry(n, "run_job" if n % 10 else "put_job") for n in range(1, 10_001)], 0, 10_000))
    file.trim(MONDAY)
    starts = [each.index for each in read_all(file) if each.what == "run_job"]
    assert (len(read_all(file)) - len(starts), starts[-1], size_of(file) <= 300_000) == (1_000, 9_999, True)
    assert file.read(deleted) == Deleted(starts_through_ms=pytest.approx(entry(starts[0]).at_ms, abs=2 * MINUTE))
    file.retention = replace(file.retention, bytes_max=128_000)
    file.trim(MONDAY)
    assert ({each.what for each in read_all(file)}, size_of(file) <= 128_000) == ({"put_job"}, True)
    assert file.read(deleted).through == read_all(file)[0].index - 10


def test_runs_do_not_displace_a_small_audit_log(tmp_path: Path) -> None:
    file = open_file(tmp_path, bytes_max=300_000)
    file.add_audit(AuditBatch([entry(n, "run_job") for n in range(1, 101)], 0, 100))
    file.add([row(MONDAY + n * MINUTE) for n in range(10_000)])
    assert file.trim(MONDAY) > 0
    assert len(read_all(file)) == 100


@pytest.mark.parametrize("rows", ["runs", "incidents"])
def test_a_lower_limit_frees_the_space_in_steps(tmp_path: Path, monkeypatch, rows: str) -> None:
    monkeypatch.setattr(trimming, "ROWS_PER_TRIM_MAX", 1_000)
    monkeypatch.setattr(trimming, "PAGES_PER_TRIM_MAX", 20)
    file = open_file(tmp_path)
    times = range(MONDAY, MONDAY + 20_000 * MINUTE, MINUTE)
    file.add([row(at) if rows == "runs" else Incident(at, "health", "bad", "a check with a long name") for at in times])
    assert size_of(file) > 900_000
    file.retention, steps = replace(file.retention, bytes_max=300_000), 0
    for steps in range(100):  # noqa: B007
        with suppress(Unfinished):
            file.trim(MONDAY, must_stop=lambda: True)
            break
    assert (20 < steps < 99, size_of(file) <= 300_000) == (True, True)
    assert file.read(lambda connection: count_rows(connection, (0, 1 << 60))) > 1_000 or rows == "incidents"


def test_a_query_only_delays_the_release_of_space(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    file.add([row(MONDAY + n * MINUTE) for n in range(10_000)])
    file.close()
    file.open()
    file.retention, reader = replace(file.retention, bytes_max=200_000), connect_for_reading(file.path)
    reader.execute("BEGIN").execute("SELECT COUNT(*) FROM runs").fetchall()
    with pytest.raises(Unfinished):
        file.trim(MONDAY)
    reader.close()
    file.trim(MONDAY)
    assert size_of(file) <= 200_000


def test_details_are_found_by_their_job_and_take_space_until_their_entries_are_deleted(tmp_path: Path) -> None:
    file, details = open_file(tmp_path, bytes_max=300_000), (("job", "x/a"), ("groups", "g" * 500), ("expires_ms", 5))
    entries = [copy_row(entry(n, "cancel_run", f"8/m{n}"), details=details) for n in range(1, 1_001)]
    file.add_audit(AuditBatch([*entries, entry(1_001)], 0, 1_001))
    assert read_all(file, AuditFilter(names=["x/a"])) == entries
    file.trim(MONDAY)
    (left,) = file.read(lambda connection: connection.execute("SELECT COUNT(*) FROM audit_details").fetchone())
    assert (read_all(file)[:-1], size_of(file) <= 300_000) == (entries[-left:], True)
