"""Splits sorted lists of names into pages. Each page begins after the last name of the page before it."""

from __future__ import annotations

from collections.abc import Iterable
from heapq import nsmallest
from itertools import islice


def page_of_names(names: Iterable[str], after: str, limit: int) -> tuple[list[str], dict[str, str]]:
    """Return the first `limit` names that come after `after`. If there are more, also return `next` for the response.

    >>> page_of_names(["c", "a", "d", "b"], "a", 2)
    (['b', 'c'], {'next': 'c'})
    """
    return page_of_sorted(nsmallest(limit + 1, (name for name in names if name > after)), limit)


def page_of_sorted(names: Iterable[str], limit: int) -> tuple[list[str], dict[str, str]]:
    """Return the first `limit` of these names. If there are more, also return `next` for the response."""
    found = list(islice(names, limit + 1))
    return found[:limit], {"next": found[limit - 1]} if len(found) > limit > 0 else {}
