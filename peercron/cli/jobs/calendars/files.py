"""Reads the days of a calendar from a text file. Accepts the formats that spreadsheets and other programs write."""

from __future__ import annotations

import csv
import re
from dataclasses import dataclass
from datetime import date

from peercron.cli.jobs.calendars.ics_options import IcsOptions
from peercron.cli.jobs.calendars.rule_limit import fitted
from peercron.core.limits import CALENDAR_RULES_MAX
from peercron.core.reasons import words
from peercron.core.schedule.calendars import WEEKDAYS, flaw_of_rule
from peercron.errors import ConfigError, Problem
from peercron.system.text.decoding import TextError, decode_text, with_newlines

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
_LAST_DAY = re.compile(r"\b(?:end(?:s|ing|date|datum)?|to|until|till|through|thru|last|bis|ende)\b")
#: Words in a table header which show that the dates of a column are about the row, and are no days of the calendar.
_OF_THE_ROW = re.compile(
    r"\b(?:updated?|modified|changed|edited|created|added|approved|published|(?:time|dt)?stamp"
    r"|stand|ge[äa]e?ndert|aktualisiert|erstellt)\b"
)
_ICS = re.compile(rb"\A\W*BEGIN:VCALENDAR", re.IGNORECASE)
#: How the files of spreadsheet programs begin: .xlsx and .ods, and .xls.
_WORKBOOKS = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
#: Matches the break in a long line of iCalendar.
_FOLD = re.compile(rb"\r?\n[ \t]")
#: Matches the gap between two words of a column name, as in end_date and endDate.
_WORD_GAP = re.compile(r"_|(?<=[a-z])(?=[A-Z])")


@dataclass(frozen=True, slots=True)
class _Header:
    """The header of a table."""

    separator: str
    #: The names of the columns, in lower case and with spaces between their words.
    names: tuple[str, ...]

    def cells(self, line: str) -> list[str]:
        """Return the cells of a line. A # inside a cell begins a comment only if the columns do not fit otherwise."""
        cells = _split(line, self.separator)
        if len(cells) != len(self.names):
            cells = _split(line.partition("#")[0], self.separator)
        return [cell.partition("#")[0].strip(" \"'\t") for cell in cells]

    def columns(self, words: re.Pattern[str]) -> list[int]:
        return [n for n, name in enumerate(self.names) if words.search(name)]


def read_calendar(data: bytes, name: str, options: IcsOptions | None = None) -> tuple[list[str], list[str]]:
    """Return the rules of a calendar file in any format, and notes for the user. Raises ConfigError."""
    options = options or IcsOptions()
    text = _decoded(data, name).strip()
    if text.startswith("<"):
        raise ConfigError([Problem(name, "is a web page or XML, not a calendar; download the file itself")])
    if not text.upper().startswith("BEGIN:VCALENDAR"):
        if "BEGIN:VEVENT" in text:
            raise ConfigError([Problem(name, "has events of iCalendar, but its first line must be BEGIN:VCALENDAR")])
        if options.zone or options.ignore or options.observances:
            raise ConfigError([Problem(name, "is no .ics file, so --tz, --ignore and --observances do not apply")])
        return _within_limit(parse_rules(data, name), options.today)
    try:
        from peercron.cli.jobs.calendars.ics_files import read_ics
    except ModuleNotFoundError as error:
        advice = "install the extra ics, in a checkout of peercron: pip install '.[ics]'"
        raise ConfigError([Problem(name, f"is an .ics file, which needs the module {error.name}; {advice}")]) from None
    return read_ics(text, name, options)


def _decoded(data: bytes, name: str) -> str:
    """Return the text of a file, with plain line ends. Raises ConfigError."""
    is_ics = _ICS.search(data) is not None
    try:
        return with_newlines(decode_text(_FOLD.sub(b"", data) if is_ics else data))  # a fold may split a character
    except TextError as error:
        if data.startswith(_WORKBOOKS):
            raise ConfigError([Problem(name, "is a workbook or an archive; save the days as CSV")]) from None
        raise ConfigError([Problem(name, str(error))]) from None


def _within_limit(rules: list[str], today: date) -> tuple[list[str], list[str]]:
    """Return the rules as they are if a calendar may have so many. Otherwise fewer, and notes on what they lack."""
    if len(rules) <= CALENDAR_RULES_MAX:
        return rules, []
    lasting = {rule for rule in rules if rule in WEEKDAYS or _is_yearly(rule)}
    ranges = (rule.split("..") for rule in rules if rule not in lasting)
    dated = [(date.fromisoformat(days[0]), date.fromisoformat(days[-1])) for days in ranges]
    return fitted(lasting, dated, today)[:2]


def parse_rules(data: bytes, name: str) -> list[str]:
    r"""Return the rules of a calendar file. Ignores comments (#), and labels next to a date.

    Raises ConfigError, which lists every invalid line. `name` is the name of the file.

    >>> parse_rules(b"2026-12-25;Christmas Day\nSaturday", "holidays.csv")
    ['2026-12-25', 'sat']
    """
    lines = _decoded(data, name).split("\n")
    rules, problems = list[str](), list[Problem]()
    header: _Header | None = None
    for number, line in enumerate(lines, 1):
        text = line.partition("#")[0].strip()
        if not rules and not problems and _is_header(text):
            separator = max(";,\t", key=text.count)
            header = _Header(separator, tuple(_WORD_GAP.sub(" ", name).lower() for name in _split(text, separator)))
            continue
        try:
            found = _rules_of_row(line, header) if header and text else _rules_of_line(text, in_table=False)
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


def _split(line: str, separator: str) -> list[str]:
    try:
        return next(csv.reader([line], delimiter=separator, skipinitialspace=True), [])
    except csv.Error:  # a cell is too long, or has a NUL
        return line.split(separator)


def _rules_of_row(line: str, header: _Header) -> list[str]:
    """Return the rules in one row of a table. Raises ValueError if its days are unclear."""
    cells = header.cells(line)
    if any(cells[len(header.names) :]):  # a name has an unquoted separator, so the columns have moved
        return _rules_of_line(line.partition("#")[0], in_table=True)
    ignored = header.columns(_OF_THE_ROW)
    filled = {n: _rule(cell) for n, cell in enumerate(cells) if cell and n not in ignored}
    dates = [n for n, cell in filled.items() if _LIKE_A_DATE.fullmatch(cell)]
    ends = [n for n in header.columns(_LAST_DAY) if n in filled]
    starts = [n for n in dates if n not in ends]
    if ends and len(starts) == 1:
        end = [n for n in ends if n in dates] or ends  # "End Time" may stand beside "End Date"
        if len(end) == 1 and (end[0] in dates or _is_last_day(header.names[end[0]])):
            return _first_and_last(filled[starts[0]], filled[end[0]], is_range=True)
    if dates and not starts and _is_last_day(header.names[dates[0]]) and len(dates) == 1 and _has_first_day(header):
        raise ValueError(f"has a last day, {filled[dates[0]]}, but no first day")
    return _rules_of_line(";".join(cells[n] for n in filled), in_table=True)


def _is_last_day(name: str) -> bool:
    """Return whether a column must hold a last day, unlike "end time" or "applies to"."""
    return _LAST_DAY.fullmatch(re.sub(r"\b(?:date|day|datum|tag)\b", "", name).strip()) is not None


def _has_first_day(header: _Header) -> bool:
    return any(re.search(r"\b(?:start|begin|from|first|von)", name) for name in header.names)


def _rules_of_line(text: str, *, in_table: bool) -> list[str]:
    """Return the rules in one line of a calendar file. A rule is a date, a range of dates or a weekday.

    Leaves out a weekday that only describes a date, as in "2026-04-03,Friday".
    Raises ValueError if it is unclear whether its dates are single days or a range.
    """
    cells = [_rule(cell) for part in _SEPARATOR.split(text) if (cell := part.strip(" \"'"))]
    dates = [cell for cell in cells if _LIKE_A_DATE.fullmatch(cell)]
    if not dates:
        return cells if cells and cells[0] in WEEKDAYS else cells[:1]
    if cells[0] in WEEKDAYS and not in_table and not _describes(cells[0], dates):
        return cells
    is_list = not in_table and len(cells) == len(dates)
    if is_list or len(dates) == 1 or any(map(flaw_of_rule, dates)):
        return dates
    if len(dates) > 2 or any(".." in each for each in dates):
        raise ValueError(
            f"has {len(dates)} dates; if two of them are the first and the last day, name their columns start and end "
            "in a header; otherwise write each day on a line of its own"
        )
    return _first_and_last(dates[0], dates[1], is_range=False)


def _is_yearly(rule: str) -> bool:
    """Return whether a rule is a day of each year, such as 12-25."""
    return len(rule) == len("12-25") and not flaw_of_rule(rule)


def _describes(weekday: str, dates: list[str]) -> bool:
    """Return whether a weekday only describes the date in the same line, as in "Friday, 2026-12-25"."""
    if len(dates) > 1 or flaw_of_rule(dates[0]) or not _YEAR_FIRST.fullmatch(dates[0]):
        return False
    return WEEKDAYS[date.fromisoformat(dates[0]).weekday()] == weekday


def _first_and_last(first: str, last: str, *, is_range: bool) -> list[str]:
    """Return the rules for all days from `first` to `last`, the two dates of a table row.

    If there are days between the two dates, the row could mean a range or two single days. It counts as a range if
    both dates have a year and the header says so (`is_range`). Otherwise raises ValueError. An invalid date is
    returned as it is, so that the caller reports it.
    """
    if invalid := [each for each in (first, last) if flaw_of_rule(each)]:
        return invalid
    is_yearly = _is_yearly(first)
    if is_yearly != _is_yearly(last) or not all(re.fullmatch(r"[\d-]+", each) for each in (first, last)):
        raise ValueError(f"has {first} and {last}; write the first and the last day as two dates with their years")
    begin, end = (date.fromisoformat(f"{_LEAP_YEAR}-{day}" if is_yearly else day) for day in (first, last))
    days = (end - begin).days
    if 0 <= days <= 1:
        return [first, last][: days + 1]
    if is_yearly:
        raise ValueError(
            "has two dates without years; write each day on a line of its own, or, for a range, add the years"
        )
    if is_range and days < 0:
        raise ValueError(f"ends on {last}, before its first day {first}; correct one of the two dates")
    if is_range:
        return [f"{first}..{last}"]
    raise ValueError(
        f"has two dates; write {min(first, last)}..{max(first, last)} if they are the first and the last day of a "
        "range; otherwise write each day on a line of its own"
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
