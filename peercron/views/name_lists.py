"""Short lists of names for sentences: the first few, and the number of the others."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

#: A summary names this many nodes of a kind.
NAMES_SHOWN: Final = 3


def first_names(names: Sequence[str], count: int = 0) -> str:
    """Join the first names. `count`: the number of all names, if `names` has only some of them.

    >>> first_names(["a", "b"]), first_names(list("abcde")), first_names(["a"], 700)
    ('a, b', 'a, b, c and 2 more', 'a and 699 more')
    """
    shown = names[:NAMES_SHOWN]
    others = max(count, len(names)) - len(shown)
    return ", ".join(shown) + f" and {others} more" * bool(others)
