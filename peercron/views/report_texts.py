"""The sentences of a report about its counts. The command line imports this module, so it stays small."""

from __future__ import annotations

from typing import TYPE_CHECKING

from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.history import RepeatedRuns, Report


def ended_counts(report: Report) -> dict[str, int]:
    """Return the words of each outcome -> its number of runs. A run that has asked for a retry is no failure.

    >>> ended_counts({"counts": {"succeeded": 2, "failed": 3, "timed_out": 1, "running": 4}, "retries_asked": 3})
    {'succeeded': 2, 'timed out': 1, 'asked for a retry': 3}
    """
    counts = {outcome.replace("_", " "): count for outcome, count in report["counts"].items() if outcome != "running"}
    if asked := min(report.get("retries_asked", 0), counts.get("failed", 0)):
        counts |= {"failed": counts["failed"] - asked, "asked for a retry": asked}
    return {outcome: count for outcome, count in counts.items() if count}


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
