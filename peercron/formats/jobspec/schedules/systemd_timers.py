"""Reads the lines of a systemd timer as systemd.time(7) describes them, for the hints of `dialect_hints`."""

from __future__ import annotations

import re
from calendar import monthrange
from collections.abc import Sequence
from datetime import UTC, date, datetime
from itertools import groupby
from typing import Final, NamedTuple

from peercron.core.schedule.cron import DAY_OF_MONTH, DAY_OF_WEEK, HOUR, MINUTE, MONTH, SECOND, Field
from peercron.core.schedule.zones import zone_in_any_case, zone_named
from peercron.first_use import lazy_pattern

_SHORTHANDS: Final = {
    "minutely": "*:*",
    "hourly": "*:00",
    "daily": "00:00",
    "weekly": "mon",
    "monthly": "*-01",
    "quarterly": "01,04,07,10-01",
    **dict.fromkeys(("semiannually", "semi-annually", "biannually", "bi-annually"), "01,07-01"),
    **dict.fromkeys(("yearly", "annually", "anually"), "01-01"),
}
#: The weeks of systemd begin on Monday.
_WEEKDAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_YEAR: Final = Field("year", 1970, 2199, 230, 2199, "")
_PART: Final = r"[0-9*.,/]+"
_EVENT: Final = lazy_pattern(
    r"(?:(?P<weekdays>[a-z][a-z.,-]*) )?"
    rf"(?:(?:(?P<year>{_PART})-)?(?P<month>{_PART})(?P<sign>[-~])(?P<day>{_PART}) )?"
    rf"(?:(?P<hour>{_PART}):(?P<minute>{_PART})(?::(?P<second>{_PART}))? )?"
)
_TERM: Final = lazy_pattern(r"(?:\*|(?P<first>[0-9]+)(?:\.\.(?P<last>[0-9]+))?)(?:/(?P<step>[0-9]+))?")
_EPOCH: Final = lazy_pattern(r"@([0-9]{1,10})")
_ZERO_FRACTION: Final = lazy_pattern(r"(?<=[0-9])\.0+(?![0-9])")
#: `~` counts at most this many days back from the end of a month.
_DAYS_BACK_MAX: Final = 28
_WEEK: Final = 7
_UNITS_MS: Final = {
    **dict.fromkeys(("", "s", "sec", "second", "seconds"), 1_000),
    **dict.fromkeys(("m", "min", "minute", "minutes"), 60_000),
    **dict.fromkeys(("h", "hr", "hour", "hours"), 3_600_000),
    **dict.fromkeys(("d", "day", "days"), 86_400_000),
    **dict.fromkeys(("w", "week", "weeks"), 604_800_000),
}
_SPAN_PART: Final = lazy_pattern(r"([0-9]{1,9})(?![0-9]) *([A-Za-z]*) *")


class CalendarEvent(NamedTuple):
    """The value of `OnCalendar=`, as cron expressions."""

    #: Together they have the times of the event. Empty if cron cannot express them; `obstacle` then says why.
    expressions: tuple[str, ...]
    #: Empty: every year.
    years: tuple[int, ...] = ()
    #: "": the zone of the timer's machine.
    zone: str = ""
    obstacle: str = ""


class _NotInCronError(Exception):
    """No cron expression has the days of the event. The message says why, and what to do."""


def interval_ms(line: str) -> int | None:
    """Return the interval of a line with `OnUnitActiveSec=`, or None for any other text.

    >>> interval_ms("OnUnitActiveSec=1h 30min")
    5400000
    """
    key, _, span = (part.strip() for part in line.partition("="))
    parts = _SPAN_PART.findall(span)
    if key.lower() != "onunitactivesec" or _SPAN_PART.sub("", span) or any(unit not in _UNITS_MS for _, unit in parts):
        return None
    return sum(int(number) * _UNITS_MS[unit] for number, unit in parts)


def calendar_event(line: str) -> CalendarEvent | None:
    """Read a calendar event, with or without `OnCalendar=`. Return None for any other text.

    >>> calendar_event("Mon *-*-1..7 04:00 UTC")
    CalendarEvent(expressions=('0 4 * * MON#1',), years=(), zone='UTC', obstacle='')
    """
    words = re.sub(r"^\s*oncalendar\s*=", "", line.lower()).split()
    zone = zone_in_any_case(words[-1]) if len(words) > 1 else ""
    zone = zone if zone and zone_named(zone) is not None else ""
    text = " ".join(words[:-1] if zone else words)
    if epoch := _EPOCH.fullmatch(text):
        text, zone = f"{datetime.fromtimestamp(int(epoch[1]), UTC):%Y-%m-%d %H:%M:%S}", "UTC"
    found = _EVENT.fullmatch(f"{_SHORTHANDS.get(text, text)} ")
    if found is None:
        return None
    try:
        years = () if found["year"] in (None, "*") else tuple(_values(_YEAR, _with_centuries(found["year"])))
        times = _times(found)
        return CalendarEvent(tuple([f"{times} {days}" for days in _days(found, years)]), years, zone)
    except _NotInCronError as error:
        return CalendarEvent((), obstacle=str(error))
    except ValueError:
        return None


def _with_centuries(years: str) -> str:
    def full(found: re.Match[str]) -> str:
        return str(int(found[0]) + (2000 if int(found[0]) < 70 else 1900))

    return re.sub(r"(?<![/0-9])[0-9]{1,2}(?![0-9])", full, years)


def _times(found: re.Match[str]) -> str:
    """Return the fields for the minute and the hour, after that for the second if it is needed."""
    second = _field_text(SECOND, _ZERO_FRACTION.sub("", found["second"] or "0"))
    minute, hour = _field_text(MINUTE, found["minute"] or "0"), _field_text(HOUR, found["hour"] or "0")
    return f"{minute} {hour}" if second == "0" else f"{second} {minute} {hour}"


def _days(found: re.Match[str], years: Sequence[int]) -> list[str]:
    """Return the fields for day, month and weekday of each expression. Raises ValueError and _NotInCronError."""
    weekdays, months = _weekdays(found["weekdays"] or "mon..sun"), _values(MONTH, found["month"] or "*")
    if found["sign"] == "~" and found["day"] != "*":
        return _days_from_end(_days_back(found["day"]), months, weekdays)
    days, month = _values(DAY_OF_MONTH, found["day"] or "*"), _listed(MONTH, months)
    if len(years) == len(months) == len(days) == 1 and date(years[0], months[0], days[0]).weekday() in weekdays:
        return [f"{days[0]} {month} *"]
    if len(weekdays) == _WEEK:
        return [f"{_field_text(DAY_OF_MONTH, found['day'] or '*')} {month} *"]
    if len(days) == DAY_OF_MONTH.size:
        return [f"* {month} {_runs(weekdays, [name[:3].upper() for name in _WEEKDAYS])}"]
    weeks = sorted({(day - 1) // _WEEK for day in days})
    if days != [day for day in range(1, DAY_OF_MONTH.high + 1) if (day - 1) // _WEEK in weeks]:
        raise _both_days()
    names = [DAY_OF_WEEK.names[(weekday + 1) % _WEEK] for weekday in weekdays]
    return [f"* {month} {','.join(f'{name}#{week + 1}' for name in names for week in weeks)}"]


def _days_from_end(back: Sequence[int], months: Sequence[int], weekdays: Sequence[int]) -> list[str]:
    """Do the same as `_days` for days that count from the end of the month. 1 is the last day."""
    if len(weekdays) < _WEEK:
        if back != list(range(1, _WEEK + 1)):
            raise _both_days()
        return [f"* {_listed(MONTH, months)} {','.join(f'{(weekday + 1) % _WEEK}L' for weekday in weekdays)}"]
    if back == [1]:
        return [f"L {_listed(MONTH, months)} *"]
    if 2 in months:
        raise _NotInCronError("cron counts no days back from the end of February; it has only L, the last day")
    by_length: dict[int, list[int]] = {}
    for month in months:
        by_length.setdefault(monthrange(_YEAR.low, month)[1], []).append(month)
    return [
        f"{_runs([length + 1 - day for day in reversed(back)])} {_listed(MONTH, some)} *"
        for length, some in by_length.items()
    ]


def _both_days() -> _NotInCronError:
    return _NotInCronError(
        "it requires both the weekday and the day, where cron takes either; "
        "put the days into `schedule`, and the weekdays into a calendar that the job includes"
    )


def _weekdays(text: str) -> list[int]:
    """Return the weekdays in order. Monday is 0. Raises ValueError."""
    found: set[int] = set()
    for term in text.removesuffix(",").split(","):
        ends = [_weekday(name) for name in re.split(r"\.\.|-", term, maxsplit=1)]
        found |= {(ends[0] + day) % _WEEK for day in range((ends[-1] - ends[0]) % _WEEK + 1)}
    return sorted(found)


def _weekday(name: str) -> int:
    return _WEEKDAYS.index(name) if name in _WEEKDAYS else [each[:3] for each in _WEEKDAYS].index(name)


def _values(field: Field, text: str) -> list[int]:
    """Return the values of a component in order. Raises ValueError."""
    found: set[int] = set()
    for first, last, step in _terms(text, field.low, field.high):
        found.update(range(first, (field.high if last is None else last) + 1, step))
    return sorted(found)


def _days_back(text: str) -> list[int]:
    """Return the values after `~` in order. A repetition without an end goes on to the last day. Raises ValueError."""
    if "*" in text:
        raise ValueError(text)
    found: set[int] = set()
    for first, last, step in _terms(text, 1, _DAYS_BACK_MAX):
        found.update(range(first, 0, -step) if last is None else range(first, last + 1, step))
    return sorted(found)


def _terms(text: str, low: int, high: int) -> list[tuple[int, int | None, int]]:
    """Return the first value, the last one and the step of each term. None: it has no end. Raises ValueError."""
    terms: list[tuple[int, int | None, int]] = []
    for term in text.split(","):
        found = _TERM.fullmatch(term)
        if found is None:
            raise ValueError(term)
        first, step = int(found["first"] or low), int(found["step"] or 1)
        last = int(found["last"]) if found["last"] else None if found["step"] or term == "*" else first
        if not low <= first <= (high if last is None else last) <= high or not 0 < step <= high - low:
            raise ValueError(term)
        terms.append((first, last, step))
    return terms


def _field_text(field: Field, text: str) -> str:
    """Return a component as a field of cron. A repetition stays a step. Raises ValueError."""
    values = _values(field, text)
    step = values[1] - values[0] if len(values) > 1 else 1
    if "/" not in text or step == 1 or values != list(range(values[0], values[-1] + 1, step)):
        return _listed(field, values)
    is_whole = values == list(range(field.low, field.high + 1, step))
    return f"*/{step}" if is_whole else f"{values[0]}-{values[-1]}/{step}"


def _listed(field: Field, values: Sequence[int]) -> str:
    return "*" if len(values) == field.size else _runs(values)


def _runs(values: Sequence[int], names: Sequence[str] = ()) -> str:
    """Return ascending values as a list of cron. Three or more consecutive values become a range."""
    parts: list[str] = []
    for _, run in groupby(enumerate(values), lambda pair: pair[1] - pair[0]):
        texts = [names[value] if names else str(value) for _, value in run]
        parts += [f"{texts[0]}-{texts[-1]}"] if len(texts) > 2 else texts
    return ",".join(parts)
