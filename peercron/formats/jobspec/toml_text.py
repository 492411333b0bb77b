"""Reads from the text of a jobs.toml what its parser drops: the spelling of values, and the header above a key."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from typing import Any, Final

from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.jobs_file import MisplacedKey
from peercron.formats.jobspec.written_values import TEXT_TABLES, keys_in_job, with_spellings

_STRING: Final = r"""'[^'\n]*+' | "(?:[^"\\\n]++|\\.)*+" """
#: `value` is a number, a date or a time, but no plain integer. The other branches skip texts, comments and words.
_VALUES: Final = rf"""
    '{{3}}(?s:.*?)'{{3,5}} | "{{3}}(?s:[^"\\]++|\\.|"(?!""))*+"{{3,5}} | {_STRING} | \#.* | [\[\]{{}}]
    | (?!(?:0|-?[1-9]\d*+)(?![\w.:-]))
      (?P<value>(?:\d{{4}}-\d\d-\d\d\ (?=\d))?[+-]?(?:\d[\w.:+-]*+|inf|nan))(?=[ \t]*+(?:[,\]}}\#]|$))
    | [\w.+-]++"""
_IN_BRACKETS: Final = lazy_pattern(_VALUES, re.MULTILINE | re.VERBOSE)
#: A key takes a plain text along, which spares most lines a second token.
_OUTSIDE: Final = lazy_pattern(
    rf"""^[ \t]*+(?:(?P<header>\[(?:{_STRING}|[^\]])++\]++) | (?P<key>[\w-]++)(?:\ =\ "[^"\\\n]++")?) | {_VALUES}""",
    re.MULTILINE | re.VERBOSE,
)
_PART_OF_HEADER: Final = lazy_pattern(rf"{_STRING}|[\w-]+", re.VERBOSE)
_DEPTH_CHANGES: Final = {"[": 1, "{": 1, "]": -1, "}": -1}


def parse_toml(text: str) -> dict[str, Any]:
    """Return the document, with values as they are written. Raises TOMLDecodeError or MisplacedKey."""
    document = tomllib.loads(text)
    parts, spellings, end, free_header = list[str](), list[bytes](), 0, ""
    for token in _tokens(text):
        if token.lastgroup == "value":
            parts += (text[end : token.start()], "0.0")
            spellings.append(token[0].encode())
            end = token.end()
        elif token.lastgroup == "header":
            free_header = token["header"] if "." in token[0] and _takes_any_key(document, token[0]) else ""
        elif token.lastgroup == "key" and free_header and _is_key_of_job(token["key"]):
            raise MisplacedKey(token["key"], header=free_header, line=text.count("\n", 0, token.start()) + 1)
    if not spellings:
        return document
    remaining = iter(spellings)
    spelled = tomllib.loads("".join([*parts, text[end:]]), parse_float=lambda _: next(remaining))
    mended: dict[str, Any] = with_spellings(document, spelled)
    return mended


def _tokens(text: str) -> Iterator[re.Match[str]]:
    """Yield the tokens of valid TOML. Within a list, a line such as [1.10] is no header."""
    at = depth = 0
    while token := (_IN_BRACKETS if depth else _OUTSIDE).search(text, at):
        at, depth = token.end(), depth + _DEPTH_CHANGES.get(token[0], 0)
        yield token


def _takes_any_key(document: dict[str, Any], header: str) -> bool:
    path = tuple([part.strip("\"'") for part in _PART_OF_HEADER.findall(header)])
    keys = keys_in_job(document, path)
    return keys != path and (keys in TEXT_TABLES or (keys[:1] == ("http",) and "json" in keys))


def _is_key_of_job(key: str) -> bool:
    """Return False for the name and the task too: a job that has lost one of them is refused anyway."""
    from peercron.formats.jobspec.schema import JOB_KEYS, TASK_KEYS  # loading it would slow each deployment

    return key in JOB_KEYS and key not in ("name", *TASK_KEYS)
