"""Arithmetic of ranges of instants or indexes. A range includes both of its ends."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

Range = tuple[int, int]
#: Larger than each instant and each index.
END: Final = (1 << 63) - 2


def merged(ranges: Iterable[Range]) -> list[Range]:
    """Return the same numbers as ascending ranges that neither overlap nor touch.

    >>> merged([(8, 9), (1, 3), (4, 5), (2, 2), (7, 6)])
    [(1, 5), (8, 9)]
    """
    result: list[Range] = []
    for first, last in sorted(each for each in ranges if each[0] <= each[1]):
        if result and first <= result[-1][1] + 1:
            result[-1] = result[-1][0], max(last, result[-1][1])
        else:
            result.append((first, last))
    return result


def common(some: Iterable[Range], others: Iterable[Range]) -> list[Range]:
    """Return the numbers that are in both lists.

    >>> common([(10, 20)], [(5, 12), (18, 30), (40, 50)])
    [(10, 12), (18, 20)]
    """
    others = merged(others)
    return merged((max(a, c), min(b, d)) for a, b in some for c, d in others)


def without(some: Iterable[Range], others: Iterable[Range]) -> list[Range]:
    """Return the numbers that are only in the first list.

    >>> without([(10, 20)], [(5, 12), (15, 15)])
    [(13, 14), (16, 20)]
    """
    others = merged(others)
    firsts, lasts = (0, *(last + 1 for _, last in others)), (*(first - 1 for first, _ in others), END)
    return common(some, zip(firsts, lasts, strict=True))
