"""A heap from which any entry can be removed."""

from __future__ import annotations

from heapq import heapify, heappop, heappush, nsmallest


class LazyHeap:
    """A heap of entries. The last element of an entry is the id of an item.

    Deletion is lazy: a discarded entry stays in the heap until it reaches the top, or until more than half of the
    entries are discarded.
    """

    __slots__ = ("_discarded", "_entries")

    def __init__(self, entries: list[tuple[int, ...]]) -> None:
        self._entries = entries
        #: Discarded entries that are still in the heap. The set has whole entries instead of ids, because an item can
        #: leave the queue and come back with the same id.
        self._discarded: set[tuple[int, ...]] = set()
        heapify(entries)

    def __len__(self) -> int:
        return len(self._entries) - len(self._discarded)

    @property
    def first(self) -> tuple[int, ...] | None:
        return self._entries[0] if self._entries else None

    def push(self, entry: tuple[int, ...]) -> None:
        if entry in self._discarded:
            self._discarded.remove(entry)
        else:
            heappush(self._entries, entry)

    def pop(self) -> None:
        """Remove the smallest entry."""
        heappop(self._entries)
        self._drop_discarded()

    def discard(self, entry: tuple[int, ...]) -> None:
        """Remove an entry, which need not be the smallest."""
        self._discarded.add(entry)
        if 2 * len(self._discarded) > len(self._entries):
            self._entries = self._kept()
            self._discarded.clear()
            heapify(self._entries)
        self._drop_discarded()

    def smallest(self, most: int) -> list[tuple[int, ...]]:
        return nsmallest(most, self._kept())

    def _kept(self) -> list[tuple[int, ...]]:
        return [entry for entry in self._entries if entry not in self._discarded]

    def _drop_discarded(self) -> None:
        while self._discarded and self._entries[0] in self._discarded:
            self._discarded.remove(heappop(self._entries))
