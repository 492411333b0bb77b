"""Counts the items of a queue that wait behind a delayed item of their group, so that no view has to search them."""

from __future__ import annotations

from peercron.core.model.lazy_heap import LazyHeap


class DelayedGroups:
    """The groups whose first item is delayed. Its length is the number of those that have further items."""

    __slots__ = ("_blocking", "_groups", "behind")

    def __init__(self) -> None:
        #: Group -> (the end of the delay, the id of the delayed item), and the number of items behind that one.
        self._groups: dict[str, tuple[tuple[int, ...], int]] = {}
        self._blocking = LazyHeap([])
        #: The number of items behind a delayed one, in all groups.
        self.behind: int = 0

    def __len__(self) -> int:
        return len(self._blocking)

    def __contains__(self, group: str) -> bool:
        return group in self._groups

    @property
    def first_id(self) -> int | None:
        """Return the id of the item whose delay ends first, of those that hold up others. None: none does."""
        return self._blocking.first[-1] if self._blocking.first is not None else None

    def behind_in(self, group: str) -> int:
        return self._groups[group][1]

    def add(self, group: str, delay: tuple[int, ...], behind: int) -> None:
        self._groups[group] = delay, behind
        if behind:
            self.behind += behind
            self._blocking.push(delay)

    def discard(self, group: str) -> None:
        delay, behind = self._groups.pop(group, ((), 0))
        if behind:
            self.behind -= behind
            self._blocking.discard(delay)

    def resize(self, group: str, behind: int) -> None:
        """Note the new number of items behind the first one, if the group is delayed."""
        if group in self._groups:
            delay, _ = self._groups[group]
            self.discard(group)
            self.add(group, delay, behind)
