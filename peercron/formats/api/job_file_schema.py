"""The JSON Schema of a jobs.toml, for editors. It is derived from the table types and their `Key`s.

Unlike the OpenAPI document, it has no null, and it allows the short forms of `jobspec.spellings`. It checks keys, types
and limits. Only `parse` knows which keys fit together, and whether a schedule or a duration can be read.
"""

from __future__ import annotations

import types
from collections.abc import Collection, Iterator
from datetime import datetime
from enum import StrEnum
from typing import Any, Final, Union, get_args, get_origin

import msgspec

from peercron.formats.api.key_rules import Schema, rules_of
from peercron.formats.jobspec.inner_tables import Table
from peercron.formats.jobspec.keys import Key
from peercron.formats.jobspec.parse import VERSION
from peercron.formats.jobspec.resources import RESOURCE_TABLES
from peercron.formats.jobspec.schema import DEFAULT_KEYS, JOB_KEYS, JobTable, fields_of

_TYPES: Final = {str: "string", datetime: "string", int: "integer", float: "number", bool: "boolean", dict: "object"}


def job_file_schema() -> Schema:
    """Return the schema, in draft 7, which is the newest that taplo knows."""
    tables: dict[str, type[Table]] = {**RESOURCE_TABLES, "jobs": JobTable}
    defaults = _object(JobTable, DEFAULT_KEYS) | {"description": "keys for each job of this file that lacks them"}
    head = {
        "version": {"description": "the version of this format", "enum": [VERSION, str(VERSION)]},
        "owner": {"description": JOB_KEYS["owner"].description, "type": "string"},
        "defaults": defaults,
    }
    return {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "peercron's jobs.toml",
        "type": "object",
        "properties": head | {name: _section(table) for name, table in tables.items()},
        "additionalProperties": False,
    }


def _section(table: type[Table]) -> Schema:
    """Return the schema of entries that are written like [[jobs]], or like [jobs.NAME].

    Each keyword applies to only one of the two forms. With `anyOf`, an error would not name the wrong key.
    """
    entry = _object(table)
    named = entry | {"required": [name for name in entry["required"] if name != "name"]}
    return {"description": _summary(table), "type": ["array", "object"], "items": entry, "additionalProperties": named}


def _summary(table: type[Table]) -> str:
    return (table.__doc__ or "").partition(". ")[0].rstrip(".")


def _object(table: type[Table], only: Collection[str] | None = None) -> Schema:
    fields = {name: field for name, field in fields_of(table).items() if only is None or name in only}
    defaults = {each.encode_name: each.default for each in msgspec.structs.fields(table)}
    properties = {name: _value(name, field.kind, field.key, defaults[name]) for name, field in fields.items()}
    required = [name for name, field in fields.items() if field.required]
    return {"type": "object", "properties": properties, "required": required, "additionalProperties": False}


def _value(name: str, kind: Any, key: Key, default: object = None) -> Schema:
    """Return the schema of a key, with all forms of its value."""
    forms = list(_forms(kind, key))
    if name == "schedule" and key.role:
        forms.append({"type": "array", "items": {"type": "string"}})
    # An instant in a file may lack its offset, which the format "date-time" demands.
    rules = {word: rule for word, rule in rules_of(key).items() if rule is not None and word != "format"}
    if "enum" in rules:
        rules["enum"] = [each for each in rules["enum"] if each is not None]
    about = {"description": key.description} if key.description else {}
    shown = {"default": default} if isinstance(default, str | int) and default != "" else {}
    return (forms[0] if len(forms) == 1 else {"anyOf": forms}) | rules | about | shown


def _forms(kind: Any, key: Key) -> Iterator[Schema]:
    origin = get_origin(kind) or kind
    if origin in (Union, types.UnionType):
        for member in get_args(kind):
            if member not in (types.NoneType, msgspec.UnsetType):
                yield from _forms(member, key)
    elif origin is tuple:
        item = get_args(kind)[0]
        yield {"type": "array", "items": _value("", item, Key())}
        if item is str:  # one word, or names with commas between them
            yield {"type": "string", "pattern": r"^\s*[^\s,]*(\s*,\s*[^\s,]*)*\s*$"}
    elif origin is object:
        yield {}
    elif issubclass(origin, Table):
        yield _object(origin)
        if key.main_key:
            main = fields_of(origin)[key.main_key]
            yield from (form for form in _forms(main.kind, main.key) if form.get("type") != "object")
    elif issubclass(origin, StrEnum):
        yield {"type": "string", "enum": [each.value for each in origin]}
    else:
        yield {"type": ["string", "number"] if key.duration else _TYPES[origin]}
