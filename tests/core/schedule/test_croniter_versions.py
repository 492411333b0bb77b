"""Each allowed version of croniter finds the days of the calendar. So nodes with different versions agree."""

from __future__ import annotations

import calendar
from datetime import date, timedelta
from itertools import product

import pytest

from peercron.core.schedule.slots import _next_day, _previous_day

EPOCH = date(1970, 1, 1)


def last(day):
    return calendar.monthrange(day.year, day.month)[1]


def last_workday(day):
    return last(day) - max(0, day.replace(day=last(day)).weekday() - calendar.FRIDAY)


#: Each form that the module `cron` gives to croniter, with its meaning.
DAYS = {
    "*": lambda day: True,
    "29": lambda day: day.day == 29,
    "30,31": lambda day: day.day >= 30,
    "1,11,21,31": lambda day: day.day % 10 == 1,
    "15,L": lambda day: day.day in (15, last(day)),
    "31W": lambda day: day.day == last_workday(day),
}
WEEKDAYS = {
    "*": lambda day: True,
    "0,3": lambda day: day.isoweekday() in (7, 3),
    "1#5": lambda day: day.isoweekday() == 1 and day.day > 28,
    "0#1,L5": lambda day: (
        (day.isoweekday() == 7 and day.day <= 7) or (day.isoweekday() == 5 and day.day > last(day) - 7)
    ),
}
MONTHS = {"*": range(1, 13), "2": (2,), "2,3,12": (2, 3, 12)}


@pytest.mark.parametrize(("days", "weekdays"), list(product(DAYS, WEEKDAYS)))
def test_croniter_finds_the_same_days_as_a_walk_through_the_calendar(days, weekdays):
    starts = (date(2027, 2, 28), date(2028, 3, 2), date(2099, 12, 31))
    for months, start, (search, step) in product(MONTHS, starts, ((_next_day, 1), (_previous_day, -1))):
        walk = (start + timedelta(step * count) for count in range(50 * 365))
        matching = (day for day in walk if day.month in MONTHS[months] and DAYS[days](day) and WEEKDAYS[weekdays](day))
        expected = next(((day - EPOCH).days for day in matching), None)
        assert search(f"0 0 {days} {months} {weekdays}", (start - EPOCH).days) == expected, (months, start, step)
