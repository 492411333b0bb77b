"""The order in which the waiting runs of a pool get its places."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable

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
