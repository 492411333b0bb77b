from __future__ import annotations

import sqlite3
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.runs import RunState
from peercron.core.reasons import coded
from peercron.node.history import history_file
from peercron.node.history.history_file import Gap, HistoryFile
from peercron.node.history.queries import (
    Window,
    count_jobs,
    count_outcomes,
    dropped_ms,
    gaps,
    incidents,
    is_known,
    newest_runs,
    oldest_runs,
    too_old_ms,
)
from tests.node.history.rows import MINUTE, MONDAY, open_file, row

ALWAYS = Window(0, 1 << 60)


def newest(file: HistoryFile, window: Window = ALWAYS) -> list[HistoryRow]:
    return file.read(lambda connection: newest_runs(connection, window, 100)).rows


def test_a_row_is_read_as_it_was_written_except_for_invalid_characters(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    whole = row(
        MONDAY,
        run_id="uid-a/m7",
        manual=True,
        outcome="failed",
        reason="exit code 1",
        attempts=3,
        nodes="n1,n2",
        exit_code=1,
        flow="uid-x/5",
        last_line="disk \udcff full",
        cpu_ms=5,
        peak_bytes=7,
    )
    file.add([whole, row(MONDAY)])
    assert {path.stat().st_mode & 0o777 for path in file.path.parent.iterdir()} == {0o600}
    assert newest(file)[0] == replace(whole, last_line="disk ? full")
    assert newest(file)[1] == row(MONDAY)


def test_a_row_that_is_added_twice_is_stored_once(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    for _ in range(2):
        file.add([row(MONDAY), Incident(MONDAY, "member", "down", "n1")], MONDAY)
    assert newest(file) == [row(MONDAY)]
    assert len(file.read(lambda connection: incidents(connection, 0, MONDAY, 10))) == 1


def test_an_incomplete_row_from_the_ledger_is_replaced_by_the_complete_one(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    for part in (replace(row(MONDAY), started_ms=None), row(MONDAY), replace(row(MONDAY), started_ms=None)):
        file.add([part])
    assert newest(file) == [row(MONDAY)]


def test_a_run_whose_program_never_started_gets_its_details_too(tmp_path: Path) -> None:
    file, bare = open_file(tmp_path), row(MONDAY, outcome="failed", started_ms=None, exit_code=None, token=7)
    whole = replace(bare, exit_code=127, outputs=0)
    for part in (bare, replace(whole, token=6, exit_code=126), whole, bare):
        file.add([part])
    assert newest(file) == [whole]


def test_pages_have_every_run_once_in_the_order_in_which_the_runs_ended(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    # Many of these runs end at the same instant.
    rows = [replace(row(MONDAY + n // 7, job="ab"[n % 2]), ended_ms=MONDAY + n // 10) for n in range(40)]
    file.add(rows)
    rows = list({each.run_id: each for each in rows}.values())
    for question, backwards in ((newest_runs, True), (oldest_runs, False)):
        found: list[HistoryRow] = []
        place = None
        while not found or place is not None:
            page = file.read(lambda connection, ask=question, at=place: ask(connection, ALWAYS, 3, at))  # type: ignore[misc]
            found, place = [*found, *page.rows], page.next
        assert sorted(each.run_id for each in found) == sorted(each.run_id for each in rows)
        assert [each.ended_ms for each in found] == sorted([each.ended_ms for each in found], reverse=backwards)


def test_a_window_selects_by_time_outcome_and_job(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    failed = replace(row(MONDAY + MINUTE), outcome="failed")
    file.add([row(MONDAY), failed, replace(row(MONDAY + MINUTE, "b"), outcome="missed", started_ms=None)])
    assert newest(file, Window(0, MONDAY + MINUTE)) == [row(MONDAY)]
    assert newest(file, Window(0, 1 << 60, {RunState.FAILED, RunState.LOST})) == [failed]
    assert newest(file, Window(0, 1 << 60, {RunState.SUCCEEDED, RunState.FAILED}, ["default/a"])) == [
        failed,
        row(MONDAY),
    ]
    counts = file.read(lambda connection: count_outcomes(connection, 0, 1 << 60))
    assert counts == {"succeeded": 1, "failed": 1, "missed": 1}
    assert file.read(lambda connection: count_jobs(connection, MONDAY)) == 2


def test_slots_without_a_leader_are_listed_as_missed(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    unserved = row(MONDAY, outcome="skipped", reason=coded("and", coded("no_leader"), coded("misfire_skip")))
    paused = row(MONDAY + MINUTE, outcome="skipped", reason=coded("paused"))
    file.add([unserved, paused])
    assert newest(file, Window(0, 1 << 60, {RunState.MISSED})) == [unserved]
    assert newest(file, Window(0, 1 << 60, {RunState.MISSED, RunState.SKIPPED})) == [paused, unserved]


def test_a_file_of_another_cluster_or_a_damaged_one_is_replaced(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    file.add([row(MONDAY)], MONDAY)
    file.close()
    assert newest(open_file(tmp_path)) == [row(MONDAY)]
    other = open_file(tmp_path, "c-2")
    assert (newest(other), other.through_ms) == ([], 0)
    other.close()
    file.path.write_bytes(b"not a database" * 1_000)
    assert newest(open_file(tmp_path)) == []


def test_old_rows_are_deleted(tmp_path: Path) -> None:
    file = open_file(tmp_path, keep_ms=10 * MINUTE)
    file.add([row(MONDAY + n * MINUTE) for n in range(20)])
    file.trim(MONDAY + 20 * MINUTE)
    assert min(each.ended_ms for each in newest(file)) == MONDAY + 10 * MINUTE


def test_a_jobs_own_limit_replaces_that_of_the_node(tmp_path: Path) -> None:
    file = open_file(tmp_path, keep_ms=10 * MINUTE)
    for job in ("plain", "long", "short"):
        file.add([row(MONDAY + n * MINUTE, job) for n in range(20)])
    own_ms = {"default/long": 15 * MINUTE, "default/short": 5 * MINUTE}
    now = MONDAY + 20 * MINUTE
    assert file.trim(now, lambda key: own_ms.get(key, 0)) == 9 + 4 + 14
    ages = {
        key: (now - min(run.ended_ms for run in newest(file, Window(0, 1 << 60, (), [key])))) // MINUTE
        for key in ("default/plain", "default/long", "default/short")
    }
    assert ages == {"default/plain": 10, "default/long": 15, "default/short": 5}

    def complete_since(connection: Any) -> dict[str, int]:
        """Return job -> n: the job's history has all runs of the last n minutes, but not all older ones."""
        dropped = {key: max(too_old_ms(connection, [key]), dropped_ms(connection, 0, [key])) for key in ages}
        return {key: (now - until_ms) // MINUTE for key, until_ms in dropped.items()}

    assert file.read(complete_since) == ages


def test_the_job_with_the_most_rows_loses_rows_first(tmp_path: Path) -> None:
    file = open_file(tmp_path, bytes_max=300_000)
    file.add([row(MONDAY + n * MINUTE, "noisy") for n in range(8_000)])
    file.add([row(MONDAY + n * 60 * MINUTE, "quiet") for n in range(100)])
    assert file.trim(MONDAY) > 0
    left = [
        file.read(lambda connection, key=key: newest_runs(connection, Window(0, 1 << 60, (), [key]), 9_999)).rows  # type: ignore[misc]
        for key in ("default/noisy", "default/quiet")
    ]
    assert len(left[1]) == 100
    assert 500 < len(left[0]) < 7_000
    assert left[0][0].slot_ms == MONDAY + 7_999 * MINUTE, "the newest rows stay"
    assert file.trim(MONDAY) == 0


def test_if_there_are_too_many_gaps_the_oldest_are_merged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history_file, "GAPS_MAX", 2)
    file = open_file(tmp_path)
    for start in (10, 20, 30):
        file.add_gap(start, start + 5)
    assert file.read(lambda connection: gaps(connection, 0, 99)) == [Gap(10, 25), Gap(30, 35)]
    file.settle_gap(Gap(10, 25), [Gap(12, 13, final=True)])
    assert file.read(lambda connection: gaps(connection, 0, 29)) == [Gap(12, 13, final=True)]


def test_a_query_that_takes_too_long_is_stopped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history_file, "QUESTION_S_MAX", -1)
    endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT MAX(i) FROM n"

    def question(connection: Any) -> Any:
        return connection.execute(endless).fetchall()

    with pytest.raises(TimeoutError):
        open_file(tmp_path).read(question)


def test_a_job_that_has_lost_all_runs_is_still_known_to_have_had_some(tmp_path: Path) -> None:
    file = open_file(tmp_path, keep_ms=10 * MINUTE)
    file.add([row(MONDAY, "short")])
    now = MONDAY + 9 * MINUTE
    file.trim(now, lambda _: 5 * MINUTE)
    assert file.read(lambda connection: dropped_ms(connection, 0, ["default/short"])) == now - 5 * MINUTE
    file.add([row(MONDAY, "plain")])
    file.trim(MONDAY + 20 * MINUTE)
    assert not file.read(lambda connection: is_known(connection, "default/short"))


def test_a_late_row_that_is_deleted_for_its_size_does_not_hide_later_gaps(tmp_path: Path) -> None:
    file = open_file(tmp_path)
    file.add([row(MONDAY, "short")])
    file.trim(MONDAY + 9 * MINUTE, lambda _: 5 * MINUTE)
    file.add([row(MONDAY + MINUTE, "short")])
    file.retention = replace(file.retention, bytes_max=1)
    assert file.trim(MONDAY + 9 * MINUTE) == 1
    assert file.read(lambda connection: dropped_ms(connection, 0, ["default/short"])) == MONDAY + 4 * MINUTE


def test_rows_after_an_interrupted_trim_belong_to_their_job(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The trim deletes job `a` before it fails. The new job `b` can then get the number that `a` had."""
    file = open_file(tmp_path, keep_ms=10 * MINUTE)
    file.add([row(MONDAY, "a")])

    def fail(*_: object) -> int:
        raise sqlite3.OperationalError("database or disk is full")

    monkeypatch.setattr(history_file, "trim_by_size", fail)
    with pytest.raises(sqlite3.OperationalError):
        file.trim(MONDAY + 20 * MINUTE)
    rows = [row(MONDAY + 20 * MINUTE, "b"), row(MONDAY + 21 * MINUTE, "a")]
    file.add(rows)
    assert newest(file) == rows[::-1]


@pytest.mark.parametrize("written", range(3))
def test_a_file_whose_creation_was_interrupted_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, written: int
) -> None:
    note, notes = HistoryFile._note, iter(range(9))

    def die(file: HistoryFile, key: str, value: str | int) -> None:
        if next(notes) == written:
            raise KeyboardInterrupt
        note(file, key, value)

    with monkeypatch.context() as patch:
        patch.setattr(HistoryFile, "_note", die)
        with pytest.raises(KeyboardInterrupt):
            open_file(tmp_path)
    file = open_file(tmp_path)
    assert (file.through_ms, file.generation, newest(file)) == (0, 0, [])
