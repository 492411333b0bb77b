"""Describes the schedule of a trigger in words.

The words show what an expression really means: for example, that `* */15 * * * *` fires 60 times in each matching
minute, or that a day needs to match only one of two restricted day fields.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from functools import lru_cache

from peercron.core.model.jobs import Definition
from peercron.core.model.triggers import AtTrigger, CronTrigger, EveryTrigger, Trigger, dates_of, timezone_of
from peercron.core.schedule.cron import (
    DAY_OF_MONTH,
    DAY_OF_WEEK,
    HOUR,
    MINUTE,
    MONTH,
    NICKNAMES,
    ExpressionError,
    Field,
    Pick,
    Values,
    pick_for,
    picks_by_uid,
    read_values,
)
from peercron.core.schedule.zones import zone_named
from peercron.units import format_instant

#: The text lists each time of day (08:00, 12:00 and 16:00) only if there are at most this many.
TIMES_LISTED_MAX = 6

MONTH_NAMES = (
    "January", "February", "March", "April", "May", "June",
    "July", "August", "September", "October", "November", "December",
)  # fmt: skip
#: Monday first, so that Saturday and Sunday are named together.
WEEKDAY_NAMES = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_ORDINALS = ("", "first", "second", "third", "fourth", "fifth")
#: Maximum number of cached texts. The cache is for the dashboard, which lists all jobs again and again.
WORDS_KEPT = 8_192
_UNITS_MS = (("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1_000), ("millisecond", 1))
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def trigger_in_words(trigger: Trigger, uid: str = "") -> str:
    """Describe in words when a valid trigger fires. Return "" if the trigger is not time-based.

    The time zone of a cron expression is left out if its hour, day, month and weekday are all `*`.

    `uid` is the job's uid, which decides the value of `H` in a cron expression. Pass "" for a job without a uid yet.

    >>> trigger_in_words(CronTrigger("0 2 * * *", "Europe/Berlin"))
    'at 02:00 (Europe/Berlin)'
    """
    # Without `H` the words do not depend on the job, so all jobs with this trigger share one cache entry.
    depends_on_uid = isinstance(trigger, CronTrigger) and any(map(picks_by_uid, trigger.expressions))
    return _trigger_in_words(trigger, uid if depends_on_uid else "") + _dates_in_words(trigger)


def schedule_in_words(definition: Definition, uid: str = "") -> str:
    """Return `trigger_in_words`, and say where the job's calendars move its slots."""
    move = f"; on an excluded day, moved to the {definition.move} included day" if definition.move else ""
    return trigger_in_words(definition.trigger, uid) + move


def date_texts(trigger: Trigger) -> tuple[str, str]:
    """Return the first and the last date of a trigger, each as a day of its time zone, as an instant, or as ""."""
    first_ms, last_ms = dates_of(trigger)
    zone = zone_named(timezone_of(trigger)) or UTC

    def text(at_ms: int, beside_ms: int) -> str:
        day, other = ((_EPOCH + timedelta(milliseconds=each)).astimezone(zone).date() for each in (at_ms, beside_ms))
        return format_instant(at_ms) if day == other else day.isoformat()

    return text(first_ms, first_ms - 1) if first_ms else "", text(last_ms, last_ms + 1) if last_ms else ""


def _dates_in_words(trigger: Trigger) -> str:
    first, last = date_texts(trigger)
    return "," * bool(first or last) + f" from {first}" * bool(first) + f" through {last}" * bool(last)


@lru_cache(maxsize=WORDS_KEPT)
def _trigger_in_words(trigger: Trigger, uid: str) -> str:
    match trigger:
        case CronTrigger(expressions=expressions):
            fields = {field for text in expressions for field in NICKNAMES.get(text.lower(), text).split()[-4:]}
            zone = f" ({trigger.timezone})" if fields != {"*"} else ""
            try:
                return "; and ".join(cron_in_words(text, pick_for(uid) if uid else None) for text in expressions) + zone
            except ExpressionError:  # another release stored the expression, and this release cannot parse it
                return "; ".join(expressions)
        case EveryTrigger(every_ms):
            return f"every {_duration(every_ms)}"
        case AtTrigger(at_ms):
            instant = (_EPOCH + timedelta(milliseconds=at_ms)).isoformat(sep=" ", timespec="milliseconds")
            return f"once, at {instant.removesuffix('+00:00').removesuffix('.000')} UTC"
        case _:
            return ""


def cron_in_words(expression: str, pick: Pick | None = None) -> str:
    """Describe a cron expression in words, without the time zone. Raises ExpressionError if it cannot be parsed.

    An expression may contain `H`, a placeholder for a number that depends on the job. `pick` supplies that number.
    Without `pick`, the description of such an expression names no times.

    >>> cron_in_words("*/15 8-18 * * 1-5")
    'every 15 minutes from 08:00 to 18:45, on Monday to Friday'
    >>> cron_in_words("30 4 1,15 * 5")
    'at 04:30, on day 1 and 15 of the month and on every Friday'
    """
    values, texts = read_values(expression, pick or _first)
    if pick is None and picks_by_uid(expression):
        return "at a time that depends on the job, because H stands for a hash of the job"
    seconds, minutes, hours, days, months, weekdays = values
    both = texts[3].startswith("*") or texts[5].startswith("*")
    parts = (_times(_numbers(seconds), _numbers(minutes), _numbers(hours)), _days(days, weekdays, both=both))
    month = "" if len(months) == MONTH.size else f"in {_listed(_numbers(months), lambda n: MONTH_NAMES[n - 1])}"
    return ", ".join(part for part in (*parts, month) if part)


def _first(field: Field) -> int:
    return 0


def _numbers(values: Values) -> list[int]:
    return sorted(value for value in values if isinstance(value, int))


# Times of day in words.


def _times(seconds: Sequence[int], minutes: Sequence[int], hours: Sequence[int]) -> str:
    if seconds == [0]:
        return _minutes_and_hours(minutes, hours)
    each = _each("second", seconds, 60)
    if len(minutes) == MINUTE.size and len(hours) == HOUR.size:
        return each if each.startswith("every") else f"{each} of every minute"
    if len(minutes) == 1 and len(hours) <= TIMES_LISTED_MAX:
        return f"{each} of {_times_of_day(minutes, hours)}"
    minute = "every minute" if len(minutes) == MINUTE.size else f"minute {_listed(minutes)}"
    return f"{each} of {minute}{_of_hours(hours)}"


def _minutes_and_hours(minutes: Sequence[int], hours: Sequence[int]) -> str:
    if len(minutes) * len(hours) <= TIMES_LISTED_MAX:
        return f"at {_times_of_day(minutes, hours)}"
    each = _each("minute", minutes, MINUTE.size)
    if not each.startswith("every"):
        return f"{each}{_of_hours(hours)}"
    if len(hours) == HOUR.size:
        return each
    if _is_range(hours):
        return f"{each} from {hours[0]:02}:{minutes[0]:02} to {hours[-1]:02}:{minutes[-1]:02}"
    return f"{each}{_of_hours(hours)}"


def _times_of_day(minutes: Sequence[int], hours: Sequence[int]) -> str:
    return _joined([f"{hour:02}:{minute:02}" for hour in hours for minute in minutes])


def _each(unit: str, values: Sequence[int], size: int) -> str:
    """Return "every 5 minutes" for the values 0, 5, 10 … 55, and "every minute" for all values. List other values."""
    step = values[1] - values[0] if len(values) > 1 else size
    if len(values) == size:
        return f"every {unit}"
    if size % step == 0 and values == list(range(0, size, step)) and step < size:
        return f"every {step} {unit}s"
    return f"at {unit} {_listed(values)}"


def _of_hours(hours: Sequence[int]) -> str:
    for step, name in ((1, "every hour"), (2, "every second hour"), (3, "every third hour")):
        if hours == list(range(0, HOUR.size, step)):
            return f" of {name}"
    return f" of hour {_listed(hours)}"


# Days in words.


def _days(days: Values, weekdays: Values, *, both: bool) -> str:
    any_day, any_weekday = len(_numbers(days)) == DAY_OF_MONTH.size, len(_numbers(weekdays)) == DAY_OF_WEEK.size
    if any_day and any_weekday:
        return ""
    if any_weekday and both:
        return f"on {_days_of_month(days)}"
    if any_day and both:
        return f"on {_weekdays(weekdays)}"
    if both:
        return f"on {_days_of_month(days)}, if it is {_weekdays(weekdays, 'a ')}"
    return f"on {_days_of_month(days)} and on {_weekdays(weekdays, 'every ')}"


def _days_of_month(days: Values) -> str:
    numbers = _numbers(days)
    parts = [f"day {_listed(numbers)}"] if numbers else []
    parts += [text for value, text in (("L", "the last day"), ("31W", "the last weekday")) if value in days]
    return f"{' and '.join(parts)} of the month"


def _weekdays(weekdays: Values, article: str = "") -> str:
    """Return the names of weekdays. If there is only one name, prefix it with `article`, as in "a Monday"."""
    numbers = sorted((number - 1) % DAY_OF_WEEK.size for number in _numbers(weekdays))
    parts = [_listed(numbers, WEEKDAY_NAMES.__getitem__)] if numbers else []
    parts += [_special_weekday(value) for value in sorted(str(v) for v in weekdays if isinstance(v, str))]
    return (article if len(numbers) == 1 and len(parts) == 1 else "") + " and ".join(parts)


def _special_weekday(value: str) -> str:
    """Describe a parsed weekday value such as 5#2 (the second Friday) or L5 (the last Friday).

    Users write 5L in a cron expression, and the parser turns it into L5.
    """
    day, hash_sign, nth = value.partition("#")
    name = WEEKDAY_NAMES[(int(day.removeprefix("L")) - 1) % DAY_OF_WEEK.size]
    return f"the {_ORDINALS[int(nth)] if hash_sign else 'last'} {name} of the month"


# Lists in words.


def _is_range(values: Sequence[int]) -> bool:
    return len(values) > 1 and values[-1] - values[0] == len(values) - 1


def _listed(values: Sequence[int], name: Callable[[int], str] = str) -> str:
    """Return numbers in words. Three or more consecutive numbers become a range.

    >>> _listed([1, 2, 3, 7])
    '1 to 3 and 7'
    """
    runs: list[list[int]] = []
    for value in values:
        if runs and value == runs[-1][-1] + 1:
            runs[-1].append(value)
        else:
            runs.append([value])
    parts: list[str] = []
    for run in runs:
        parts += [name(run[0]) + " to " + name(run[-1])] if len(run) > 2 else [name(value) for value in run]
    return _joined(parts)


def _joined(parts: Sequence[str]) -> str:
    return f"{', '.join(parts[:-1])} and {parts[-1]}" if len(parts) > 1 else "".join(parts)


def _duration(duration_ms: int) -> str:
    """Return the words that follow "every", such as "minute", "5 minutes" or "1 hour 30 minutes"."""
    parts = []
    for unit, unit_ms in _UNITS_MS:
        number, duration_ms = divmod(duration_ms, unit_ms)
        parts += [(number, f"{unit}s" if number > 1 else unit)] if number else []
    return parts[0][1] if parts == [(1, parts[0][1])] else " ".join(f"{number} {unit}" for number, unit in parts)
