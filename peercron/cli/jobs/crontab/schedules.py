"""Reads the schedule of a crontab line as Debian's cron does, and translates it to peercron's syntax."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from peercron.core.model.triggers import CronTrigger
from peercron.core.schedule.cron import (
    DAY_OF_MONTH,
    DAY_OF_WEEK,
    EXPRESSION_LENGTH_MAX,
    HOUR,
    MINUTE,
    MONTH,
    NICKNAMES,
    Field,
    unwrapped_term,
)
from peercron.formats.jobspec.schedules.dialect_hints import check_with_hints

SHORTHANDS = "@yearly, @annually, @monthly, @weekly, @daily, @midnight and @hourly"
_FIELDS = (MINUTE, HOUR, DAY_OF_MONTH, MONTH, DAY_OF_WEEK)
_DAY_FIELDS = (DAY_OF_MONTH, DAY_OF_WEEK)
_TERM = re.compile(r"(?:\*|(?P<low>[0-9A-Za-z]+)(?:-(?P<high>[0-9A-Za-z]+))?)(?:/(?P<step>[0-9]+))?")
#: Syntax of other schedulers that Debian's cron does not know. Each entry is a pattern and the advice for the user.
_FOREIGN = (
    (re.compile(r"\?"), "write * instead of ?"),
    (re.compile(r"[Hh](\(.*\))?(/\d+)?"), "H is known to Jenkins and peercron, not to cron; write a number"),
    (re.compile(r"\S+~\S*|~\S+"), "Debian's cron does not know random times (~); write a number"),
    (re.compile(r"\d*[LlWw]+|\w+#\d"), "L, W and # are not known to cron; a job in a jobs.toml can have L and #"),
)


@dataclass(frozen=True, slots=True)
class Schedule:
    """The schedule of a crontab line, in the form that peercron accepts."""

    #: The cron expression. It is empty if the schedule cannot be imported; `problem` then says why.
    expression: str = ""
    #: Effects that the writer of the line may not have intended. They are the same under cron.
    remarks: tuple[str, ...] = ()
    problem: str = ""
    #: True: Debian's cron refuses the line, too, and so ignores the whole file.
    refused: bool = False
    #: True: cron accepts the schedule, but no date matches it.
    never: bool = False


class _FieldError(ValueError):
    """A field cannot be imported. `refused` is True if Debian's cron does not accept it either."""

    def __init__(self, message: str, *, refused: bool = True) -> None:
        self.refused = refused
        super().__init__(message)


def read_schedule(written: str) -> Schedule:
    """Read five fields, or a shorthand such as @daily.

    >>> read_schedule("*/90 * * * *").remarks
    ("minute: '*/90' matches only 0: the step is larger than the range",)
    """
    if written.startswith("@"):
        return _shorthand(written)
    texts: list[str] = []
    remarks: list[str] = []
    problems: list[tuple[str, bool]] = []
    fields = dict(zip(_FIELDS, written.split(" "), strict=True))
    has_alternatives = not any(fields[field].startswith("*") for field in _DAY_FIELDS)
    for field, text in fields.items():
        try:
            terms = list(_terms(field, text, is_alternative=has_alternatives and field in _DAY_FIELDS))
        except _FieldError as error:
            problems.append((f"{field.name}: {error}", error.refused))
            continue
        texts.append(",".join(term for term, _ in terms))
        remarks += [f"{field.name}: {remark}" for _, remark in terms if remark]
    if problems:
        return Schedule(problem=problems[0][0], refused=any(refused for _, refused in problems))
    expression = " ".join(texts)
    problem = check_with_hints(CronTrigger(expression))
    if problem and len(expression) > EXPRESSION_LENGTH_MAX:
        return Schedule(problem=problem)
    # Every field is valid here, so the only problem left is that no date matches.
    return Schedule(expression, tuple(remarks), never=problem is not None)


def _shorthand(written: str) -> Schedule:
    if written == "@reboot":
        return Schedule(
            problem="@reboot: a cluster does not boot, only its machines do; use a systemd unit on that machine"
        )
    if written not in NICKNAMES:
        return Schedule(problem=f"{written} is unknown to cron; use one of {SHORTHANDS}", refused=True)
    return Schedule(written)


def _terms(field: Field, text: str, *, is_alternative: bool) -> Iterator[tuple[str, str]]:
    """Translate a field of a crontab line to peercron's syntax. Raises _FieldError if peercron does not accept a term.

    Yields each comma-separated term with a remark for users, or with "" if there is nothing to remark.
    `is_alternative`: the field is a day field, and a day may match the other one instead.
    """
    if not text.isascii():
        other = next(character for character in text if not character.isascii())
        raise _FieldError(
            f"{text!r} has the character U+{ord(other):04X}; type the blanks and digits again", refused=_refused(text)
        )
    for term in text.split(","):
        found = _TERM.fullmatch(term)
        if found is None:
            raise _unknown(field, term)
        yield _range(field, term, found, is_alone=term == text and not is_alternative)


def _range(field: Field, term: str, found: re.Match[str], *, is_alone: bool) -> tuple[str, str]:
    step = found["step"]
    if step is not None and int(step) == 0:
        raise _FieldError(f"{term!r} must have a step of at least 1")
    if found["low"] is None:
        low, high = field.low, field.high
    else:
        low = _number(field, term, found["low"])
        high = low if found["high"] is None else _number(field, term, found["high"])
        if step is not None and found["high"] is None:
            raise _FieldError(f"{term!r} must have a range before the step: write {low}-{field.high}/{step}, or {low}")
    if high < low:
        raise _backwards(field, term, is_alone=is_alone)
    if step is None or int(step) <= high - low:
        return term, ""
    # Cap the step at `field.size`, because peercron refuses larger steps. The term still matches only `low`.
    start, _, _ = term.partition("/")
    return f"{start}/{min(int(step), field.size)}", f"{term!r} matches only {low}: the step is larger than the range"


def _backwards(field: Field, term: str, *, is_alone: bool) -> _FieldError:
    """Return the error for a range that peercron would wrap around, but that matches nothing in Debian's cron."""
    instead = unwrapped_term(field, term)
    if is_alone:
        problem = f"{term!r} runs backwards, so that cron never starts the line; write {instead}"
    else:
        problem = f"{term!r} runs backwards, so that cron ignores this range; write {instead}, or take it out"
    return _FieldError(problem, refused=False)


def _number(field: Field, term: str, text: str) -> int:
    value = field.number(text.upper())
    if value is None:
        raise _unknown(field, term)
    return value


def _unknown(field: Field, term: str) -> _FieldError:
    advice = next((advice for form, advice in _FOREIGN if form.fullmatch(term)), "")
    names = f" or {field.names[0]}-{field.names[-1]}" if field.names else ""
    accepted = f"write {field.low}-{field.high}{names}, lists (1,5), ranges (1-5) and steps (*/5)"
    return _FieldError(f"{term!r} is not accepted; {advice or accepted}", refused=_refused(term))


def _refused(term: str) -> bool:
    """Given a term that peercron refuses, return whether cron refuses it too.

    Cron reads "*5" as "*" and "1.5" as "1", and ignores the rest. It refuses terms such as "5L", "*/x" and "99".
    """
    return re.match(r"\*(?!/)|\d+(-\d+)?(?=[^\w/-])", term) is None
