"""How release 0.7.0 reports a result that it cannot pass on: in the reason of the successful attempt.

Logs below level 8 have these words, and so have the reports of that release's guardians, applications and workers.
"""

from __future__ import annotations

from typing import Final

RESULT_DROPPED: Final = "result dropped: "
#: Begins the cause if a step has returned no dict, which only Python could have read.
NO_DICT: Final = "the value is no dict, and "
#: Why a call that has succeeded in a time that a restore loses has no value.
VALUE_LOST: Final = "a restore or a recovery has lost it"


def with_dropped(reason: str, why: str) -> str:
    """Return the reason of a success as release 0.7.0 expects it. `why` is empty if no result was dropped."""
    return "; ".join(filter(None, (reason, why and RESULT_DROPPED + why)))


def split_dropped(reason: str) -> tuple[str, str]:
    """Return the arguments of `with_dropped` for this reason.

    >>> split_dropped(with_dropped("a", "it is too long"))
    ('a', 'it is too long')
    """
    before, found, why = reason.partition(RESULT_DROPPED)
    return (before.removesuffix("; "), why) if found else (reason, "")
