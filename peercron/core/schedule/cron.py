"""Cron expressions: parse them into times of day and days. The package croniter finds the days.

An expression has five fields (minute, hour, day-of-month, month, day-of-week) as in Debian's cron, or six with seconds
first, or is a word such as `@daily`. Extensions: `L` and `LW` (last day and last weekday of the month), `5L` (last
Friday), `MON#2` (second Monday), `N/step` (from N to the end of the field), and `H`, `H(a-b)`, `H/step`, `H(a-b)/step`.
`H` stands for a number from a hash of the job's uid, so that many jobs spread over the hour and each keeps its time.
A range whose end is smaller than its start wraps around (`22-6`, `FRI-MON`), and its step counts on across the end.

If day-of-month or day-of-week starts with `*`, a day must match both fields. Otherwise, one of them is enough.

The fields for days and months become one or more simpler expressions for croniter. A day matches if it matches one of
these expressions.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from hashlib import blake2b
from itertools import product

from peercron.core.schedule.times_of_day import TimesOfDay
from peercron.core.struct_rows import as_struct
from peercron.first_use import lazy_pattern
from peercron.units import counted

EXPRESSION_LENGTH_MAX = 1_024

NICKNAMES = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}

#: The croniter expression that matches every day. The module `slots` recognizes it and skips calling croniter.
EVERY_DAY = "0 0 * * *"


class ExpressionError(ValueError):
    """The cron expression is invalid. The message is `problem`, followed by `advice`.

    `advice` says what is accepted, and callers can replace it with a better hint. It is empty if `problem` already says
    what to do.
    """

    def __init__(self, problem: str, advice: str = "") -> None:
        super().__init__(f"{problem}; {advice}" if advice else problem)
        self.problem = problem
        self.advice = advice


@as_struct
class Field:
    """A field of an expression. `high` is the largest accepted number, `size` the number of distinct values."""

    name: str
    low: int
    high: int
    size: int
    #: The largest value of an `H` without a step. For day-of-month it is 28, because every month has that day.
    spread_high: int
    accepts: str
    names: tuple[str, ...] = ()

    def number(self, text: str) -> int | None:
        """Return the value of a number or a name, or None if the field has no such value."""
        if text in self.names:
            return self.low + self.names.index(text)
        if not text.isdecimal() or not self.low <= int(text) <= self.high:
            return None
        return int(text)

    def wrapped(self, first: int, last: int, step: int) -> list[range]:
        """Return the values of a range that wraps around: those up to the end of the field, and those after it.

        An empty part is left out. Sunday counts once, although it has two numbers.

        >>> [list(part) for part in HOUR.wrapped(20, 6, 3)]
        [[20, 23], [2, 5]]
        """
        before = range(first, self.low + self.size, step)
        after = range(first + len(before) * step - self.size, last + 1, step)
        return [part for part in (before, after) if part]


_STEPS = "lists, ranges (1-5), steps (*/5) and H"
_WEEKDAYS = ("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT")
_MONTHS = ("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC")
SECOND = Field("second", 0, 59, 60, 59, f"0-59, {_STEPS}")
MINUTE = Field("minute", 0, 59, 60, 59, f"0-59, {_STEPS}")
HOUR = Field("hour", 0, 23, 24, 23, f"0-23, {_STEPS}")
DAY_OF_MONTH = Field("day-of-month", 1, 31, 31, 28, f"1-31, L (the last day), LW (the last weekday), {_STEPS}")
MONTH = Field("month", 1, 12, 12, 12, f"1-12 or JAN-DEC, {_STEPS}", _MONTHS)
DAY_OF_WEEK = Field(
    "day-of-week", 0, 7, 7, 6, f"0-7 or SUN-SAT, 5L (the last Friday), FRI#2 (the second Friday), {_STEPS}", _WEEKDAYS
)
FIELDS = (SECOND, MINUTE, HOUR, DAY_OF_MONTH, MONTH, DAY_OF_WEEK)

#: A function that picks a number (0 or more) for the `H` in a field. The same job and field always get the same number.
Pick = Callable[[Field], int]
#: The values of a field: numbers, and special days in croniter's syntax.
Values = set[int | str]


@as_struct
class Expression:
    """A parsed expression. A day matches if it matches one of the croniter expressions in `days`."""

    times: TimesOfDay
    days: tuple[str, ...]
    #: True if neither the minute field nor the hour field begins with `*`. When daylight saving time begins or ends,
    #: such an expression is treated as a fixed time of day. All others are treated as intervals.
    fixed_time: bool


def parse(text: str, pick: Pick) -> Expression:
    """Parse an expression. Raises ExpressionError.

    >>> parse("30 2 * * MON-FRI", lambda field: 0).days
    ('0 0 * * 1,2,3,4,5',)
    """
    values, (_, minute, hour, day, _, weekday) = read_values(text, pick)
    seconds, minutes, hours = (tuple(sorted(v for v in each if isinstance(v, int))) for each in values[:3])
    return Expression(
        TimesOfDay(hours, minutes, seconds),
        _calendars(*values[3:], both=day.startswith("*") or weekday.startswith("*")),
        fixed_time=not minute.startswith("*") and not hour.startswith("*"),
    )


def read_values(text: str, pick: Pick) -> tuple[list[Values], list[str]]:
    """Return two lists: the values of each of the six fields, and the text of each field in upper case.

    Both lists begin with the field for seconds. Raises ExpressionError.
    """
    columns = _columns(text)
    values = [_read_field(field, column, pick) for field, column in zip(FIELDS, columns, strict=True)]
    return values, [column.text for column in columns]


def unwrapped(text: str) -> str:
    """Return an expression with the same times in which no range wraps around. All other text stays as it is.

    >>> unwrapped("0 22-6 * * fri-mon/2"), unwrapped("0  8-18 * * mon-fri")
    ('0 22-23,0-6 * * 5,0', '0  8-18 * * mon-fri')
    """
    count = len(_BLANK_SEPARATED.findall(text))
    if "-" not in text or count not in (5, 6) or len(text) > EXPRESSION_LENGTH_MAX:
        return text
    fields = iter(FIELDS[-count:])

    def column(found: re.Match[str]) -> str:
        field = next(fields)
        return ",".join(unwrapped_term(field, term) for term in found[0].split(","))

    return _BLANK_SEPARATED.sub(column, text)


def unwrapped_term(field: Field, term: str) -> str:
    """Return a range that wraps around as a list that every cron reads. Any other term stays as it is."""
    found = _TERM.fullmatch(term.upper())
    if found is None or found["high"] is None:
        return term
    first, last, step = field.number(found["low"]), field.number(found["high"]), int(found["step"] or 1)
    if first is None or last is None or first <= last or step == 0:
        return term
    return ",".join(map(_range_text, field.wrapped(first, last, step)))


def _range_text(values: range) -> str:
    if len(values) == 1:
        return str(values[0])
    return f"{values[0]}-{values[-1]}" + f"/{values.step}" * (values.step > 1)


def picks_by_uid(text: str) -> bool:
    """Return whether the expression has an `H`, so that its times depend on the uid of the job."""
    return _PICKS.search(text) is not None


def pick_for(uid: str) -> Pick:
    """Return the function that chooses a number for each `H` in the cron expression of this job."""
    return partial(_hash, uid)


def _hash(uid: str, field: Field) -> int:
    return int.from_bytes(blake2b(f"{field.name} {uid}".encode(), digest_size=8).digest())


@as_struct
class _Column:
    text: str
    #: Position in the user's text, counted from 1.
    at: int


#: Matches a single value (`5`, `MON`), a range (`1-5`) or `*`. Each of them may be followed by a step (`/2`).
_TERM = lazy_pattern(r"(?:\*|(?P<low>[0-9]+|[A-Z]{3})(?:-(?P<high>[0-9]+|[A-Z]{3}))?)(?:/(?P<step>[0-9]+))?")
_SPREAD = lazy_pattern(r"H(?:\((?P<low>[0-9]+)-(?P<high>[0-9]+)\))?(?:/(?P<step>[0-9]+))?")
_NTH_WEEKDAY = lazy_pattern(r"(?P<day>[0-9]+|[A-Z]{3})#0*(?P<nth>[1-5])")
_LAST_WEEKDAY = lazy_pattern(r"(?P<day>0*[0-7])L")
_RANDOM = lazy_pattern(r"R(?:\(.*\))?(?:/[0-9]+)?")
_PICKS = lazy_pattern(r"(?<![A-Za-z])[Hh](?![A-Za-z])")
_BLANK_SEPARATED = lazy_pattern(r"[^ \t]+")


def _columns(text: str) -> list[_Column]:
    if len(text) > EXPRESSION_LENGTH_MAX:
        raise ExpressionError(f"expression: {len(text)} characters are too many; at most {EXPRESSION_LENGTH_MAX}")
    if not text.isascii():
        raise ExpressionError(f"expression: {text!r} has characters outside ASCII", "write plain letters and digits")
    word = text.strip(" \t")
    if word.startswith("@"):
        text = _spelled_out(word)
    found = [_Column(match.group().upper(), match.start() + 1) for match in _BLANK_SEPARATED.finditer(text)]
    if len(found) == 5:
        return [_Column("0", 0), *found]
    if len(found) != 6:
        raise ExpressionError(
            f"expression: {text!r} has {counted(len(found), 'field')}",
            "write five (minute hour day-of-month month day-of-week), six with seconds first, or one of "
            + " ".join(NICKNAMES),
        )
    return found


def _spelled_out(word: str) -> str:
    expression = NICKNAMES.get(word.lower())
    if expression is None:
        if word.lower() == "@reboot":
            raise ExpressionError(
                f"expression: {word!r}: a cluster does not boot, only its machines do; use a systemd unit"
            )
        raise ExpressionError(f"expression: {word!r} is not accepted; write one of {' '.join(NICKNAMES)}")
    return expression


def _read_field(field: Field, column: _Column, pick: Pick) -> Values:
    values: Values = set()
    at = column.at
    for term in column.text.split(","):
        values |= _read_term(field, _Column(term, at), pick)
        at += len(term) + 1
    return values


def _read_term(field: Field, term: _Column, pick: Pick) -> Values:
    if spread := _SPREAD.fullmatch(term.text):
        return set(_spread(field, term, spread, pick))
    if special := _special_day(field, term.text):
        return {special}
    if plain := _TERM.fullmatch(term.text):
        found = _range(field, term, plain)
        return {value % 7 for value in found} if field is DAY_OF_WEEK else set(found)
    if _RANDOM.fullmatch(term.text):
        raise _refusal(field, term, "R would give each node a different time; write H")
    raise _refusal(field, term)


def _special_day(field: Field, text: str) -> str | None:
    """Translate a special day (`L`, `LW`, `5L`, `FRI#2`) into croniter's syntax. Return None for any other text."""
    if field is DAY_OF_MONTH and text == "L":
        return "L"
    if field is DAY_OF_MONTH and text == "LW":
        return "31W"  # for croniter, this is the last workday (Monday to Friday) of the month
    if field is not DAY_OF_WEEK:
        return None
    if nth := _NTH_WEEKDAY.fullmatch(text):
        day = field.number(nth["day"])
        return None if day is None else f"{day % 7}#{nth['nth']}"
    last = _LAST_WEEKDAY.fullmatch(text)
    return f"L{int(last['day']) % 7}" if last else None


def _range(field: Field, term: _Column, found: re.Match[str]) -> Sequence[int]:
    if found["low"] is None:
        low, high = field.low, field.high
    else:
        low = _number(field, term, found["low"])
        # `N/step` continues to the end of the field. `N` alone is a single value.
        high = _number(field, term, found["high"]) if found["high"] else field.high if found["step"] else low
    step = _step(field, term, found["step"])
    if high < low:
        return [value for part in field.wrapped(low, high, step) for value in part]
    return range(low, high + 1, step)


def _spread(field: Field, term: _Column, found: re.Match[str], pick: Pick) -> range:
    low, high = field.low, field.spread_high
    if found["low"] is not None:
        ends = field.number(found["low"]), field.number(found["high"])
        if ends[0] is None or ends[1] is None or not low <= ends[0] <= ends[1] <= high:
            raise _refusal(field, term, f"the range of H must be inside {low}-{high}, and cannot wrap around")
        low, high = ends[0], ends[1]
    if found["step"] is None:
        chosen = low + pick(field) % (high - low + 1)
        return range(chosen, chosen + 1)
    step = _step(field, term, found["step"])
    start = low + pick(field) % min(step, high - low + 1)
    end = high if found["low"] is not None else field.low + field.size - 1
    return range(start, end + 1, step)


def _number(field: Field, term: _Column, text: str) -> int:
    value = field.number(text)
    if value is None:
        raise _refusal(field, term)
    return value


def _step(field: Field, term: _Column, text: str | None) -> int:
    step = 1 if text is None else int(text)
    if not 1 <= step <= field.size:
        problem = _refusal(field, term, f"the field takes a step of 1-{field.size}").problem
        is_interval = step > 0 and field is not MONTH  # months differ in length, and `every` ends at a year
        raise ExpressionError(problem, "for a longer interval, use `every` instead of `schedule`" * is_interval)
    return step


def _refusal(field: Field, term: _Column, why: str = "") -> ExpressionError:
    problem = f"{field.name}: {term.text!r} (column {term.at}) is not accepted"
    return ExpressionError(f"{problem}: {why}") if why else ExpressionError(problem, f"write {field.accepts}")


def _calendars(days: Values, months: Values, weekdays: Values, *, both: bool) -> tuple[str, ...]:
    """Return croniter expressions for the matching days. A day matches if it matches one of them.

    `both` is True if a day must match both `days` and `weekdays`, and False if one of the two is enough. croniter is
    set up to require both, so in the second case `days` and `weekdays` get separate expressions.

    croniter accepts only one kind of value in a field: numbers, `31W`, or values like `1#2`. So each kind gets an
    expression of its own.
    """
    month = _listed(months, full=12)
    day_texts = _by_kind(days, full=31)
    weekday_texts = _by_kind(weekdays, full=7)
    if both:
        pairs: Iterable[tuple[str, str]] = product(day_texts, weekday_texts)
    else:
        pairs = [*((day, "*") for day in day_texts), *(("*", weekday) for weekday in weekday_texts)]
    return tuple(f"0 0 {day} {month} {weekday}" for day, weekday in pairs)


def _by_kind(values: Values, *, full: int) -> list[str]:
    plain: Values = {value for value in values if isinstance(value, int) or value == "L"}
    nearest: Values = {value for value in values if value == "31W"}
    counted = values - plain - nearest
    return [_listed(kind, full=full) for kind in (plain, nearest, counted) if kind]


def _listed(values: Values, *, full: int) -> str:
    """Return the values as a list in croniter's syntax, or `*` if they include all `full` numbers of the field.

    >>> _listed({3, 1, "L"}, full=31)
    '1,3,L'
    """
    numbers = sorted(value for value in values if isinstance(value, int))
    others = sorted(value for value in values if isinstance(value, str))
    return "*" if len(numbers) == full else ",".join(map(str, [*numbers, *others]))
