"""Reasons: why something was refused, skipped or ended, as a code with its arguments.

The replicated state keeps the code and the arguments. They become a sentence only when a user reads the reason. So
members of different releases have equal states, even if their sentences differ.

Members of release 0.2.0 store sentences. So while a cluster is at feature level 2, all its members store the sentences
of that release, which `texts_of_0_2` keeps.

>>> found = coded("overlap", "7f/1000", "forbid", 1)
>>> code_of(found), words(found)
('overlap', 'run 7f/1000 was still running (overlap = forbid, live runs: 1)')
>>> stored(2, found)
'run 7f/1000 was still running (overlap forbid, 1 alive)'
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from functools import cache, lru_cache
from json import dumps, loads
from json.encoder import encode_basestring as quoted
from typing import Any, Final

from peercron.core import rules
from peercron.core.reasons.texts import TEXTS
from peercron.core.reasons.texts_of_0_2 import LEVEL_2_TEXTS
from peercron.first_use import lazy_pattern
from peercron.units import counted, format_duration

#: The first character of a coded reason. Free text never begins with it: see `free_text`.
MARK: Final = "\x1f"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
#: Codes that extend another reason. That reason is their first argument.
JOINED: Final = frozenset({"and", "stands_for_all"})
#: Matches a placeholder such as {0:run|runs}. Group 1 is the argument's index, and group 2 is the plural.
_COUNTED: Final = lazy_pattern(r"\{(\d):[^|}]*\|([^}]*)\}")


class Coded(str):
    """A reason that `coded` has made. All other text is a plain str, even if it looks like a coded reason."""

    parts: tuple[str | int, ...]
    #: A cluster below `rules.REASON_CODES` stores the sentence of the reason instead of the code. This is the
    #: maximum length of that sentence. 0: no limit.
    sentence_max: int = 0


def coded(code: str, *arguments: str | int) -> Coded:
    """Return a coded reason. An argument may itself be a coded reason."""
    if not arguments:
        return _without_arguments(code)
    found = Coded(MARK + _json([code, *[_parsed(part) or part for part in arguments]]))
    found.parts = (code, *arguments)
    return found


@cache
def _without_arguments(code: str) -> Coded:
    found = Coded(MARK + _json([code]))
    found.parts = (code,)
    return found


def stored(level: int, text: str) -> str:
    """Return the reason in the form in which a cluster at this feature level stores it."""
    return str(text) if level in rules.REASON_CODES or type(text) is not Coded else _level_2_text(text)


def words(text: str) -> str:
    """Return the sentence of a coded reason. All other text is returned unchanged."""
    found = _parsed(text)
    return text if found is None else _sentence(found)


def code_of(text: str) -> str:
    """Return the code of a reason, or "" if the reason is free text."""
    found = _parsed(text)
    return "" if found is None else found[0]


@lru_cache(maxsize=1)  # one command can end a thousand runs for the same reason
def first_code(text: str) -> str:
    """Return the code of a reason, or "" for free text. For joined reasons, return the code of the first one."""
    found: Any = _parsed(text) or ""
    while isinstance(found, list):
        found = found[1] if found[0] in JOINED and isinstance(found[1], list) else found[0]
    return str(found)


def parts_of(text: str) -> list[str]:
    """Return the code of a reason, followed by its arguments. Return [] if the reason is free text.

    An argument can be a coded reason itself.
    """
    return [MARK + _json(part) if isinstance(part, list) else str(part) for part in _parsed(text) or ()]


def split_flaw(flaw: str) -> tuple[str, str]:
    """Return the key that a flaw is about, or "", and the rest of its sentence.

    The key begins the sentence. It cannot become an argument, because clusters have stored these reasons without it.

    >>> split_flaw(coded("after_max", 8)), split_flaw("it is wrong")
    (('after', 'must name at most 8 jobs, each once'), ('', 'it is wrong'))
    """
    key, found, message = (sentence := words(flaw)).partition(": ")
    return (key, message) if found else ("", sentence)


def free_text(level: int, text: str) -> str:
    """Return free text without a MARK at its beginning, so that nothing takes it for a coded reason.

    Below `rules.REASON_CODES`, return the text unchanged, as release 0.2.0 does.
    """
    return text.lstrip(MARK) if level in rules.REASON_CODES else text


def shortened(text: str, length: int) -> str:
    """Cut free text to this length. In a coded reason, cut the longest argument."""
    if type(text) is not Coded:
        return text[:length]
    found = Coded(_cut(text, length))
    found.parts, found.sentence_max = text.parts, length
    return found


def coded_again(text: str) -> str:
    """Return a stored reason as a `Coded` object. Free text is returned unchanged.

    The state keeps coded reasons as plain str. Convert one before you pass it to `shortened`, which would otherwise
    treat it as free text and cut off its end.
    """
    found = _parsed(text)
    return text if found is None else _coded_parts(found)


def _coded_parts(parts: list[Any]) -> Coded:
    code, *arguments = parts
    return coded(code, *[_coded_parts(part) if _is_code(part) else part for part in arguments])


def _is_code(part: Any) -> bool:
    return isinstance(part, list) and bool(part) and isinstance(part[0], str)


def joined(reasons: Iterable[str]) -> str:
    """Join reasons into one, in order. Returns an empty text if there are none.

    >>> words(joined([coded("job_paused"), coded("no_leader")]))
    'the job was paused; the cluster had no leader when the slot was due, was restored, or its time jumped'
    """
    found = ""
    for reason in reasons:
        found = coded("and", found, reason) if found else reason
    return found


class ReasonError(ValueError):
    """An error with a coded reason, `error.reason`. `str(error)` returns the sentence of this reason."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason

    def __str__(self) -> str:
        return words(self.reason)


def _cut(text: Coded, length: int) -> str:
    excess = len(text) - length
    if excess <= 0:
        return text
    code, *arguments = text.parts
    longest = max(arguments, key=lambda part: len(str(part)))
    left = max(0, len(str(longest)) - excess)
    cut: str = shortened(longest, left) if type(longest) is Coded else str(longest)[:left]
    return coded(str(code), *[cut if part is longest else part for part in arguments])


def _json(parts: list[Any]) -> str:
    """Return the parts as compact JSON. Joins texts and integers by hand, which is far faster than a JSON encoder."""
    return f"[{','.join([quoted(part) if isinstance(part, str) else _json_of_other(part) for part in parts])}]"


def _json_of_other(part: Any) -> str:
    if type(part) is int:
        return str(part)
    return dumps(part, ensure_ascii=False, separators=(",", ":"))


def _parsed(text: str | int) -> list[Any] | None:
    """Return the code and the arguments of a reason, or None if the reason is free text."""
    if not (isinstance(text, str) and text.startswith(MARK)):
        return None
    try:
        found = loads(text[1:])
    except ValueError:
        return None
    return found if _is_code(found) else None


def _sentence(parts: list[Any]) -> str:
    code, *arguments = parts
    said = [_argument(part) for part in arguments]
    try:
        return TEXTS[code].format(*said)
    except (LookupError, TypeError, ValueError, OverflowError):
        # Either a later release has stored this code, or a user's text was mistaken for a coded reason.
        return ": ".join(map(str, (code, *said)))


def _argument(part: Any) -> Any:
    """Return an argument in the form for `str.format`. A list is a coded reason, and becomes its sentence."""
    if isinstance(part, list) and part:
        return _sentence(part)
    return _Number(part) if type(part) is int else part


class _Number(int):
    """An integer argument of a reason. It supports three more formats in placeholders.

    {0:duration} shows milliseconds as a duration, such as 1h30m.
    {0:instant} shows milliseconds as an instant, such as 2026-12-24 07:00:00 UTC.
    {0:run|runs} shows a count, such as "1 run" or "2 runs".
    """

    def __format__(self, form: str) -> str:
        if "|" in form:
            return counted(int(self), *form.split("|"))
        if form == "instant":
            return f"{_EPOCH + timedelta(milliseconds=self):%Y-%m-%d %H:%M:%S} UTC"
        return format_duration(self) if form == "duration" else super().__format__(form)


def _level_2_text(text: Coded) -> str:
    code, *arguments = text.parts
    said = [_level_2_text(part) if type(part) is Coded else part for part in arguments]
    found = _level_2_template(str(code)).format(*said)
    return found[: text.sentence_max] if text.sentence_max else found


@cache
def _level_2_template(code: str) -> str:
    """Return the format string that release 0.2.0 has for this code. That release has no singulars: "1 runs"."""
    return LEVEL_2_TEXTS.get(code) or _COUNTED.sub(r"{\1} \2", TEXTS[code])
