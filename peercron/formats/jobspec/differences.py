"""Compares two definitions of a job: the changed keys, a summary in words, and a diff of their TOML."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from peercron.core.model.jobs import Definition
from peercron.formats.jobspec.hidden_values import hidden_pair
from peercron.formats.jobspec.jobs_toml import key_to_toml, value_to_toml
from peercron.formats.jobspec.line_diffs import OMITTED, hunks, script_diff
from peercron.formats.jobspec.render import render_job
from peercron.formats.jobspec.schema import JOB_KEYS
from peercron.system.redaction.credentials import without_passwords
from peercron.units import parse_duration_ms

#: Equal lines that a diff shows before and after a change. One line with OMITTED stands for those between changes.
CONTEXT_LINES: Final = 1
#: A summary names at most this many keys, and quotes values up to this length.
KEYS_NAMED_MAX: Final = 3
VALUE_LENGTH_MAX: Final = 16
#: A diff has a table on lines of its own if it would make a longer line.
INLINE_TABLE_LENGTH_MAX: Final = 44
#: The words for keys that do not read well in a sentence.
_WORDS: Final = {
    "after": "upstream jobs",
    "at": "schedule",
    "cwd": "directory",
    "dst": "clock changes",
    "env": "variables",
    "every": "interval",
    "http": "HTTP request",
    "notify": "notifications",
    "on": "trigger",
    "retry": "retries",
    "shell": "command",
    "tcp": "TCP exchange",
    "timezone": "time zone",
    "when": "condition",
    "where": "node filter",
}
_UNITS: Final = (("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000), ("ms", 1))


class Difference(NamedTuple):
    """How one definition differs from another. Passwords in URLs are hidden."""

    #: Such as "Timeout 10 min → 15 min".
    summary: str
    keys: list[str]
    #: Each line begins with "- ", "+ " or two spaces, or is OMITTED.
    lines: list[str]


def difference(before: Definition | None, after: Definition, *, hides_values: bool = False) -> Difference:
    """Compare two definitions. If `before` is None, the job is new."""
    old, new = render_job(before) if before is not None else {}, render_job(after)
    if hides_values:
        old, new = hidden_pair(old, new)
    keys = [key for key in new | old if old.get(key) != new.get(key)]
    lines = [without_passwords(line) for line in _diff(old, new)]
    if before is None:
        return Difference("Created", keys, lines)
    others = [key for key in keys if key not in ("name", "namespace")]
    if before.key != after.key:
        return Difference(
            f"Moved from {before.key.removeprefix('default/')}" + " and edited" * bool(others), keys, lines
        )
    summary = _summary(old, new, keys)
    return Difference(summary[:1].upper() + summary[1:], keys, lines)


def _summary(old: dict[str, Any], new: dict[str, Any], keys: list[str]) -> str:
    words = list(dict.fromkeys([_WORDS.get(key, key.replace("_", " ")) for key in keys]))
    if not keys:
        return "no key changed"
    if len(keys) == 1:
        return _change_of_key(keys[0], words[0], old.get(keys[0]), new.get(keys[0]))
    if len(words) > KEYS_NAMED_MAX:
        words[KEYS_NAMED_MAX - 1 :] = [f"{len(words) - KEYS_NAMED_MAX + 1} more keys"]
    return f"{' and '.join(filter(None, (', '.join(words[:-1]), words[-1])))} changed"


def _change_of_key(key: str, word: str, old: Any, new: Any) -> str:
    if key == "env":
        old_values, new_values = old or {}, new or {}
        names = [name for name in new_values | old_values if old_values.get(name) != new_values.get(name)]
        if len(names) == 1:  # a summary never quotes the value of a variable
            return f"variable {names[0]} {_verb(old_values.get(names[0]), new_values.get(names[0]))}"
    before, after = _short_value(key, old), _short_value(key, new)
    return f"{word} {before} → {after}" if before and after else f"{word} {_verb(old, new)}"


def _verb(old: Any, new: Any) -> str:
    return "added" if old is None else "removed" if new is None else "changed"


def _short_value(key: str, value: Any) -> str:
    """Return a value for a summary, or "" if it is not a number, a duration or one short word."""
    if isinstance(value, str) and (key == "every" or JOB_KEYS[key].duration):
        return _duration_in_words(parse_duration_ms(value))
    is_word = isinstance(value, str) and len(value) <= VALUE_LENGTH_MAX and value.isprintable() and " " not in value
    return without_passwords(str(value)) if is_word or type(value) is int else ""


def _duration_in_words(duration_ms: int) -> str:
    """Return an exact duration with spaces.

    >>> _duration_in_words(5_400_000)
    '1 h 30 min'
    """
    parts = []
    for unit, unit_ms in _UNITS:
        count, duration_ms = divmod(duration_ms, unit_ms)
        parts += [f"{count} {unit}"] if count else []
    return " ".join(parts) or "0 s"


def _diff(old: dict[str, Any], new: dict[str, Any]) -> Iterator[str]:
    """Yield the diff of the keys, and then that of the script's lines."""
    yield from _diff_of_keys(*({key: job[key] for key in job if key != "script"} for job in (old, new)))
    before, after = old.get("script", ""), new.get("script", "")
    if before != after:
        sign = " " if before and after else "+" if after else "-"
        yield from (f"{sign} script = '''", *script_diff(before, after), f"{sign} '''")


def _diff_of_keys(old: dict[str, Any], new: dict[str, Any]) -> Iterator[str]:
    long_tables = [key for key in new | old if any(_is_long_table(key, job.get(key)) for job in (old, new))]
    before, after = list(_lines(old, long_tables)), list(_lines(new, long_tables))
    for number, hunk in enumerate(hunks(before, after, CONTEXT_LINES) if old != new else ()):
        yield from [OMITTED] if number else ()
        changed_tables = {line.table for sign, line in hunk if sign != " "}
        signed = [(sign, line) for sign, line in hunk if line.table in changed_tables]
        first = signed[0][1]
        if first.table and first.text != _header(first.table):
            yield f"  {_header(first.table)}"  # without it, a key of the table would look like a key of the job
        yield from (f"{sign} {line.text}" for sign, line in signed)


class _Line(NamedTuple):
    #: The key of the table that the line is in. Empty: it is a key of the job.
    table: str
    text: str


def _lines(job: Mapping[str, Any], long_tables: list[str]) -> Iterator[_Line]:
    """Yield a job as lines of TOML. The long tables come last, with one line for each of their keys."""
    apart = [key for key in long_tables if isinstance(job.get(key), dict)]
    yield from (_Line("", _pair(key, value)) for key, value in job.items() if key not in apart)
    for table in apart:
        yield _Line(table, _header(table))
        yield from (_Line(table, _pair(key, value)) for key, value in job[table].items())


def _is_long_table(key: str, value: Any) -> bool:
    return isinstance(value, dict) and len(_pair(key, value)) > INLINE_TABLE_LENGTH_MAX


def _pair(key: str, value: Any) -> str:
    return f"{key_to_toml(key)} = {value_to_toml(value)}"


def _header(table: str) -> str:
    return f"[jobs.{table}]"
