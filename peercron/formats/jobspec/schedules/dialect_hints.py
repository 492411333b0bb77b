"""Recognizes schedules as other products write them, and translates them.

Several dialects look alike, but count the days of the week differently. So a translation is only a suggestion in a
message. The message shows what the translation means, and the user decides. A hint has a value to paste only if that
value is the same schedule.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple

from peercron.core.limits import EVERY_MS_MIN
from peercron.core.model.triggers import CronTrigger, Trigger
from peercron.core.schedule.cron import (
    EXPRESSION_LENGTH_MAX,
    FIELDS,
    NICKNAMES,
    ExpressionError,
    picks_by_uid,
    read_values,
)
from peercron.core.schedule.slots import check, fires
from peercron.core.schedule.zones import zone_named
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.schedules import systemd_timers
from peercron.formats.jobspec.schedules.in_words import MONTH_NAMES, WEEKDAY_NAMES, cron_in_words
from peercron.units import format_duration, parse_duration_ms

#: Longest interval: a year. A job that runs less often needs a cron expression, which can name its date.
EVERY_MS_MAX: Final = 366 * 86_400_000

_SHORT_UNITS = {"second": "s", "sec": "s", "minute": "m", "min": "m", "hour": "h", "day": "d", "week": "w"}
_INTERVAL = lazy_pattern(rf"(?:rate\(|every )\s*(?:([0-9]{{1,6}}) ?)?({'|'.join(_SHORT_UNITS)})s?\)?")
_GO_INTERVAL = lazy_pattern(r"@every\s+(\S+)")
_AWS = lazy_pattern(r"cron\((.*)\)")
#: Matches the number of a weekday. A number after `/` (a step) or `#` (a week of the month) does not match.
_WEEKDAY_NUMBER = lazy_pattern(r"(?<![#/0-9])[0-9]+")
_LONG_NAME = lazy_pattern(r"\b[A-Z]{4,}\b")
#: Characters that word processors and web pages write instead of hyphens, stars, spaces and commas.
_TYPOGRAPHIC = str.maketrans({"–": "-", "—": "-", "−": "-", "‑": "-", "∗": "*", "＊": "*", "\u00a0": " ", "，": ","})
_YEAR = lazy_pattern(r"\*|[12][0-9]{3}(?:[-,][12][0-9]{3}|/[0-9]+)*")
_NO_YEAR: Final = "there is no field for the year"
#: The years that `not_before` and `at` accept in every time zone.
_YEARS: Final = range(1971, 3000)
#: The year on whose first day a suggested `anchor` lies.
_ANCHOR_YEAR: Final = 2026


class _Reading(NamedTuple):
    """One way to read a text."""

    #: The beginning of the hint, such as "it looks like Quartz", or "".
    source: str
    expressions: tuple[str, ...]
    #: The years to which the text limits the expressions. Empty: it has no limit. None: they repeat without end.
    years: tuple[int, ...] | None = ()
    #: The time zone that the text names, or "".
    zone: str = ""
    #: The end of the hint.
    remark: str = ""


def check_with_hints(trigger: Trigger) -> str | None:
    """Return why the trigger is invalid and what to write instead, or None if it is valid."""
    return check(trigger, translation)


def translation(text: str, trigger: CronTrigger) -> str:
    """Return a hint that says what to write instead of an invalid expression of the trigger, or "" if there is none.

    >>> translation(text := "0 0 12 ? * 2-6", CronTrigger(text))
    "it looks like Quartz; write '0 0 12 * * 1-5': at 12:00, on Monday to Friday"
    """
    if len(text) > EXPRESSION_LENGTH_MAX:
        return ""
    text = " ".join(text.translate(_TYPOGRAPHIC).split())
    if not text.isascii():
        return ""
    if interval := _named_interval(text):
        return _instead_of_schedule(f'every = "{interval}"', trigger) if _is_interval(interval) else ""
    event = systemd_timers.calendar_event(text)
    if event is not None and event.obstacle:
        return f"it looks like systemd, but {event.obstacle}"
    for reading in _readings(text.upper()) if event is None else [_of_systemd(text, event, trigger)]:
        hint = _hint(reading, trigger) if all(map(fires, reading.expressions)) else _wide_step(reading, trigger)
        if hint:
            return "; ".join(filter(None, (_source(reading), hint, reading.remark)))
    return ""


# The words of a hint.


def _source(reading: _Reading) -> str:
    if reading.years == () or reading.source == _NO_YEAR:
        return reading.source
    return f"{reading.source}, but {_NO_YEAR} here" if reading.source else _NO_YEAR


def _hint(reading: _Reading, trigger: CronTrigger) -> str:
    """Return what to write for a reading whose expressions are valid."""
    years, zone = reading.years, reading.zone or trigger.timezone
    if years is None or not set(years) <= set(_YEARS) or (years and years[-1] - years[0] >= len(years)):
        return "use `at` for a single run, or `not_before` and `not_after` for one span of years"
    if len(years) == 1 and (numbers := _single_time(reading.expressions)):
        instant = _instant(years[0], numbers, zone)
        return _instead_of_schedule(f"at = {instant}", trigger) if instant else "use `at`, with a time that exists"
    keys = [f'timezone = "{zone}"'] * (zone != trigger.timezone)
    keys += [f"not_before = {years[0]}-01-01", f"not_after = {years[-1]}-12-31"] if years else []
    with_keys = f" with {' and '.join(keys)}{_own_job(trigger)}" if keys else ""
    words = "; and ".join(map(cron_in_words, reading.expressions))
    single_run = "; for a single run, use `at`" if years else ""
    return f"write {'; '.join(reading.expressions)!r}{with_keys}: {words}{single_run}"


def _instead_of_schedule(keys: str, trigger: CronTrigger) -> str:
    return f"write {keys} instead of `schedule`{_own_job(trigger)}"


def _own_job(trigger: CronTrigger) -> str:
    """Return a warning if other keys would also apply to the further expressions of the trigger."""
    return ", in a job of its own" if trigger.more else ""


def _single_time(expressions: Sequence[str]) -> list[int]:
    """Return second, minute, hour, day and month if the expressions match once a year, or else an empty list."""
    values, texts = read_values(expressions[0], lambda field: 0)
    numbers = [value for each in values[:5] for value in each if isinstance(value, int)]
    is_single = len(numbers) == sum(map(len, values[:5])) == 5 and texts[5] == "*"
    return numbers if is_single and len(expressions) == 1 and not picks_by_uid(expressions[0]) else []


def _instant(year: int, numbers: Sequence[int], timezone: str) -> str:
    """Return a local time with its offset, as TOML writes it. Return "" if the calendar or the clock skips it."""
    second, minute, hour, day, month = numbers
    try:
        local = datetime(year, month, day, hour, minute, second, tzinfo=zone_named(timezone))
    except ValueError:
        return ""
    exists = local.astimezone(UTC).astimezone(local.tzinfo).time() == local.time()
    return local.isoformat().replace("+00:00", "Z") if exists else ""


# Intervals.


def _named_interval(text: str) -> str:
    """Return the duration in a text such as "every 5 minutes", or "" for any other text."""
    if found := _GO_INTERVAL.fullmatch(text.lower()):
        return found[1]
    if found := _INTERVAL.fullmatch(text.lower()):
        return f"{found[1] or 1}{_SHORT_UNITS[found[2]]}"
    every_ms = systemd_timers.interval_ms(text)
    return format_duration(every_ms) if every_ms else ""


def _is_interval(duration: str) -> bool:
    try:
        return EVERY_MS_MIN <= parse_duration_ms(duration) <= EVERY_MS_MAX
    except ValueError:
        return False


def _wide_step(reading: _Reading, trigger: CronTrigger) -> str:
    """Return the interval for an expression such as `*/90 * * * *`, or "" if it is limited to some hours or days."""
    texts = reading.expressions[0].split()
    texts = ["0", *texts] if len(texts) == 5 else texts
    place = next((place for place, text in enumerate(texts[:4]) if not text.isdecimal()), None)
    if len(texts) != len(FIELDS) or place is None or reading.years != () or set(texts[place + 1 :]) != {"*"}:
        return ""
    field = FIELDS[place]
    found = re.fullmatch(rf"(?:\*|{field.low}|{field.low}-{field.high})/([0-9]+)", texts[place])
    if found is None or int(found[1]) <= field.size or not _is_interval(interval := f"{found[1]}{'smhd'[place]}"):
        return ""
    numbers = [int(text) for text in texts[:place]]
    if not any(numbers):
        return _instead_of_schedule(f'every = "{interval}"', trigger)
    if any(number > each.high for number, each in zip(numbers, FIELDS, strict=False)):
        return ""
    anchor = _instant(_ANCHOR_YEAR, [*numbers, *(each.low for each in FIELDS[place:5])], trigger.timezone)
    return _instead_of_schedule(f'every = "{interval}" and anchor = {anchor}', trigger)


# The dialects.


def _of_systemd(text: str, event: systemd_timers.CalendarEvent, trigger: CronTrigger) -> _Reading:
    if event.expressions == (NICKNAMES.get(f"@{text.lower()}"),):
        return _Reading("", (f"@{text.lower()}",))
    has_zone = event.zone or trigger.timezone != "UTC"
    remark = "" if has_zone else "times are in UTC unless the job has a `timezone`"
    return _Reading("it looks like systemd", event.expressions, event.years, event.zone, remark)


def _readings(text: str) -> Iterator[_Reading]:
    """Yield the possible readings of a text in upper case. The most certain one comes first."""
    if f"@{text.lower()}" in NICKNAMES:
        yield _Reading("", (f"@{text.lower()}",))
    if found := _AWS.fullmatch(text.lower()):
        yield from _aws(_fields(found[1].upper()))
        return
    fields = _fields(text)
    if len(fields) > 5 and re.search(r"[/.][A-Z]", " ".join(fields[5:])):
        has_seconds = len(fields) > 6 and (fields[5][0] in "*0123456789" or _is_valid(fields[5], 4))
        count = 6 if has_seconds else 5
        yield _Reading("the command belongs in the key `shell`", (" ".join(fields[:count]),))
    elif "?" in fields:
        yield from _with_question_mark(fields)
    elif len(fields) == 7 and _YEAR.fullmatch(fields[6]):  # Quartz requires a `?`, so Sunday is 0 here
        yield _Reading(_NO_YEAR, (" ".join(fields[:6]),), _years(fields[6]))
    else:
        yield _Reading("", (" ".join(fields),))
        if len(fields) == 6 and not (_is_valid(fields[4], 3) and _is_valid(fields[5], 4)):
            yield from _with_other_last_field(fields)


def _fields(text: str) -> list[str]:
    """Split a text into fields, and shorten names such as MONDAY and SEPT."""

    def short(found: re.Match[str]) -> str:
        is_name = any(name.upper().startswith(found[0]) for name in (*WEEKDAY_NAMES, *MONTH_NAMES))
        return found[0][:3] if is_name else found[0]

    return _LONG_NAME.sub(short, text).split()


def _is_valid(text: str, place: int) -> bool:
    """Return whether the text is valid at this place of five fields."""
    try:
        read_values(" ".join(text if each == place else "*" for each in range(5)), lambda field: 0)
    except ExpressionError:
        return False
    return True


def _with_other_last_field(fields: list[str]) -> Iterator[_Reading]:
    """Read six fields that end with the year or the second, instead of the weekday."""
    if _YEAR.fullmatch(fields[5]):
        yield _Reading(_NO_YEAR, (" ".join(fields[:5]),), _years(fields[5]))
    elif fields[5].isdecimal():
        yield _Reading("the seconds come first", (" ".join([fields[5], *fields[:5]]),))


def _with_question_mark(fields: list[str]) -> Iterator[_Reading]:
    """Read an expression that contains `?`, which means "any day".

    The position of the `?` shows the dialect, because Quartz begins with the seconds and AWS with the minutes.
    """
    if len(fields) in (6, 7) and "?" in (fields[3], fields[5]):
        if len(fields) == 6 and 0 in map(int, _WEEKDAY_NUMBER.findall(fields[5])):  # as in Spring; Quartz has no day 0
            yield _Reading("", (_any_day(fields),))
        else:
            yield from _from_sunday_1("Quartz", fields[:6], *fields[6:])
    elif len(fields) == 6:
        yield from _aws(fields)
    elif len(fields) == 5:
        yield _Reading("", (_any_day(fields),))


def _aws(fields: list[str]) -> Iterator[_Reading]:
    """Read the fields of AWS: minute, hour, day, month, weekday and year."""
    if len(fields) == 6:
        yield from _from_sunday_1("AWS", fields[:5], fields[5])


def _from_sunday_1(product: str, fields: list[str], year: str = "*") -> Iterator[_Reading]:
    """Read fields that end with weekdays from 1 for Sunday to 7 for Saturday."""
    is_known = all(1 <= int(number) <= 7 for number in _WEEKDAY_NUMBER.findall(fields[-1]))
    if is_known and _YEAR.fullmatch(year) and not re.search(r"[A-Z]/", fields[-1]):  # products differ on MON/2
        # A step without an end stops at Saturday there, but would reach the Sunday with the number 7 here.
        ranges = re.sub(r"(?<![^,])([0-9]+)/", r"\1-7/", fields[-1])
        weekdays = _WEEKDAY_NUMBER.sub(lambda found: str(int(found[0]) - 1), ranges)
        yield _Reading(f"it looks like {product}", (_any_day([*fields[:-1], weekdays]),), _years(year))


def _any_day(fields: list[str]) -> str:
    """Join the fields, with `*` for a `?` in one of the two day fields."""
    days = (len(fields) - 3, len(fields) - 1)
    return " ".join("*" if text == "?" and place in days else text for place, text in enumerate(fields))


def _years(text: str) -> tuple[int, ...] | None:
    """Return the value of `_Reading.years` for a text that `_YEAR` matches."""
    if text == "*":
        return ()
    if "/" in text:
        return None
    ends = [list(map(int, term.split("-"))) for term in text.split(",")]
    return tuple(sorted({year for each in ends for year in range(each[0], each[-1] + 1)})) or None
