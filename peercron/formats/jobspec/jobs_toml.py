"""Reads and writes the text of jobs.toml. `parse` interprets the keys.

tomli-w would change stored values: if it writes a script in several lines, it also turns the CR LF of an `http.body`
into LF. It would worsen the messages of `plan` too, which need a value in one line, with invisible characters escaped.
"""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from peercron.errors import ConfigError, Problem
from peercron.first_use import lazy_pattern
from peercron.formats.jobspec.jobs_file import JobsFile, MisplacedKey
from peercron.formats.jobspec.problem_locations import located
from peercron.formats.jobspec.scripts import insert_script_files
from peercron.formats.jobspec.written_values import json_as_written
from peercron.system.text.decoding import TextError, decode_text, with_newlines
from peercron.system.text.toml_errors import cure

#: Maximum size of a job file, far larger than any real one. The limit keeps a wrong path, such as /dev/zero, from
#: filling the memory.
FILE_BYTES_MAX = 64 * 1024 * 1024
_JSON = lazy_pattern(r"\s*(\{|\[\s*\{)")
_SECTIONS = ("calendars", "pools", "channels", "namespaces", "jobs")
_BARE_KEY = lazy_pattern(r"[A-Za-z0-9_-]+")
_ESCAPES = {"\\": "\\\\", '"': '\\"', "\n": "\\n", "\r": "\\r", "\t": "\\t"}


def open_jobs_file(path: str) -> JobsFile:
    """Read a TOML or JSON file, or standard input for "-". Each `script_file` becomes a `script`.

    Raises ConfigError if the file or a script cannot be read, or if the file has neither valid TOML nor valid JSON.
    """
    file = _parsed_file(path)
    if problems := insert_script_files(file.document, os.path.dirname(path)):
        raise located(ConfigError(problems), file)
    return file


def _parsed_file(path: str) -> JobsFile:
    name = "standard input" if path == "-" else path
    try:
        data = sys.stdin.buffer.read(FILE_BYTES_MAX + 1) if path == "-" else _read_bytes(Path(path))
        if len(data) > FILE_BYTES_MAX:
            raise ConfigError([Problem(name, f"must have at most {FILE_BYTES_MAX} bytes")])
        text = with_newlines(decode_text(data))
        return JobsFile(name, text, parse_jobs(text))
    except MisplacedKey as error:
        raise ConfigError([Problem(f"{name}:{error.line}", error.problems[0].message)]) from None
    except OSError as error:
        raise ConfigError([Problem(name, f"cannot be read: {error.strerror}")]) from None
    except TextError as error:
        raise ConfigError([Problem(name, str(error))]) from None
    except (ValueError, RecursionError) as error:
        raise ConfigError([Problem(name, f"is not valid TOML or JSON: {error}")]) from None


def _read_bytes(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(FILE_BYTES_MAX + 1)


def parse_jobs(text: str) -> dict[str, Any]:
    """Parse JSON if the text starts with a brace or is a list of objects, otherwise TOML.

    Raises ValueError if the text is invalid. For common mistakes in TOML, the message says how to correct them.
    Raises MisplacedKey for a key of a job below a header such as [jobs.env].
    """
    text = with_newlines(text)
    if _JSON.match(text):
        document: dict[str, Any] = json_as_written(partial(_parse_json, text))
        return document
    from tomllib import TOMLDecodeError

    from peercron.formats.jobspec.toml_text import parse_toml

    try:
        return parse_toml(text)
    except TOMLDecodeError as error:
        raise ValueError(f"{error}{cure(text, str(error), or_json=True)}") from None


def _parse_json(text: str, parse_float: Callable[[str], bytes] | None) -> dict[str, Any]:
    document = json.loads(text, object_pairs_hook=_unique, parse_float=parse_float)
    return document if isinstance(document, dict) else {"jobs": document}


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build the dict of a JSON object. Raises ValueError for a duplicate key, because one value would be lost."""
    found = dict(pairs)
    if len(found) < len(pairs):
        keys = [key for key, _ in pairs]
        repeated = next(key for key in keys if keys.count(key) > 1)
        raise ValueError(f"an object has the key {repeated!r} twice{_name_hint(found)}")
    return found


def _name_hint(found: Mapping[str, Any]) -> str:
    return f" (the one with the name {found['name']!r})" if isinstance(found.get("name"), str) else ""


def to_toml(document: Mapping[str, Any]) -> str:
    """Return a jobs document as TOML: first its head, then the entries of each section. Tables in them are inline.

    >>> print(to_toml({"version": 1, "jobs": [{"name": "a", "http": {"url": "http://x/"}}]}))
    version = 1
    <BLANKLINE>
    [[jobs]]
    name = "a"
    http = {url = "http://x/"}
    <BLANKLINE>
    """
    lines = [f"{key_to_toml(key)} = {value_to_toml(value)}" for key, value in document.items() if key not in _SECTIONS]
    for section in _SECTIONS:
        for entry in document.get(section, ()):
            lines += ["", f"[[{section}]]", *(_pair_of_job(key, value) for key, value in entry.items())]
    return "\n".join(lines) + "\n"


def _pair_of_job(key: str, value: Any) -> str:
    is_script = key == "script" and isinstance(value, str)
    return f"{key_to_toml(key)} = {_lines_to_toml(value) if is_script else value_to_toml(value)}"


def _lines_to_toml(text: str) -> str:
    """Return a text as a string of several lines. It has escapes only if a literal string cannot hold the text."""
    if "'''" not in text and text.replace("\n", "").replace("\t", "").isprintable():
        return f"'''\n{text}'''"
    # Only a quote that another one follows could begin the end of the string.
    lines = ('"'.join([_string(part)[1:-1] for part in line.split('"')]) for line in text.split("\n"))
    return '"""\n' + re.sub('"(?=")', r'\\"', "\n".join(lines)) + '"""'


def key_to_toml(key: str) -> str:
    """Return a key as TOML, in quotes if it needs them."""
    return key if _BARE_KEY.fullmatch(key) else _string(key)


def value_to_toml(value: Any) -> str:
    """Return the value of a key as TOML, in one line."""
    match value:
        case bool():
            return "true" if value else "false"
        case str():
            return _string(value)
        case Mapping():
            return "{" + ", ".join(f"{key_to_toml(key)} = {value_to_toml(each)}" for key, each in value.items()) + "}"
        case list() | tuple():
            return "[" + ", ".join(value_to_toml(each) for each in value) + "]"
        case _:
            return str(value)


def _string(text: str) -> str:
    return '"' + "".join(_ESCAPES.get(c) or (c if c.isprintable() else _unicode(c)) for c in text) + '"'


def _unicode(character: str) -> str:
    return f"\\U{ord(character):08x}"
