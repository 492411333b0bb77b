"""The rate of a pool: how many attempts of its jobs may start in any period."""

from __future__ import annotations

import re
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
    problem = ValueError(f"{text!r:.80} is not {RATE_FORM}")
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


def format_rate(rate: Rate) -> str:
    """Return the text that `parse_rate` reads as this rate.

    >>> [format_rate(Rate(14, period_ms)) for period_ms in (1_000, 15_000, 90_000)], format_rate(NO_RATE)
    (['14/s', '14/15s', '14/1m30s'], 'none')
    """
    period = format_duration(rate.period_ms)
    unit = period.removeprefix("1")
    return "none" if rate == NO_RATE else f"{rate.count}/{unit if unit.isalpha() else period}"
