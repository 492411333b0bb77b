"""CronTrigger: a job runs at fixed times of day, week or year."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from peercron.apscheduler.triggers.base import BaseTrigger, Time, Zone, optional_instant, refuse, zone_name
from peercron.core.schedule.cron import unwrapped
from peercron.errors import ConfigError, Problem

#: The fields in the order of a cron expression, each with its default: the smallest value, or "*" for the weekday.
FIELDS: Final[Mapping[str, int | str]] = {"second": 0, "minute": 0, "hour": 0, "day": 1, "month": 1, "day_of_week": "*"}
#: The fields from the longest unit to the shortest. This order decides the value of omitted fields. For example,
#: if only hour=2 is given, the fields before "hour" become "*", and those after it get their default from FIELDS.
SIGNIFICANCE: Final = ("month", "day", "day_of_week", "hour", "minute", "second")
WEEKDAYS: Final = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_COMMA: Final = re.compile(r"\s*,\s*")
_NTH: Final = re.compile(r"(?:(\d)(?:st|nd|rd|th)|(last)) +(mon|tue|wed|thu|fri|sat|sun)")

_DAY: Final = f"[0-6]|{'|'.join(WEEKDAYS)}"
_WEEKDAYS: Final = re.compile(rf"(\*|{_DAY})(?:-({_DAY}))?(?:/([1-9]))?")


class _BackwardRangeError(ConfigError, ValueError):
    """A range runs backwards. APScheduler raises ValueError for that, and peercron ConfigError for any schedule."""


class CronTrigger(BaseTrigger):
    """Runs a job at the times that match all fields. Weekdays count from Monday, which is 0."""

    def __init__(
        self,
        year: int | str | None = None,
        month: int | str | None = None,
        day: int | str | None = None,
        week: int | str | None = None,
        day_of_week: int | str | None = None,
        hour: int | str | None = None,
        minute: int | str | None = None,
        second: int | str | None = None,
        start_date: Time | None = None,
        end_date: Time | None = None,
        timezone: Zone | None = None,
        jitter: float | None = None,
    ) -> None:
        refuse(year=None if year == "*" else year, week=None if week == "*" else week)
        day = "*" if day is None and week == "*" else day
        given = dict(zip(SIGNIFICANCE, (month, day, day_of_week, hour, minute, second), strict=True))
        fields = {
            name: _COMMA.sub(",", str(value).lower().strip()) for name, value in given.items() if value is not None
        }
        if not fields:
            raise ValueError("CronTrigger needs at least one field, such as hour=2")
        last = max(map(SIGNIFICANCE.index, fields))
        for place, name in enumerate(SIGNIFICANCE):
            if name not in fields:
                fields[name] = "*" if place < last else str(FIELDS[name])
        fields["day_of_week"] = _weekdays(fields["day_of_week"])
        if fields["day"] != "*" and fields["day_of_week"] != "*":
            raise ValueError(
                "give only one of day and day_of_week: with both, the job would run when either matches, not only when"
                " both match"
            )
        if fields["day_of_week"] == "*":
            fields["day"], fields["day_of_week"] = _days(fields["day"])
        zone = zone_name(timezone)
        keys = {"schedule": _schedule(fields), "timezone": zone}
        keys |= {"jitter": f"{jitter}s" if jitter else None}
        super().__init__(keys, start=optional_instant(start_date, zone), end=optional_instant(end_date, zone))

    @classmethod
    def from_crontab(cls, expr: str, timezone: Zone | None = None) -> CronTrigger:
        """Return a trigger for the five fields of a crontab. As in APScheduler, weekdays count from Monday."""
        minute, hour, day, month, weekday = expr.split()
        return cls(minute=minute, hour=hour, day=day, month=month, day_of_week=weekday, timezone=timezone)


def _schedule(fields: Mapping[str, str]) -> str:
    """Join the fields to a cron expression. Raises ValueError if a range wraps around, as APScheduler does."""
    schedule = " ".join(fields[name] for name in FIELDS)
    for name, text, as_list in zip(FIELDS, schedule.split(), unwrapped(schedule).split(), strict=False):
        if text != as_list:
            raise _BackwardRangeError([Problem(name, f"{text!r} runs backwards; write {as_list}")])
    return schedule


def _days(text: str) -> tuple[str, str]:
    """Convert the field `day` of APScheduler to the fields day-of-month and day-of-week of cron.

    >>> _days("15,last"), _days("1st mon,last fri"), _days("*/10,2nd tue")
    (('15,L', '*'), ('*', 'mon#1,5L'), ('1-31/10', 'tue#2'))
    """
    days: list[str] = []
    weekdays: list[str] = []
    for part in text.split(","):
        if nth := _NTH.fullmatch(part):
            number, _, weekday = nth.groups()
            weekdays.append(f"{weekday}#{number}" if number else f"{WEEKDAYS.index(weekday) + 1}L")
        else:
            days.append("L" if part == "last" else part)
    if days and weekdays:
        # The parts of `text` are alternatives, so one matching field must be enough. But if a field begins with *,
        # cron requires both fields to match. So write 1-31 instead of *.
        days = [re.sub(r"^\*", "1-31", day) for day in days]
    return ",".join(days) or "*", ",".join(weekdays) or "*"


def _weekdays(text: str) -> str:
    """Convert the field `day_of_week` of APScheduler to names of weekdays.

    Numbers cannot be passed on, because 0 is Monday in APScheduler but Sunday in cron.

    >>> _weekdays("sat-sun"), _weekdays("*/2"), _weekdays("0-4")
    ('sat,sun', 'mon,wed,fri,sun', 'mon-fri')
    """
    if text == "*":
        return text
    found: list[str] = []
    for part in text.split(","):
        match = _WEEKDAYS.fullmatch(part.strip())
        if match is None:
            raise ValueError(f"day_of_week: {part!r} must be a weekday like fri or 4, a range like mon-fri, or */2")
        first, last, step = match.groups()
        begin = 0 if first == "*" else _weekday(first)
        end = _weekday(last) if last else begin if first != "*" and not step else len(WEEKDAYS) - 1
        days = WEEKDAYS[begin : end + 1 : int(step or 1)]
        if not days:
            raise ValueError(f"day_of_week: {part!r} runs backwards: weeks begin on mon; write a list like sat,sun,mon")
        is_range = last and not step and days[-1] != "sun"
        found += [f"{days[0]}-{days[-1]}"] if is_range else days
    return ",".join(found)


def _weekday(text: str) -> int:
    return int(text) if text.isdecimal() else WEEKDAYS.index(text)
