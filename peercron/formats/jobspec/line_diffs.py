"""Compares two lists of lines in bounded time."""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from difflib import Match, SequenceMatcher
from typing import Any, Final, TypeVar

#: A comparison takes at most this many steps, or about 30 ms. The parts that are left then count as replaced.
STEPS_MAX: Final = 100_000
#: One line with this text stands for the equal lines between two changes.
OMITTED: Final = "…"
#: Equal lines that the diff of a script shows before and after a change.
SCRIPT_CONTEXT_LINES: Final = 2

Line = TypeVar("Line", bound=Hashable)


class _BoundedMatcher(SequenceMatcher[Any]):
    """Without a bound, the time can grow with the cube of the number of lines."""

    a: Sequence[Any]
    b2j: dict[Any, list[int]]
    steps = 0

    def find_longest_match(self, alo: int = 0, ahi: int | None = None, blo: int = 0, bhi: int | None = None) -> Match:
        if self.steps <= STEPS_MAX:
            self.steps += sum([1 + len(self.b2j.get(line, ())) for line in self.a[alo:ahi]])
        return super().find_longest_match(alo, ahi, blo, bhi) if self.steps <= STEPS_MAX else Match(alo, blo, 0)


def hunks(before: Sequence[Line], after: Sequence[Line], context: int) -> Iterator[list[tuple[str, Line]]]:
    """Yield each change with `context` equal lines around it. Each line has its sign: "-", "+" or a space."""
    first = max(0, _equal_lines(before, after) - context)
    before, after = before[first:], after[first:]
    last = max(0, _equal_lines(before[context:][::-1], after[context:][::-1]) - context)
    before, after = before[: len(before) - last], after[: len(after) - last]
    for group in _BoundedMatcher(None, before, after).get_grouped_opcodes(context):
        signed: list[tuple[str, Line]] = []
        for action, old_from, old_to, new_from, new_to in group:
            signed += [(" " if action == "equal" else "-", line) for line in before[old_from:old_to]]
            signed += [("+", line) for line in after[new_from:new_to] if action != "equal"]
        yield signed


def _equal_lines(one: Sequence[Line], other: Sequence[Line]) -> int:
    """Return how many lines at the start are equal."""
    pairs = enumerate(zip(one, other, strict=False))
    return next((at for at, (mine, theirs) in pairs if mine != theirs), min(len(one), len(other)))


def script_lines(script: str) -> list[str]:
    return script.removesuffix("\n").split("\n") if script else []


def script_diff(before: str, after: str) -> Iterator[str]:
    r"""Yield the lines of the diff of two scripts. Each begins with "- ", "+ " or two spaces, or is OMITTED.

    >>> list(script_diff("cd /srv\nmake\n", "cd /srv\nmake all\n"))
    ['  cd /srv', '- make', '+ make all']
    """
    for number, signed in enumerate(hunks(script_lines(before), script_lines(after), SCRIPT_CONTEXT_LINES)):
        yield from [OMITTED] if number else ()
        yield from (f"{sign} {line.expandtabs()}" for sign, line in signed)
