"""Iterates over many items without blocking the event loop, on which the node's heartbeats depend."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from heapq import merge
from itertools import chain, islice
from typing import Any, TypeVar

T = TypeVar("T")
#: A computation lets other tasks run after it has kept the event loop busy for this time.
TIME_SLICE_S = 0.005
#: Number of items in one step of a computation that takes some microseconds for each item.
PART_ITEMS = 500


async def iterate_cooperatively(items: Iterable[T]) -> AsyncIterator[T]:
    """Yield the items, and let other tasks run every few milliseconds.

    The cluster state may change between two items. Its rows are immutable, but its tables are not, so copy a table
    before iterating over it.
    """
    loop = asyncio.get_running_loop()
    until_s = loop.time() + TIME_SLICE_S
    for item in items:
        yield item
        if loop.time() > until_s:
            await asyncio.sleep(0)
            until_s = loop.time() + TIME_SLICE_S


async def list_cooperatively(items: Iterable[T]) -> list[T]:
    """Return the items as a list. As with `iterate_cooperatively`, other tasks run in between."""
    return [item async for item in iterate_cooperatively(items)]


async def filter_cooperatively(is_wanted: Callable[[T], object], items: Iterable[T]) -> list[T]:
    """Return the wanted ones of the items as they are now. Other tasks run in between, and may change their table."""
    chosen = await list_cooperatively([item for item in part if is_wanted(item)] for part in in_parts(items))
    return list(chain.from_iterable(chosen))


async def merge_cooperatively(lists: Iterable[list[T]], key: Callable[[T], Any] = lambda item: item) -> Iterator[T]:
    """Merge lists that are in descending order. A plain `merge` would examine all of them for its first item."""
    parts = in_parts(filter(None, await list_cooperatively(lists)))
    merged = (merge(*part, key=key, reverse=True) for part in parts)
    begun = await list_cooperatively(chain(list(islice(each, 1)), each) for each in merged)
    return merge(*begun, key=key, reverse=True)


def in_parts(items: Iterable[T], size: int = PART_ITEMS) -> Iterator[list[T]]:
    """Copy the items now, and return an iterator over parts of the copy.

    >>> list(in_parts("abc", 2))
    [['a', 'b'], ['c']]
    """
    copy = list(items)
    return (copy[start : start + size] for start in range(0, len(copy), size))
