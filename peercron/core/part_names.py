"""Names a part of a run with `for_each` by its element. The command line imports this, and so no rows."""

from __future__ import annotations

from typing import Final

from peercron.core import rules
from peercron.core.portable_text import quoted

#: The name of a part has at most this many characters of its element.
NAMED_CHARS_MAX: Final = 60


def part_name(element: str) -> str:
    r"""Return the element as a short, printable name for a sentence. A long one loses its middle.

    >>> print(part_name("a b.csv"), part_name("two\nlines"), len(part_name("x" * 999)))
    'a b.csv' 'two\nlines' 63
    """
    half = NAMED_CHARS_MAX // 2
    return quoted(element if len(element) <= NAMED_CHARS_MAX else f"{element[:half]}…{element[-half:]}", rules.NEWEST)
