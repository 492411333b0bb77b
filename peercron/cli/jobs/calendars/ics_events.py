"""Finds the days of the events in an iCalendar file. icalendar parses it, and recurring-ical-events expands it."""

from __future__ import annotations

import re
import warnings
from collections.abc import Iterator, Sequence
from datetime import date, datetime, time, timedelta, tzinfo
from math import prod
from typing import Any, Final

import icalendar
import recurring_ical_events
from dateutil.rrule import rrulestr

from peercron.cli.jobs.calendars.rule_limit import Days
from peercron.core.schedule.calendars import WEEKDAYS
from peercron.core.schedule.zones import zone_named

#: A VEVENT.
Event = Any

#: A recurrence may have this many events on one day.
EVENTS_PER_DAY_MAX: Final = 24
ONE_DAY: Final = timedelta(days=1)
_TIME_KEYS: Final = ("DTSTART", "DTEND", "DURATION", "RRULE", "RDATE", "EXRULE", "EXDATE", "RECURRENCE-ID")
#: Matches the description of a day that is no day off.
_OBSERVANCE: Final = re.compile(r"\Aobservance\b|not a public holiday", re.IGNORECASE)
#: In each language, the second line of Google's description says how to hide such days.
_GOOGLE_OBSERVANCE: Final = re.compile(r"\A.{1,40}\n.*Google.*>.*\s*\Z")


class EventError(ValueError):
    """The days of an event are unclear. The message says why."""


class ZoneNeeded(Exception):
    """An event has a time in UTC, and the file does not say in which zone its days are meant."""


def read_events(text: str) -> tuple[list[Event], tzinfo | None]:
    """Return the events of a file, and the time zone that it names for all of them. Raises ValueError."""
    text = "\n".join(line.rstrip() for line in re.sub(r"\n[ \t]", "", text).split("\n"))
    text = re.sub(r"(?im)^(?:RRULE|EXRULE|EXDATE|RDATE):\n", "", text)  # some programs write them without a value
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # about time zones with unusual names
        calendars = icalendar.Calendar.from_ical(text.encode(), multiple=True)  # a text could be taken for a path
    zones = (zone_named(str(calendar.get("X-WR-TIMEZONE", ""))) for calendar in calendars)
    return [event for calendar in calendars for event in calendar.walk("VEVENT")], next(filter(None, zones), None)


def series_of(events: Sequence[Event]) -> Iterator[list[Event]]:
    """Yield each event together with the events that change its single occurrences.

    An event with a higher SEQUENCE replaces one with its UID. Events that share both are kept apart: some programs give
    a holiday the same UID each year.
    """
    by_uid: dict[object, list[Event]] = {}
    for n, event in enumerate(events):
        by_uid.setdefault(str(event.get("UID", "")) or n, []).append(event)
    for same in by_uid.values():
        changes = [event for event in same if "RECURRENCE-ID" in event]
        firsts = [event for event in same if "RECURRENCE-ID" not in event]
        newest = max(map(_sequence, firsts), default=0)
        yield from [[event, *changes] for event in firsts if _sequence(event) == newest] or [changes]


def _sequence(event: Event) -> int:
    number = event.get("SEQUENCE", 0)
    return int(number) if isinstance(number, int) else 0


def is_cancelled(event: Event) -> bool:
    return str(event.get("STATUS", "")).strip().upper() == "CANCELLED"


def is_observance(event: Event) -> bool:
    """Return whether the file marks the event as a day that is no holiday, such as Halloween."""
    description = str(event.get("DESCRIPTION", "")).strip()
    is_of_google = str(event.get("UID", "")).endswith("@google.com")
    if _OBSERVANCE.search(description) or (is_of_google and _GOOGLE_OBSERVANCE.search(description)):
        return True
    return any(_OBSERVANCE.search(text) for text in (title_of(event), *_categories(event))) or any(
        name.lower() == "observances" for name in _categories(event)
    )


def title_of(event: Event) -> str:
    return str(event.get("SUMMARY", "")).strip()


def text_of(event: Event) -> str:
    """Return the title, the description and the categories."""
    return "\n".join((title_of(event), str(event.get("DESCRIPTION", "")), *_categories(event)))


def _categories(event: Event) -> list[str]:
    return [str(name).strip() for each in _listed(event, "CATEGORIES") for name in getattr(each, "cats", ())]


def _listed(event: Event, key: str) -> list[Any]:
    value = event.get(key, [])
    return value if isinstance(value, list) else [value]


def check(event: Event) -> None:
    """Raise EventError if a time of the event is missing or invalid, or if it repeats too often."""
    for key, why in event.errors:
        if key is None or key.upper() in _TIME_KEYS:
            raise EventError(f"{key or 'a line'} is invalid: {why:.120}")
    if "DTSTART" not in event:
        raise EventError("has no DTSTART")
    rules = [(name, each) for name in ("RRULE", "EXRULE") for each in _listed(event, name)]
    for key, rule in rules:
        frequency = "".join(rule.get("FREQ", ())).upper()
        times = prod(len(rule.get(part, "1")) for part in ("BYHOUR", "BYMINUTE", "BYSECOND"))
        if frequency in ("SECONDLY", "MINUTELY") or times * (24 if frequency == "HOURLY" else 1) > EVENTS_PER_DAY_MAX:
            raise EventError(f"repeats more than {EVENTS_PER_DAY_MAX} times a day; a calendar has only days")
        if not frequency or min(rule.get("INTERVAL", [1])) < 1:
            raise EventError(f"{key} must have a FREQ, and an INTERVAL of 1 or more")


def repeats(event: Event) -> bool:
    return "RRULE" in event or "RDATE" in event


def is_endless(event: Event) -> bool:
    return any("UNTIL" not in rule and "COUNT" not in rule for rule in _listed(event, "RRULE"))


def first_day(series: Sequence[Event]) -> date:
    """Return a day that is not after any DTSTART of the series."""
    return date.fromordinal(max(1, min(event["DTSTART"].dt.toordinal() for event in series) - 1))


def occurrences(series: Sequence[Event], first: date, last: date) -> list[Event]:
    """Return the events of a series from one day through another, with its exceptions and changes applied."""
    calendar = icalendar.Calendar()
    for event in series:
        event.setdefault("UID", "")
        calendar.add_component(_with_exrules_as_dates(event, last + ONE_DAY))
    found: list[Event] = recurring_ical_events.of(calendar).between(first, last + ONE_DAY)
    return found


def _with_exrules_as_dates(event: Event, last: date) -> Event:
    """Return the event with an EXDATE for each time of its EXRULEs through `last`. The expansion knows no EXRULE."""
    if "EXRULE" not in event:
        return event
    start = _value(event["DTSTART"])
    zone = start.tzinfo if isinstance(start, datetime) else None
    begin, excluded = _on_the_clock(start, zone), list[date]()
    for rule in _listed(event, "EXRULE"):
        parts: Any = icalendar.vRecur({key: values for key, values in rule.items() if key != "UNTIL"})
        ends = [_on_the_clock(until, zone, time.max) for until in (last, *rule.get("UNTIL", ()))]
        times = rrulestr(parts.to_ical().decode(), dtstart=begin).between(begin, min(ends), inc=True)
        excluded += [at.replace(tzinfo=zone) if isinstance(start, datetime) else at.date() for at in times]
    copy = icalendar.Event(event)
    if excluded:
        copy["EXDATE"] = [*_listed(event, "EXDATE"), icalendar.prop.vDDDLists(excluded)]
    return copy


def _on_the_clock(at: date, zone: tzinfo | None, time_of_day: time = time.min) -> datetime:
    """Return what the clocks of the zone show at a time, without the zone. A date gets `time_of_day`."""
    if not isinstance(at, datetime):
        return datetime.combine(at, time_of_day)
    return (at.astimezone(zone) if zone and at.tzinfo else at).replace(tzinfo=None)


def days_of(event: Event, zone: tzinfo | None, zone_of_file: tzinfo | None) -> Days:
    """Return the days that an event touches. Its end is exclusive. Raises EventError and ZoneNeeded.

    Times count in `zone`, or else in their own zone. Times in UTC count in the zone of the file. An event from midnight
    to midnight is how some programs write an all-day event, so it has the same days in every zone.
    """
    start = _value(event["DTSTART"])
    end = _value(event["DTEND"]) if "DTEND" in event else start + event["DURATION"].dt if "DURATION" in event else start
    begin, finish = (at if isinstance(at, datetime) else datetime.combine(at, time()) for at in (start, end))
    if begin.tzinfo is not None and not _is_all_day(begin, finish):
        is_utc = begin.tzname() == "UTC"
        there = zone or (zone_of_file if is_utc else begin.tzinfo)
        if there is None and begin.time() != time():
            raise ZoneNeeded
        begin, finish = (at.astimezone(there or begin.tzinfo) if at.tzinfo else at for at in (begin, finish))
    begin, finish = begin.replace(tzinfo=None), finish.replace(tzinfo=None)
    if finish.date() < begin.date():
        raise EventError(f"ends on {finish.date()}, before its first day {begin.date()}")
    return begin.date(), max(begin, finish - timedelta(microseconds=1)).date()


def _is_all_day(begin: datetime, finish: datetime) -> bool:
    """Return whether an event lasts from a midnight to a later one, or to the last minute of a day."""
    start, end = (_on_the_clock(at, begin.tzinfo) for at in (begin, finish))
    return start < end and start.time() == time.min and not time.min < end.time() < time(23, 59)


def _value(given: Any) -> date:
    """Return a date or a time. Some programs write a time into a value that they declare as a date."""
    value: date = given.dt
    return value.date() if isinstance(value, datetime) and given.params.get("VALUE") == "DATE" else value


def lasting_rules(series: Sequence[Event], today: date) -> list[str]:
    """Return rules such as 12-25 or sat if they have the same days from today on as the series. Otherwise []."""
    event, *changes = series
    rules = _listed(event, "RRULE")
    has_exceptions = any(key in event for key in ("EXDATE", "EXRULE", "RDATE"))
    if changes or len(rules) != 1 or has_exceptions or isinstance(event["DTSTART"].dt, datetime):
        return []
    rule = {key: [str(each).upper() for each in values] for key, values in rules[0].items() if key != "WKST"}
    first, last = days_of(event, None, None)
    frequency = rule.pop("FREQ")
    if rule.pop("INTERVAL", ["1"]) != ["1"]:
        return []
    days = [first + timedelta(days=n) for n in range(min((last - first).days + 1, 366))]
    same_day = {"BYMONTH": [str(first.month)], "BYMONTHDAY": [str(first.day)]}
    if frequency == ["YEARLY"] and rule in ({}, same_day, {"BYMONTH": same_day["BYMONTH"]}):
        depends_on_leap_year = len(days) > 1 and any(day.month == 2 and day.day >= 28 for day in days)
        return [] if depends_on_leap_year or (last - today).days >= 365 else [f"{day:%m-%d}" for day in days]
    names = {name[:2].upper(): name for name in WEEKDAYS}
    if frequency != ["WEEKLY"] or rule.keys() - {"BYDAY"} or first > today:
        return []
    starts = {*rule.get("BYDAY", [list(names)[first.weekday()]])}
    numbers = {(list(names).index(start) + n) % 7 for start in starts & names.keys() for n in range(len(days))}
    return [WEEKDAYS[number] for number in sorted(numbers)] if starts <= names.keys() else []
