"""The sentence about repeated runs in a report. The command line imports this module, so it stays small."""

from __future__ import annotations

from typing import TYPE_CHECKING

from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.history import RepeatedRuns


def repeats_text(repeated: RepeatedRuns | None) -> str:
    """Return the sentence, or "" if no run was repeated.

    >>> repeats_text({"certain": 58, "possible": 2})
    '58 runs began more than once, and 2 more may have.'
    >>> repeats_text({"certain": 0, "possible": 1}), repeats_text(None)
    ('1 run may have begun more than once.', '')
    """
    certain, possible = (repeated["certain"], repeated["possible"]) if repeated else (0, 0)
    if certain:
        return f"{counted(certain, 'run')} began more than once{f', and {possible:,} more may have' * bool(possible)}."
    return f"{counted(possible, 'run')} may have begun more than once." * bool(possible)
