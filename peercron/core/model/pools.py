"""Pools: the order in which waiting runs get their places, and the rate at which attempts may start."""

from __future__ import annotations

import re
from bisect import bisect_left, insort
from collections.abc import Iterable
from fractions import Fraction
from typing import Final

from peercron.core.struct_rows import as_struct
from peercron.units import format_duration, parse_duration_ms

# The order in which the waiting runs of a pool get its places.

#: Whether the run is a repair that has not begun, its negated priority, and the number of its arrival. The run with the
#: smallest rank comes first.
Rank = tuple[bool, int, int]


class RankedRuns:
    """Ids of runs, sorted by their ranks."""

    __slots__ = ("entries",)

    def __init__(self, entries: Iterable[tuple[Rank, str]]) -> None:
        self.entries: list[tuple[Rank, str]] = sorted(entries)

    def ahead_of(self, rank: Rank) -> int:
        """Return the number of runs with a smaller rank."""
        return bisect_left(self.entries, (rank, ""))

    def add(self, rank: Rank, run_id: str) -> None:
        insort(self.entries, (rank, run_id))

    def remove(self, rank: Rank) -> None:
        del self.entries[self.ahead_of(rank)]


class PoolIndex:
    """The sorted form of one pool's rows in `ClusterState.pool_ranks` and `ClusterState.pool_lines`."""

    __slots__ = ("queue", "ranks", "waiting")

    def __init__(self, ranks: dict[str, Rank], queued: Iterable[str]) -> None:
        #: The table itself, and no copy.
        self.ranks = ranks
        #: All runs that need a place, whatever they wait for.
        self.waiting = RankedRuns((rank, run_id) for run_id, rank in ranks.items())
        #: Those of them that wait for the pool.
        self.queue = RankedRuns((ranks[run_id], run_id) for run_id in queued)


# The rate of a pool: how many attempts of its jobs may start in any period.

RATE_FORM: Final = 'a number and a period, like "14/s", "100/15m" or "1/200ms"'


@as_struct
class Rate:
    count: int
    period_ms: int


#: In a request, this removes the rate of a pool.
NO_RATE: Final = Rate(0, 0)


def parse_rate(text: str) -> Rate:
    """Read a rate, or "none" as NO_RATE. Raises ValueError for any other form; `flaw_of_rate` checks the range.

    >>> parse_rate("14/s"), parse_rate("100/15m")
    (Rate(count=14, period_ms=1000), Rate(count=100, period_ms=900000))
    """
    if text == "none":
        return NO_RATE
    problem = ValueError(f"{text!r:.80} is not {RATE_FORM}{_advice(text)}")
    found = re.fullmatch(r" *([0-9]{1,9}) */ *(?:([a-z]+)|([0-9][0-9a-z.]*)) *", text)
    if found is None:
        raise problem
    try:
        rate = Rate(int(found[1]), parse_duration_ms(found[3] or f"1{found[2]}"))
    except ValueError:
        raise problem from None
    if rate == NO_RATE:
        raise problem
    return rate


def _advice(text: str) -> str:
    """Return how to write a rate that has a decimal count or a long unit, or "" for any other text."""
    unit = "ms|[smhd]|(?:sec|second|min|minute|hr|hour|day)s?"
    found = re.fullmatch(rf" *([0-9]{{1,9}}(?:\.[0-9]{{1,4}})?) */ *(?:([1-9][0-9]{{0,4}}) *)?({unit}) *", text)
    if found is None or not (count := Fraction(found[1])):
        return ""
    periods = count.denominator * int(found[2] or 1)
    short_unit = found[3] if found[3] == "ms" else found[3][0]
    return f'; write "{count.numerator}/{periods if periods > 1 else ""}{short_unit}"'


def format_rate(rate: Rate) -> str:
    """Return the text that `parse_rate` reads as this rate.

    >>> [format_rate(Rate(14, period_ms)) for period_ms in (1_000, 15_000, 90_000)], format_rate(NO_RATE)
    (['14/s', '14/15s', '14/1m30s'], 'none')
    """
    period = format_duration(rate.period_ms)
    unit = period.removeprefix("1")
    return "none" if rate == NO_RATE else f"{rate.count}/{unit if unit.isalpha() else period}"
