"""Fits the days of a file into the number of rules that a calendar may have."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from datetime import date, timedelta
from typing import Final, NamedTuple

from peercron.core.limits import CALENDAR_RULES_MAX

#: The first and the last day of a range.
Days = tuple[date, date]

#: If a file has too many rules, those of this time before today still stay, because a slot can move in from there.
PAST_KEPT: Final = timedelta(days=62)


class Fitted(NamedTuple):
    rules: list[str]
    #: Say which days were left out.
    notes: list[str]
    #: True: days of the future are among them.
    is_short: bool


def fitted(lasting: Collection[str], dated: Iterable[Days], today: date) -> Fitted:
    """Return the rules without a year, and as many ranges as fit. The oldest go first, then the most distant ones."""
    ranges, room = _merged(dated), CALENDAR_RULES_MAX - len(lasting)
    limit = f"a calendar has at most {CALENDAR_RULES_MAX:,} rules"
    old = min(max(0, len(ranges) - room), sum(last < today - PAST_KEPT for _, last in ranges))
    notes = [f"{limit}, so the days through {ranges[old - 1][1]} were left out"] if old else []
    kept, distant = ranges[old : old + room], ranges[old + room :]
    if distant:
        notes.append(f"{limit}, so the days after {kept[-1][1]} were left out; set the calendar again before then")
    rules = [*sorted(lasting), *(str(first) if first == last else f"{first}..{last}" for first, last in kept)]
    return Fitted(rules, notes, bool(distant))


def _merged(ranges: Iterable[Days]) -> list[Days]:
    """Return the ranges in order. Ranges that touch or overlap become one."""
    merged: list[Days] = []
    for first, last in sorted(ranges):
        if merged and (first - merged[-1][1]).days <= 1:
            merged[-1] = (merged[-1][0], max(last, merged[-1][1]))
        else:
            merged.append((first, last))
    return merged
