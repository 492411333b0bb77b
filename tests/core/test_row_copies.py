"""One function copies both kinds of rows."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

import pytest

from peercron.core import row_copies
from peercron.core.row_copies import replace
from peercron.core.struct_rows import as_struct


def as_dataclass_of_python_3_11(kind):
    row = dataclass(frozen=True, slots=True)(kind)
    if hasattr(row, "__replace__"):
        del row.__replace__
    return row


@pytest.mark.parametrize("as_row", [as_struct, dataclass(frozen=True, slots=True), as_dataclass_of_python_3_11])
def test_a_copy_differs_only_in_the_given_fields(as_row):
    @as_row
    class Cell:
        row: int
        column: int = 0

    cell = Cell(1, 2)
    assert (replace(cell, row=3), cell) == (Cell(3, 2), Cell(1, 2))
    with pytest.raises(TypeError):
        replace(cell, sheet=1)


def test_the_core_copies_rows_with_no_other_function():
    """The linter bans the function of msgspec everywhere. That of `dataclasses` is correct, but slow for a Struct."""
    own, other = Path(row_copies.__file__), re.compile(r"dataclasses(\.| import .*)replace\b")
    assert [path for path in own.parent.rglob("*.py") if other.search(path.read_text(encoding="utf-8"))] == [own]
