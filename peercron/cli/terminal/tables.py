"""Lays out a table so that no line is wider than the terminal, and no name is cut.

A table that is too wide gives way in this order:

1. Columns that may go below their row do so.
2. Free text is cut, and columns of priority 2 or more are dropped.
3. The few widest cells overflow their column, and their row continues on the next line, as in `df`.
4. Columns of priority 1 are dropped.
5. The last columns go below their row.

The tables of rich would worsen the output: in 40 cells, they cut `billing/nightly-export` to `billing…`. Their import
would also slow `peercron status` by a fifth (23 ms).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar

from peercron.cli.terminal.lines import cut, width_of, wrap

R_contra = TypeVar("R_contra", bound=Mapping[str, object], contravariant=True)
#: Blanks between two columns, and before the lines below a row.
GAP: Final = 2
#: At most one of this many cells of a column overflows, besides those that are wider than half of the terminal.
OVERFLOW_ONE_IN: Final = 10

#: A text, and the cell that it is from. Blanks and labels are from no cell: "".
Span = tuple[str, str]
Line = list[Span]


@dataclass(frozen=True, slots=True)
class Column(Generic[R_contra]):
    """A column of a table: its title, and a function that returns a row's text. `wide`: shown only with -o wide.

    The other fields matter only on a terminal that is too narrow for the table.
    """

    title: str
    text: Callable[[R_contra], str]
    wide: bool = False
    #: The column with the highest number is dropped first, and of equal ones the last. 0: never dropped.
    priority: int = 0
    #: Free text may be cut to this width. 0: never cut.
    min_width: int = 0
    #: The text is long and is needed whole, so it may go below its row.
    below: bool = False
    #: This many words from the start of each cell are enough. 0: all are needed.
    min_words: int = 0


@dataclass(frozen=True, slots=True)
class Layout:
    """The place of each column. Columns are named by their index."""

    columns: Sequence[Column[Any]]
    room: int
    #: The widths of the columns that stand side by side.
    widths: dict[int, int]
    below: tuple[int, ...] = ()
    #: These columns show only the first words of each cell.
    shortened: frozenset[int] = frozenset()

    @property
    def dropped(self) -> list[str]:
        """The titles of the columns that are not shown."""
        return [each.title for n, each in enumerate(self.columns) if n not in self.widths and n not in self.below]

    def cuts(self, row: Sequence[str]) -> bool:
        """Return whether a part of a cell is missing, in the columns that are shown."""
        return any(self._shown(n, row[n]) != row[n] for n in (*self.widths, *self.below))

    def titles(self) -> list[Line]:
        return self._side_by_side([(self.columns[n].title, "") for n in self.widths])

    def lines(self, row: Sequence[str]) -> list[Line]:
        """Return the lines of a row. Most rows have one."""
        lines = self._side_by_side([(self._shown(n, row[n]), row[n]) for n in self.widths])
        for n in self.below:
            if row[n] not in ("", "–"):
                text = self._label(n) + self._shown(n, row[n])
                lines += [[(line, "")] for line in wrap(text, self.room, 2 * GAP)]
        return lines

    def _label(self, n: int) -> str:
        title, parenthesis, zone = self.columns[n].title.partition(" (")
        return " " * GAP + f"{title.lower()}{parenthesis}{zone}: " * bool(title)

    def _shown(self, n: int, text: str) -> str:
        if n in self.shortened:
            return _first_words(text, self.columns[n].min_words)
        if self.columns[n].min_width:
            return cut(text, self.widths.get(n) or max(1, self.room - len(self._label(n))))
        return text

    def _side_by_side(self, cells: Sequence[Span]) -> list[Line]:
        lines: list[Line] = [[]]
        start = end = 0
        for (text, cell), width in zip(cells, self.widths.values(), strict=True):
            needed = width_of(text)
            if start + needed > self.room:
                indent = min(start, GAP)
                lines += [[(line, cell)] for line in wrap(" " * indent + text, self.room, GAP)] + [[]]
                end = 0
            elif text:
                if end and end + GAP > start:
                    lines.append([])
                    end = 0
                lines[-1] += [(" " * (start - end), ""), (text, cell)]
                end = start + needed
            start += width + GAP
        return [line for line in lines if line]


def lay_out(columns: Sequence[Column[Any]], rows: Sequence[Sequence[str]], room: int) -> Layout:
    """Return the layout of these rows for a terminal that is `room` cells wide."""
    sizes = [sorted(width_of(row[n]) for row in rows) for n in range(len(columns))]
    whole = [max([width_of(column.title), *sizes[n][-1:]]) for n, column in enumerate(columns)]
    least = [_least_width(column, [row[n] for row in rows], whole[n]) for n, column in enumerate(columns)]
    shown, below = list(range(len(columns))), []

    def is_too_wide(priority_max: int | None = None) -> bool:
        counted = [n for n in shown if priority_max is None or columns[n].priority <= priority_max]
        return sum(least[n] + GAP for n in counted) - GAP > room

    def drop(priority_min: int) -> None:
        for n in sorted(shown, key=lambda n: (columns[n].priority, n), reverse=True):
            if columns[n].priority >= priority_min and is_too_wide():
                shown.remove(n)

    for n in reversed(range(len(columns))):
        if columns[n].below and is_too_wide(1):
            shown.remove(n)
            below.append(n)
    drop(2)
    if is_too_wide():
        for n in shown:
            if not columns[n].min_width:
                usual = sizes[n][: len(rows) - len(rows) // OVERFLOW_ONE_IN]
                fitting = [size for size in usual if size <= room // 2]
                least[n] = min(least[n], max([width_of(columns[n].title), *fitting]))
    drop(1)
    while is_too_wide() and len(shown) > 1:
        below.append(shown.pop())
    widths = _widened(columns, {n: least[n] for n in shown}, whole, room)
    shortened = frozenset(n for n in shown if columns[n].min_words and widths[n] < whole[n])
    return Layout(columns, room, widths, tuple(sorted(below)), shortened)


def _first_words(text: str, count: int) -> str:
    return " ".join(text.split(" ")[:count])


def _least_width(column: Column[Any], cells: Sequence[str], whole: int) -> int:
    title = width_of(column.title)
    if column.min_words:
        return max([title, *(width_of(_first_words(cell, column.min_words)) for cell in cells)])
    return min(whole, max(title, column.min_width)) if column.min_width else whole


def _widened(columns: Sequence[Column[Any]], least: dict[int, int], whole: Sequence[int], room: int) -> dict[int, int]:
    """Share out the spare room: first to the columns whose cells would overflow, then to those that would be cut."""
    widths = dict(least)
    spare = max(0, room - sum(width + GAP for width in widths.values()) + GAP)
    for n in sorted(widths, key=lambda n: (columns[n].min_words, columns[n].min_width > 0, whole[n] - widths[n])):
        missing = whole[n] - widths[n]
        if missing <= spare or not columns[n].min_words:
            widths[n] += min(missing, spare)
            spare -= min(missing, spare)
    return widths
