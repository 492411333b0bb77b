"""Reads the days of a calendar from a text file. Accepts the formats that spreadsheets and other programs write."""

from __future__ import annotations

import re
from datetime import date

from peercron.core.reasons import words
from peercron.core.schedule.calendars import WEEKDAYS, flaw_of_rule
from peercron.errors import ConfigError, Problem
from peercron.text.decoding import TextError, decode_text, with_newlines

_LONG_WEEKDAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
#: Matches a date that begins with the year, such as 2026-1-5, 2026/01/05 or 2026.01.05. A time may follow, but only
#: midnight, as in "2026-01-05 00:00:00".
_YEAR_FIRST = re.compile(r"(\d{4})([-/.])(\d{1,2})\2(\d{1,2})(?:[ T]00:00(?::00(?:\.0+)?)?Z?)?", re.ASCII)
#: Matches a date that begins with the day, such as "5.1.2026" or "5.1." (every year). Slashes are not accepted,
#: because 5/1/2026 means January 5 in some countries and May 1 in others.
_DAY_FIRST = re.compile(r"(\d{1,2})\. ?(\d{1,2})\. ?(\d{4})?", re.ASCII)
_RANGE = re.compile(r"\s*(?:\.\.|…|–)\s*")
_SEPARATOR = re.compile(r"[;,\t]")
#: Matches a cell that looks like a date, even an invalid one. It does not match names or counts that contain digits,
#: such as "2. Advent" or "8".
_LIKE_A_DATE = re.compile(r"\d+[-/.][\d/.-]*|(?!\d{4}\Z)(?=.*\d{4})\d.*", re.ASCII)
#: To count the days between two dates without a year, both are put into this year. It must have a February 29.
_LEAP_YEAR = 2024
#: Words in a table header which show that a column holds the last day of a range.
_LAST_DAY = re.compile(r"\b(?:end|to|until|till|last|bis|ende)\b", re.IGNORECASE)


def parse_rules(data: bytes, name: str) -> list[str]:
    r"""Return the rules of a calendar file. Ignores comments (#), and labels next to a date.

    Raises ConfigError, which lists every invalid line. `name` is the name of the file.

    >>> parse_rules(b"2026-12-25;Christmas Day\nSaturday", "holidays.csv")
    ['2026-12-25', 'sat']
    """
    try:
        lines = with_newlines(decode_text(data)).split("\n")
    except TextError as error:
        raise ConfigError([Problem(name, str(error))]) from None
    rules, problems, header = list[str](), list[Problem](), ""
    for number, line in enumerate(lines, 1):
        text = line.partition("#")[0].strip()
        if not rules and not problems and _is_header(text):
            header = text
            continue
        try:
            found = _rules_of_line(text, header)
        except ValueError as error:
            problems.append(Problem(f"{name}:{number}", str(error)))
            continue
        rules += found
        flaws = [flaw for rule in found if (flaw := flaw_of_rule(rule))]
        problems += [Problem(f"{name}:{number}", words(flaw)) for flaw in flaws]
    if problems:
        raise ConfigError(problems)
    return rules


def _is_header(text: str) -> bool:
    """Return whether a line is the header of a table: several cells, none with a digit or a weekday."""
    cells = [cell.strip() for cell in _SEPARATOR.split(text)]
    return (
        len(cells) > 1 and any(cells) and not any(re.search(r"\d", cell) or _rule(cell) in WEEKDAYS for cell in cells)
    )


def _rules_of_line(text: str, header: str) -> list[str]:
    """Return the rules in one line of a calendar file. A rule is a date, a range of dates or a weekday.

    Leaves out a weekday that only describes a date, as in "2026-04-03,Friday".
    Raises ValueError if it is unclear whether two dates are two single days or a range.
    """
    cells = [_rule(cell) for part in _SEPARATOR.split(text) if (cell := part.strip(" \"'"))]
    dates = [cell for cell in cells if _LIKE_A_DATE.fullmatch(cell)]
    if not dates:
        return cells if cells and cells[0] in WEEKDAYS else cells[:1]
    if cells[0] in WEEKDAYS and not header and not _describes(cells[0], dates):
        return cells
    is_range = len(dates) == 2 and (not flaw_of_rule("..".join(dates)) or all(map(_is_yearly, dates)))
    if is_range and (header or len(cells) > 2):
        return _first_and_last(dates[0], dates[1], header)
    return dates


def _is_yearly(rule: str) -> bool:
    """Return whether a rule is a day of each year, such as 12-25."""
    return len(rule) == len("12-25") and not flaw_of_rule(rule)


def _describes(weekday: str, dates: list[str]) -> bool:
    """Return whether a weekday only describes the date in the same line, as in "Friday, 2026-12-25"."""
    if len(dates) > 1 or flaw_of_rule(dates[0]) or not _YEAR_FIRST.fullmatch(dates[0]):
        return False
    return WEEKDAYS[date.fromisoformat(dates[0]).weekday()] == weekday


def _first_and_last(first: str, last: str, header: str) -> list[str]:
    """Return the rules for all days from `first` to `last`, the two dates of a table row.

    If there are days between the two dates, the row could mean a range or two single days. It counts as a range if
    both dates have a year and `header` has a column name such as "end". Otherwise raises ValueError.
    """
    is_yearly = _is_yearly(first)
    begin, end = (date.fromisoformat(f"{_LEAP_YEAR}-{day}" if is_yearly else day) for day in (first, last))
    days = (end - begin).days
    if 0 <= days <= 1:
        return [first, last][: days + 1]
    if is_yearly:
        raise ValueError(
            "has two dates without years; write each day on a line of its own, or, for a range, add the years"
        )
    if _LAST_DAY.search(header):
        return [f"{first}..{last}"]
    raise ValueError(
        f"has two dates; write {first}..{last} if they are the first and the last day of a range; otherwise write "
        "each day on a line of its own"
    )


def _rule(text: str) -> str:
    """Convert a date, a range or a weekday to the form that the cluster stores. Other text is returned as it is."""
    word = text.lower().removesuffix("s")
    if word in _LONG_WEEKDAYS:
        return WEEKDAYS[_LONG_WEEKDAYS.index(word)]
    if word in WEEKDAYS:
        return word
    return "..".join(_date(part) for part in _RANGE.split(text))


def _date(text: str) -> str:
    if found := _YEAR_FIRST.fullmatch(text):
        return f"{found[1]}-{int(found[3]):02}-{int(found[4]):02}"
    if found := _DAY_FIRST.fullmatch(text):
        return f"{found[3]}-" * bool(found[3]) + f"{int(found[2]):02}-{int(found[1]):02}"
    return text
