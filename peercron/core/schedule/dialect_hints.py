"""Recognizes schedules as other products write them, and translates them.

Several dialects look alike, but count the days of the week differently. So a translation is only a suggestion in a
message. The message shows what the translation means, and the user decides.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from peercron.core.schedule.cron import EXPRESSION_LENGTH_MAX, NICKNAMES, ExpressionError
from peercron.core.schedule.in_words import cron_in_words

_SHORT_UNITS = {"second": "s", "sec": "s", "minute": "m", "min": "m", "hour": "h", "day": "d", "week": "w"}
_INTERVAL = re.compile(rf"(?:rate\(|every )\s*(?:(\d{{1,6}}) ?)?({'|'.join(_SHORT_UNITS)})s?\)?")
_GO_INTERVAL = re.compile(r"@every\s+(\S+)")
_AWS = re.compile(r"cron\((.*)\)")
#: systemd: "02:30", "*-*-* 02:30:00", "Mon..Fri 02:30".
_SYSTEMD = re.compile(r"(?:([a-z]{3}(?:(?:\.\.|,)[a-z]{3})*) )?(?:\*-\*-\* )?(\d{1,2}):(\d\d)(?::00)?")
#: Matches the number of a weekday. A number after `/` (a step) or `#` (a week of the month) does not match.
_WEEKDAY_NUMBER = re.compile(r"(?<![#/\d])[1-7](?!\d)")
_LONG_NAME = re.compile(r"\b([A-Z]{3})[A-Z]+\b")
#: Characters that word processors and web pages write instead of hyphens, stars, spaces and commas.
_TYPOGRAPHIC = str.maketrans({"–": "-", "—": "-", "−": "-", "‑": "-", "∗": "*", "＊": "*", "\u00a0": " ", "，": ","})
_YEAR = re.compile(r"\*|[12]\d{3}(?:[-,/]\d+)*")


def translation(text: str) -> str:
    """Return a hint that says what to write instead of an invalid expression, or "" if there is no hint.

    >>> translation("0 0 12 ? * 2-6")
    "it looks like Quartz; write '0 0 12 * * 1-5': at 12:00, on Monday to Friday"
    """
    if len(text) > EXPRESSION_LENGTH_MAX:
        return ""
    word = " ".join(text.lower().split())
    if found := _GO_INTERVAL.fullmatch(word):
        return f'write every = "{found[1]}"'
    if found := _INTERVAL.fullmatch(word):
        return f'write every = "{found[1] or 1}{_SHORT_UNITS[found[2]]}"'
    for source, expression in _candidates(word):
        try:
            words = cron_in_words(expression)
        except ExpressionError:
            continue
        return f"{source}write {expression!r}: {words}"
    return ""


def _candidates(word: str) -> Iterator[tuple[str, str]]:
    """Yield possible translations as pairs (prefix of the hint, cron expression). The most certain one comes first."""
    plain = word.translate(_TYPOGRAPHIC)
    if f"@{word}" in NICKNAMES:
        yield "", f"@{word}"
    if found := _SYSTEMD.fullmatch(plain):
        weekdays = (found[1] or "*").replace("..", "-").upper()
        yield "it looks like systemd; ", f"{int(found[3])} {int(found[2])} * * {weekdays}"
    if found := _AWS.fullmatch(plain):
        yield from _aws(found[1].upper().split())
        return
    fields = plain.upper().split()
    if "?" in fields:
        yield from _with_question_mark(fields)
    elif len(fields) == 7 and _YEAR.fullmatch(fields[6]):
        yield _quartz(fields)
    if len(fields) == 6 and fields[5].isdecimal():
        yield "the seconds come first; ", " ".join([fields[5], *fields[:5]])
    if len(fields) == 6 and _YEAR.fullmatch(fields[5]):
        yield "there is no field for the year; ", " ".join(fields[:5])
    if len(fields) > 5 and re.search(r"[/.][A-Z]", " ".join(fields[5:])):
        yield "the command belongs in the key `shell`; ", " ".join(fields[:5])
    yield "", _LONG_NAME.sub(r"\1", " ".join(fields))


def _with_question_mark(fields: list[str]) -> Iterator[tuple[str, str]]:
    """Translate an expression that contains `?`, which means "any day".

    The position of the `?` shows the dialect, because Quartz begins with the seconds and AWS with the minutes.
    """
    if len(fields) in (6, 7) and "?" in (fields[3], fields[5]):
        yield _quartz(fields)
    elif len(fields) == 6:
        yield from _aws(fields)
    else:
        yield "", " ".join(fields).replace("?", "*")


def _quartz(fields: list[str]) -> tuple[str, str]:
    """Translate the fields of Quartz: second, minute, hour, day, month, weekday and perhaps the year."""
    expression = " ".join([*fields[:5], _from_sunday_1(fields[5])]).replace("?", "*")
    return f"it looks like Quartz{_without_year(*fields[6:])}; ", expression


def _aws(fields: list[str]) -> Iterator[tuple[str, str]]:
    """Translate the fields of AWS: minute, hour, day, month, weekday and year."""
    if len(fields) == 6 and _YEAR.fullmatch(fields[5]):
        expression = " ".join([*fields[:4], _from_sunday_1(fields[4])]).replace("?", "*")
        yield f"it looks like AWS{_without_year(fields[5])}; ", expression


def _without_year(year: str = "*") -> str:
    return "" if year == "*" else ", but there is no field for the year here"


def _from_sunday_1(weekdays: str) -> str:
    """Convert the numbers of weekdays: Sunday is 1 in `weekdays`, and 0 in the result."""
    return _WEEKDAY_NUMBER.sub(lambda found: str(int(found[0]) - 1), weekdays)
