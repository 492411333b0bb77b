"""The rate of a pool: how many attempts of its jobs may start in any period."""

from __future__ import annotations

import re
from fractions import Fraction
from typing import Final

from peercron.core.struct_rows import as_struct
from peercron.units import format_duration, parse_duration_ms

RATE_FORM: Final = 'a number and a period, like "14/s", "100/15m" or "1/200ms"'


@as_struct
class Rate:
    count: int
    period_ms: int


#: In a request, this removes the rate of a pool.
NO_RATE: Final = Rate(0, 0)


def parse_rate(text: str) -> Rate:
    """Read a rate, or "none" as NO_RATE. Raises ValueError for any other form; `flaw_of_rate` checks the range.

    >>> parse_rate("14/s"), parse_rate("100/15m")
    (Rate(count=14, period_ms=1000), Rate(count=100, period_ms=900000))
    """
    if text == "none":
        return NO_RATE
    problem = ValueError(f"{text!r:.80} is not {RATE_FORM}{_advice(text)}")
    found = re.fullmatch(r" *([0-9]{1,9}) */ *(?:([a-z]+)|([0-9][0-9a-z.]*)) *", text)
    if found is None:
        raise problem
    try:
        rate = Rate(int(found[1]), parse_duration_ms(found[3] or f"1{found[2]}"))
    except ValueError:
        raise problem from None
    if rate == NO_RATE:
        raise problem
    return rate


def _advice(text: str) -> str:
    """Return how to write a rate that has a decimal count or a long unit, or "" for any other text."""
    unit = "ms|[smhd]|(?:sec|second|min|minute|hr|hour|day)s?"
    found = re.fullmatch(rf" *([0-9]{{1,9}}(?:\.[0-9]{{1,4}})?) */ *(?:([1-9][0-9]{{0,4}}) *)?({unit}) *", text)
    if found is None or not (count := Fraction(found[1])):
        return ""
    periods = count.denominator * int(found[2] or 1)
    short_unit = found[3] if found[3] == "ms" else found[3][0]
    return f'; write "{count.numerator}/{periods if periods > 1 else ""}{short_unit}"'


def format_rate(rate: Rate) -> str:
    """Return the text that `parse_rate` reads as this rate.

    >>> [format_rate(Rate(14, period_ms)) for period_ms in (1_000, 15_000, 90_000)], format_rate(NO_RATE)
    (['14/s', '14/15s', '14/1m30s'], 'none')
    """
    period = format_duration(rate.period_ms)
    unit = period.removeprefix("1")
    return "none" if rate == NO_RATE else f"{rate.count}/{unit if unit.isalpha() else period}"
