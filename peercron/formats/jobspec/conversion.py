"""Checks a table against its type with msgspec. For each error it names the key and the accepted form."""

from __future__ import annotations

import datetime as dt
import json
import re
import shlex
from collections.abc import Collection
from enum import StrEnum
from typing import Any, Final, TypeVar

import msgspec

from peercron.core.model.pools import RATE_FORM
from peercron.errors import Problem
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.inner_tables import (
    Table,
)
from peercron.formats.jobspec.schema import (
    PLANNED_KEYS,
    classes_in,
    fields_of,
)
from peercron.formats.jobspec.spellings import respelled, right_key
from peercron.system.config.fields import nearest
from peercron.units import INSTANT_FORM

#: A message quotes at most this many words of a command line, from this many characters.
WORDS_SHOWN: Final = 4
LINE_CHARS_MAX: Final = 1_000
#: Name of a type in msgspec -> what messages call it.
_TYPE_NAMES = {
    "str": "text in quotes",
    "int": "a whole number",
    "float": "a number",
    "bool": "true or false",
    "object": "a table",
    "array": "a list",
    "datetime": INSTANT_FORM,
    "date": "a date",
    "null": "null",
}
#: The errors of msgspec that `_problem` and `_message` rewrite.
_UNKNOWN_KEY = lazy_pattern(r"Object contains unknown field `(.*)`")
_MISSING_KEY = lazy_pattern(r"Object missing required field `(.*)`")
_WRONG_TYPE = lazy_pattern(r"Expected `(.*)`, got `(.*)`")
_WRONG_CHOICE = lazy_pattern(r"Invalid enum value '?(.*?)'?")
#: How Python says that a part of a date, such as the day, is out of range.
_OUT_OF_RANGE = lazy_pattern(r"out of range|must be in")
#: The index of a list item in a path, like [0] in checks[0].
_INDEX = lazy_pattern(r"\[\d+\]")

TableT = TypeVar("TableT", bound=Table)


def convert(table: dict[str, object], kind: type[TableT], path: str) -> tuple[TableT | None, list[Problem]]:
    """Convert a table to the type `kind`. Return (result, []) if it is valid, and (None, all problems) otherwise.

    `path` is where the table is in its document. The keys are converted one by one, because msgspec stops at the first
    error.
    """
    problems = unknown_keys(table, path, kind.__struct_encode_fields__)
    fields = {}
    for name, field in fields_of(kind).items():
        if name in table:
            value = table[name]
            try:
                fields[field.attribute] = msgspec.convert(value, field.kind)
            except msgspec.ValidationError as error:
                try:
                    fields[field.attribute] = msgspec.convert(respelled(name, value, field.kind, field.key), field.kind)
                except msgspec.ValidationError:
                    problems.append(_problem(str(error), name, path, value, kind))
        elif field.required:
            problems.append(Problem(join_path(path, name), "required"))
    return (None, problems) if problems else (kind(**fields), [])


def unknown_keys(table: object, path: str, known: Collection[str]) -> list[Problem]:
    """Return a problem for each unknown key of a table. If a known key was probably meant, the message names it."""
    if not isinstance(table, dict):
        return [Problem(path, "must be a table")]
    unknown = [str(key) for key in table if key not in known]
    return [Problem(join_path(path, key), _unknown_key(key, known)) for key in unknown]


def join_path(path: str, key: str) -> str:
    """Return the path of a key in a table: "jobs[2]" and "name" give "jobs[2].name"."""
    return f"{path}.{key}" if path and key else path or key


def _unknown_key(key: str, known: Collection[str]) -> str:
    if key in PLANNED_KEYS:
        return "not supported by this version"
    right = right_key(key)
    is_right = re.split(r"\W", right)[0] in known
    return f"unknown key; write {right}" if is_right else f"unknown key{nearest(key, tuple(known))}"


def _problem(error: str, key: str, path: str, value: object, table: type[Table]) -> Problem:
    """Convert an error message of msgspec to a Problem.

    The message may end with the location inside the value, like "… - at `$.http.url`".
    """
    text, _, place = error.partition(" - at `$")
    key += place.rstrip("`")
    if found := _UNKNOWN_KEY.fullmatch(text):
        known = _type_of(key, table).__struct_encode_fields__
        return Problem(join_path(path, f"{key}.{found[1]}"), _unknown_key(found[1], known))
    if found := _MISSING_KEY.fullmatch(text):
        return Problem(join_path(path, f"{key}.{found[1]}"), "required")
    return Problem(join_path(path, key), _message(text, key, value, table))


def _message(text: str, key: str, value: object, table: type[Table]) -> str:
    if key == "command" and isinstance(value, str):
        return f"must be a list of words, like [{_words_of(value)}]; for a whole command line use shell"
    if key == "calendar" and isinstance(value, str):
        return f'must be a table: {{include = ["{value:.80}"]}} or {{exclude = ["{value:.80}"]}}'
    if key == "concurrency" and isinstance(value, int):
        return f"must be a table: {{per_node = {value}}} or {{per_job = {value}}}"
    if key == "for_each":
        return 'must be a table like {step = "list", result = "files", param = "file"}'
    if key == "rate":
        return f"must be {RATE_FORM}"
    if found := _WRONG_TYPE.fullmatch(text):
        accepted = [_TYPE_NAMES.get(name, name) for name in found[1].split(" | ") if name != "null"]
        return f"must be {' or '.join(accepted)}; got {_TYPE_NAMES.get(found[2], found[2])}"
    if found := _WRONG_CHOICE.fullmatch(text):
        choices = [choice.value for choice in _type_of(key, table)]
        return f"must be one of {', '.join(choices)}; got {found[1]!r}{nearest(found[1], choices)}"
    if "RFC3339" not in text:
        return text
    return _problem_of_date(value) or f"must be {INSTANT_FORM}; the seconds are required"


def _words_of(line: str) -> str:
    """Return the first words of a command line as the items of a list. A mark stands for those that are left out."""
    try:
        words = shlex.split(line[:LINE_CHARS_MAX])
    except ValueError:
        return "…"
    is_cut = len(words) > WORDS_SHOWN or len(line) > LINE_CHARS_MAX
    return ", ".join([json.dumps(word, ensure_ascii=False) for word in words[:WORDS_SHOWN]] + ["…"] * is_cut)


def _problem_of_date(value: object) -> str:
    """Return why a date like 2026-02-30 does not exist, or "" if the value has another problem."""
    try:
        dt.datetime.fromisoformat(str(value))
    except ValueError as error:
        return f"{value!r:.80} does not exist: {error}" if _OUT_OF_RANGE.search(str(error)) else ""
    return ""


def _type_of(key: str, table: type[Table]) -> Any:
    """Return the type of a key: a table type or an enum. `key` is a path in `table`, like "checks[0].service"."""
    kind: Any = table
    for name in _INDEX.sub("", key).split("."):
        (kind,) = [found for found in classes_in(fields_of(kind)[name].kind) if issubclass(found, Table | StrEnum)]
    return kind
