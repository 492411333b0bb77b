"""Writes the tables of docs/reference/job-keys.md from the declarations of the keys. Its other text stays as it is."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from datetime import datetime
from enum import StrEnum
from types import NoneType, UnionType
from typing import Any, Union, get_args, get_origin

from peercron.formats.jobspec.inner_tables import Table
from peercron.formats.jobspec.keys import PLAIN, Key, Section
from peercron.formats.jobspec.schema import JobTable, KeyField, fields_of, table_types

PAGE = "docs/reference/job-keys.md"
_HEAD = "| key | type | default | example | meaning |\n|---|---|---|---|---|\n"
_TYPES = {
    str: "text",
    int: "integer",
    bool: "boolean",
    datetime: "instant",
    tuple: "list",
    dict: "table",
    object: "any",
}
#: The way to a key: for the job and each table within it, the name of a key and that table.
Path = tuple[tuple[str, type[Table]], ...]


def alternatives(field: KeyField) -> list[Any]:
    """Return the types that a key may have, without those that stand for a missing key."""
    kinds = get_args(field.kind) if get_origin(field.kind) in (Union, UnionType) else (field.kind,)
    return [kind for kind in kinds if kind is not NoneType and kind.__name__ != "UnsetType"]


def is_a(kind: Any, base: type) -> bool:
    return get_origin(kind) is None and issubclass(kind, base)


def tables_in(field: KeyField) -> list[type[Table]]:
    """Return the table type of a key, also if it has a list of them."""
    kinds = [get_args(kind)[0] if get_origin(kind) is tuple else kind for kind in alternatives(field)]
    return [kind for kind in kinds if is_a(kind, Table)]


def is_leaf(field: KeyField) -> bool:
    """Return whether the key has a row of its own: its value may be something other than a table."""
    return not all(is_a(kind, Table) for kind in alternatives(field))


def type_of(field: KeyField) -> str:
    if field.key.duration:
        return "duration"
    return " or ".join(
        ", ".join(f"`{choice}`" for choice in kind) if is_a(kind, StrEnum) else _TYPES[get_origin(kind) or kind]
        for kind in alternatives(field)
        if not is_a(kind, Table)
    )


def default_of(field: KeyField) -> str:
    if isinstance(field.default, bool):
        return f"`{str(field.default).lower()}`"
    if isinstance(field.default, int):
        return str(field.default)
    if isinstance(field.default, str) and field.default:
        return f'`"{field.default}"`'
    return "required" if field.required else "none"


def _example(path: Path, outer: Key = PLAIN) -> list[str]:
    """Return the keys of the outermost table of the path that the example of its last key consists of."""
    (name, table), inner = path[0], path[1:]
    fields = fields_of(table)
    key, value = fields[name].key, fields[name].key.example
    if inner:
        value = f"{{{', '.join(_example(inner, key))}}}"
        value = f"[{value}]" if get_origin(fields[name].kind) is tuple else value
    if table is JobTable:
        return [f"{name} = {value}", *key.beside]
    given = {other: field.key.example for other, field in fields.items() if field.required}
    given |= dict(pair.split(" = ", 1) for pair in key.beside) | {name: value}
    if outer.main_key and outer.example:  # a table that several keys share gets its main value from each
        given[outer.main_key] = outer.example
    return [f"{other} = {given[other]}" for other in fields if other in given]


_USES = Counter(inner for table in table_types() for field in fields_of(table).values() for inner in tables_in(field))


def _rows(path: Path, outer: KeyField | None = None) -> Iterator[str]:
    name, table = path[-1]
    field = fields_of(table)[name]
    if is_leaf(field):
        assert field.key.example, f"{table.__name__}.{name}: its Key needs an example"
        # A table that several keys share does not know what its main key is for.
        is_shared = outer is not None and outer.key.main_key == name and _USES[table] > 1
        cells = (
            f"`{'.'.join(name for name, _ in path)}`",
            field.key.type_text or type_of(field),
            field.key.default_text or default_of(field),
            " ".join(f"`{pair}`" for pair in _example(path)),
            (outer if outer and is_shared else field).key.meaning,
        )
        yield f"| {' | '.join(cells)} |\n"
    for inner in tables_in(field):
        for inner_name in fields_of(inner):
            yield from _rows((*path, (inner_name, inner)), field)


def with_tables(page: str) -> str:
    """Return the page, with a new first table under the heading of each section."""
    tables = dict.fromkeys(get_args(Section), _HEAD)
    for name, field in fields_of(JobTable).items():
        assert field.key.section, f"{name}: its Key needs a section"
        tables[field.key.section] += "".join(_rows(((name, JobTable),)))
    for heading, table in tables.items():
        found = re.search(rf"^## {heading}\n(?:[^|#\n].*\n|\n)*((?:\|.*\n)+)", page, re.MULTILINE)
        assert found, f"{PAGE} needs the heading {heading}, with a table"
        page = page[: found.start(1)] + table + page[found.end(1) :]
    return page
