"""Keeps the spelling of numbers and dates that reach a run as text. A parser alone would turn 1.10 into 1.1.

The text is parsed a second time, into a *spelled* document. That has the bytes of each such value in its place.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from datetime import date, time
from typing import Any, Final

from peercron.first_use import lazy_pattern

#: The tables of a job whose values are text.
TEXT_TABLES: Final = (("params",), ("declared_params",), ("env",), ("http", "headers"))
_JSON_NUMBER: Final = lazy_pattern(rb"-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?")

Keys = tuple[str, ...]


def json_as_written(parse: Callable[[Callable[[str], bytes] | None], Any]) -> Any:
    """Return a job, a job file or the params of a run. `parse` takes the parser's hook for fractions."""
    fractions: list[str] = []

    def spell(text: str) -> bytes:
        fractions.append(text)
        return text.encode()

    spelled = parse(spell)
    return with_spellings(parse(None), spelled) if fractions else spelled


def with_spellings(document: Any, spelled: Any) -> Any:
    """Return the document with text for each date, and for each number in the TEXT_TABLES.

    >>> with_spellings({"timeout": 1.5, "params": {"v": 1.1}}, {"timeout": b"1.50", "params": {"v": b"1.10"}})
    {'timeout': 1.5, 'params': {'v': '1.10'}}
    """

    def mended(value: Any, written: Any, path: Keys) -> Any:
        if value == written:
            return value
        if isinstance(value, list):
            return [mended(*pair, path) for pair in zip(value, written, strict=True)]
        keys = keys_in_job(document, path)
        if isinstance(value, dict):
            table = {key: mended(each, written[key], (*path, key)) for key, each in value.items()}
            return _with_exact_body(table, value) if keys == ("http",) and "json" in table else table
        if not isinstance(written, bytes):  # NaN differs from itself
            return value
        if isinstance(value, date | time) or keys[:1] in TEXT_TABLES or keys[:2] in TEXT_TABLES:
            return written.decode()
        return written if keys[:2] == ("http", "json") and _JSON_NUMBER.fullmatch(written) else value

    return mended(document, spelled, ())


def keys_in_job(document: Any, path: Keys) -> Keys:
    """Return the part of a path that lies within a job or [defaults]. A document without these is one job."""
    if path[:1] not in (("jobs",), ("defaults",)):
        return path
    jobs = document.get("jobs") if path[0] == "jobs" and isinstance(document, dict) else None
    has_names = isinstance(jobs, dict) and not isinstance(jobs.get("name"), str)  # [jobs.NAME]
    return path[2:] if has_names else path[1:]


def _with_exact_body(http: dict[str, Any], parsed: dict[str, Any]) -> dict[str, Any]:
    """Replace `json` by the body and the header that it stands for, because only a text keeps its spellings."""
    headers = http.get("headers", {})
    try:
        body = spelled_json(http["json"], separators=(",", ":"), allow_nan=False)
    except ValueError:
        body = ""
    if not body or http.get("body") is not None or not isinstance(headers, dict):  # the reader of the job refuses it
        return http | {"json": json.loads(json.dumps(parsed["json"], default=str))}
    typed = {} if "content-type" in map(str.lower, headers) else {"Content-Type": "application/json"}
    return {key: value for key, value in http.items() if key != "json"} | {"body": body, "headers": headers | typed}


def spelled_json(spelled: object, **options: Any) -> str:
    """Return a spelled value as JSON. `options` are those of `json.dumps`.

    >>> spelled_json([b"1.10", "1.10"])
    '[1.10, "1.10"]'
    """
    mark = os.urandom(16).hex()  # `json.dumps` can write a number only in its own way, so each passes as a marked text
    text = json.dumps(spelled, default=lambda number: f"{mark}{number.decode()}{mark}", **options)
    return text.replace(f'"{mark}', "").replace(f'{mark}"', "")
