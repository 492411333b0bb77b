"""The layout of tables on a narrow terminal."""

from __future__ import annotations

import random

from peercron.cli.terminal.tables import Column, lay_out
from tests.cli.terminal.test_commands_fit import faults


def drawn(columns, rows, room):
    layout = lay_out(columns, rows, room)
    lines = [*layout.titles(), *(line for row in rows for line in layout.lines(row))]
    return ["".join(text for text, _ in line) for line in lines]


def test_the_least_important_column_is_dropped_first():
    columns = [Column("NAME", str), Column("B", str, priority=2), Column("C", str, priority=1), Column("D", str)]
    rows = [["name", "bbbb", "cccc", "dddd"]]
    assert [lay_out(columns, rows, room).dropped for room in (22, 21, 16, 15)] == [[], ["B"], ["B"], ["B", "C"]]


def test_one_long_name_overflows_and_costs_the_others_no_column():
    columns = [Column("NAME", str), Column("NEXT", str, priority=1)]
    rows = [*[["short", "in 5m"]] * 9, ["a-much-longer-name", "in 9m"]]
    assert drawn(columns, rows, 20)[-3:] == ["short          in 5m", "a-much-longer-name", "               in 9m"]


def test_wide_characters_are_aligned_and_cut_by_cells():
    columns = [Column("KEY", str), Column("TEXT", str, min_width=5)]
    assert drawn(columns, [["日本", "日本語です"], ["a", "b"]], 13) == ["KEY   TEXT", "日本  日本語…", "a     b"]


def test_random_tables_fit_and_keep_the_cells_that_may_not_be_cut():
    for seed in range(150):
        rng = random.Random(seed)
        kinds = [{}, {"priority": 1}, {"priority": 2}, {"min_width": 10}, {"below": True}, {"min_words": 1}]
        columns = [Column("NAME", str), *(Column(f"C{n}", str, **rng.choice(kinds)) for n in range(rng.randrange(7)))]
        rows = [
            ["".join(rng.choices("abc日", k=rng.choice([1, 4, 9, 19]))) for _ in columns]
            for _ in range(rng.choice([0, 1, 11]))
        ]
        kept = [n for n, each in enumerate(columns) if not each.priority and not each.min_width]
        room = rng.randrange(40, 100)
        assert faults("\n".join(drawn(columns, rows, room)), room, [row[n] for row in rows for n in kept]) == [], seed
