"""A confined connection answers as a file would that has only the runs of the team."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from random import Random

import pytest

from peercron.core.model.history_rows import Incident
from peercron.node.history import queries
from peercron.node.history.damage import damage_of
from peercron.node.history.schema import PROMPT_MS
from peercron.node.history.slot_outcomes import open_troubles, unfinished_slots
from peercron.node.history.visible_rows import confine
from tests.node.history.rows import MINUTE, MONDAY, open_file, row

PERIOD = MONDAY + 100 * MINUTE, MONDAY + 300 * MINUTE


def rows_of(namespace, jobs):
    dice = Random(1)
    for n in range(jobs):
        for slot_ms in range(MONDAY + n, MONDAY + 400 * MINUTE, 20 * MINUTE):
            yield row(
                slot_ms,
                f"{namespace}{n}",
                job_key=f"{namespace}/j{n}",
                ended_ms=slot_ms + dice.choice((-5, 0, MINUTE, PROMPT_MS, PROMPT_MS + 1, 3 * PROMPT_MS)),
                outcome=dice.choice(("succeeded", "failed", "cancelled")),
                attempts=2 if n < 3 else 1,
                flow="f/1",
            )


def answers(connection):
    first = queries.newest_runs(connection, queries.Window(*PERIOD), 7)
    return (
        first.rows,
        queries.newest_runs(connection, queries.Window(*PERIOD), 99, first.next).rows,
        queries.count_outcomes(connection, *PERIOD),
        queries.count_repeats(connection, *PERIOD),
        queries.count_jobs(connection, PERIOD[0]),
        open_troubles(connection, *PERIOD, 2),
        unfinished_slots(connection, *PERIOD, [], 2),
    )


def as_shop(file, question, has_left=lambda _: False):
    """Return the answer, and the number of steps that SQLite has taken."""
    steps = []

    def confined(connection):
        connection.set_progress_handler(lambda: steps.append(None), 10)
        confine(connection, namespaces=["shop"], groups={"shop-web": -1}, has_left=has_left)
        return question(connection)

    return file.read(confined), len(steps)


def file_with(folder, foreign_jobs):
    folder.mkdir()
    file = open_file(folder)
    file.add([*rows_of("shop", 3), *rows_of("shop0", foreign_jobs), *rows_of("shop.eu", foreign_jobs)])
    return file


@pytest.mark.parametrize("foreign_jobs", [1, 30])
def test_foreign_runs_change_no_answer(tmp_path, foreign_jobs):
    alone = file_with(tmp_path / "alone", 0).read(answers)
    assert all(alone)
    assert as_shop(file_with(tmp_path / "both", foreign_jobs), answers)[0] == alone


def test_ten_times_the_foreign_runs_take_no_more_steps(tmp_path):
    few, many = (as_shop(file_with(tmp_path / str(jobs), jobs), answers)[1] for jobs in (30, 300))
    assert many < 1.1 * few


def test_a_job_has_left_although_this_file_has_missed_its_move(tmp_path):
    keys, _ = as_shop(file_with(tmp_path / "a", 0), queries.job_keys, lambda uid: uid != "uid-shop1")
    assert keys == {"uid-shop1": "shop/j1"}


def test_a_team_sees_the_incidents_of_members_and_of_its_groups(tmp_path):
    file, names = open_file(tmp_path), (("member", "n1"), ("group", "shop-web"), ("group", "bank-web"))
    file.add([Incident(PERIOD[0], kind, "down", name) for kind, name in (*names, ("leader", "n2"))])
    found, _ = as_shop(file, lambda connection: queries.incidents(connection, *PERIOD, 9))
    assert {each.name for each in found} == {"n1", "n2", "shop-web"}


class CountedConnection(sqlite3.Connection):
    """Counts how often SQLite returns to Python. Each time, its thread waits for the GIL while the loop is busy."""

    returns = 0

    def count(self, value):
        self.returns += 1
        return value

    def create_function(self, name, arguments, function):
        super().create_function(name, arguments, lambda *values: self.count(function(*values)))


def test_more_jobs_take_no_more_switches_of_threads(tmp_path):
    def returns_with(jobs):
        with closing(CountedConnection(file_with(tmp_path / str(jobs), jobs).path)) as connection:
            connection.row_factory = lambda _, values: connection.count(values)
            connection.set_trace_callback(connection.count)
            confine(connection, namespaces=["shop0", "shop.eu"], groups={}, has_left=lambda uid: "eu" in uid)
            assert len(keys := queries.job_keys(connection)) == jobs
            assert next(queries.runs_with_output(connection, PERIOD, keys), None) is not None
            return connection.returns

    assert returns_with(30) == returns_with(3)


@pytest.mark.parametrize("key", ["CAST(key AS BLOB)", "key || CAST(x'ff' AS TEXT)"])
def test_a_garbled_key_counts_as_damage(tmp_path, key):
    file = file_with(tmp_path / "a", 0)
    with closing(sqlite3.connect(file.path)) as connection, connection:
        connection.execute(f"UPDATE jobs SET key = {key}")
    with pytest.raises(sqlite3.Error) as raised:
        file.read(queries.job_keys)
    assert damage_of(raised.value)
