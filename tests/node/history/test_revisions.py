"""The history file has the revision of each run, and its rows follow a job that moves."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest

from peercron.clock import ManualClock
from peercron.core.model.history_rows import HistoryRow, JobMove
from peercron.node.history.history_file import HistoryFile, Retention
from peercron.node.history.queries import Window, newest_runs
from peercron.node.history.revisions import count_runs_by_revision


def row(slot_ms, key="default/a", outcome="succeeded", revision_number=1):
    return HistoryRow(
        f"7/{slot_ms}",
        "7",
        key,
        slot_ms,
        False,
        outcome,
        "",
        1,
        "n1",
        slot_ms,
        slot_ms,
        revision_number=revision_number,
    )


@pytest.fixture
def file(tmp_path):
    with closing(HistoryFile(tmp_path / "runs.db", "c", Retention(), ManualClock().monotonic, durable=False)) as file:
        file.open()
        yield file


def rows(file):
    return file.read(lambda connection: newest_runs(connection, Window(0, 99), 99).rows)


def test_a_file_without_revisions_keeps_its_rows(file) -> None:
    file.add([row(1)])
    file.close()
    with closing(sqlite3.connect(file.path)) as connection:
        connection.execute("ALTER TABLE runs DROP COLUMN revision_number")
    file.open()
    file.add([row(2, outcome="timed_out", revision_number=2), row(3, revision_number=2)])
    assert [each.revision_number for each in rows(file)] == [2, 2, 0]
    assert file.read(lambda connection: count_runs_by_revision(connection, "default/a", "7")) == {2: (2, 1)}


def test_rows_follow_a_move_once_even_if_the_log_is_applied_again(file) -> None:
    for _ in range(2):
        file.add([row(1), JobMove(2, "7", "default/a", "ops/b"), row(3, "ops/b")])
        assert [(each.slot_ms, each.job_key) for each in rows(file)] == [(3, "ops/b"), (1, "ops/b")]
