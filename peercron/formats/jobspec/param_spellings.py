"""Finds the params of a job file that reach their job in another spelling, such as 1.10 as "1.1"."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, Final

from peercron.errors import Problem
from peercron.formats.jobspec.jobs_toml import parse_jobs

#: Matches a comment, a string or a bare word of TOML or JSON. `value` is a number, a date or a time.
_TOKEN: Final = re.compile(
    r"""
    \#.* | "{3}(?:[^\\]|\\[\s\S])*?"{3,5} | '{3}[\s\S]*?'{3,5} | "(?:[^"\\]|\\.)*+" | '[^']*+'
    | (?P<value>(?:\d{4}-\d\d-\d\d\ (?=\d))?[+-]?(?:\d[\w.:+-]*+|inf|nan))(?=[ \t]*+(?:[,\]}\#\r\n]|\Z))
    | [\w.+-]++
    """,
    re.VERBOSE,
)
_PLAIN_INTEGER: Final = re.compile(r"0|-?[1-9][0-9]*")


def respelled_params(text: str) -> list[Problem]:
    """Return a note for each default and choice whose text is not what the file has. An invalid file has none.

    >>> print(*respelled_params("jobs = [{params = {version = 1.10, size = 1.5}}]"))
    jobs[0].params.version: 1.10 arrives as "1.1"; write "1.10" in quotes to keep it
    """
    if "params" not in text or (quoted := _TOKEN.sub(_in_quotes, text)) == text:
        return []
    try:
        return list(_differences(parse_jobs(text), parse_jobs(quoted), ""))
    except (ValueError, RecursionError):
        return []


def _in_quotes(token: re.Match[str]) -> str:
    return f'"{token[0]}"' if token["value"] and not _PLAIN_INTEGER.fullmatch(token[0]) else token[0]


def _differences(read: Any, written: Any, path: str) -> Iterator[Problem]:
    if read == written:
        return
    if isinstance(read, dict):
        for key in filter(written.__contains__, read):
            yield from _differences(read[key], written[key], f"{path}.{key}" if path else key)
    elif isinstance(read, list):
        for at, (one, other) in enumerate(zip(read, written, strict=True)):
            yield from _differences(one, other, f"{path}[{at}]")
    elif isinstance(written, str) and {"params", "declared_params"}.intersection(path.split(".")):
        arrives = read if isinstance(read, str) else json.dumps(read)
        if arrives != written:
            yield Problem(path, f'{written} arrives as "{arrives}"; write "{written}" in quotes to keep it')
