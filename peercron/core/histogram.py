"""Histogram: a distribution of values in a fixed number of counters."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence


class Histogram:
    """Counts values in buckets. Each value goes into the first bucket whose bound is >= the value.

    Args:
        bounds: the upper bounds of the buckets, ascending. An extra bucket counts the values above the last bound.

    >>> lateness = Histogram((10, 100))
    >>> for value_ms in (3, 10, 11, 5_000):
    ...     lateness.observe(value_ms)
    >>> lateness.counts, lateness.sum
    ([2, 1, 1], 5024)
    """

    __slots__ = ("bounds", "counts", "sum")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds: tuple[float, ...] = tuple(bounds)
        self.counts: list[int] = [0] * (len(self.bounds) + 1)
        self.sum: float = 0

    def observe(self, value: float) -> None:
        self.counts[bisect_left(self.bounds, value)] += 1
        self.sum += value

    @property
    def count(self) -> int:
        return sum(self.counts)
