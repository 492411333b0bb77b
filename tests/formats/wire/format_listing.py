"""Lists the format of the replicated data, so that a test can compare it with the format of released versions.

Each dataclass, field and enum value has a line. `python -m tests.formats.wire.golden` writes the list again.
Lines may only be added, each with the feature level that introduced it. New fields come last in
their dataclass (see `peercron.core.feature_level`). If a line changes or disappears, upgrades break running clusters.
"""

from __future__ import annotations

import math
import re
import types
import typing
from collections.abc import Iterator
from dataclasses import MISSING, Field, fields, is_dataclass
from enum import StrEnum
from functools import reduce
from operator import or_
from pathlib import Path
from typing import Any

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import COMMANDS, Command, Proposal
from peercron.core.feature_level import SINCE
from peercron.core.model.members import Configuration
from peercron.core.model.runs import LedgerEntry, Run
from peercron.core.stored_format import TAGS, level_of_field
from tests.core.state_digest import first_name

GOLDEN = Path(__file__).parent / "golden" / "format.txt"
#: The types from which all others can be reached. The state keeps ledger entries and ended runs as bytes, so their
#: types are listed here too (see `peercron.core.queries.runs.packed_runs`).
ROOTS = (Proposal, Configuration, ClusterState, LedgerEntry, Run)


def format_lines() -> list[str]:
    """Return all lines of the format listing, sorted by the names of the types."""
    return [line for kind in replicated_types() for line in _lines(kind)]


def replicated_types() -> list[type]:
    """Return all rows, commands and enums of the replicated data, sorted by name."""
    kinds: dict[type, None] = {}
    for root in ROOTS:
        _collect(root, kinds)
    return sorted(kinds, key=first_name)


def _collect(annotation: Any, kinds: dict[type, None]) -> None:
    for argument in typing.get_args(annotation):
        _collect(argument, kinds)
    if isinstance(annotation, type) and issubclass(annotation, StrEnum):
        kinds[annotation] = None
    elif is_dataclass(annotation) and isinstance(annotation, type) and annotation not in kinds:
        kinds[annotation] = None
        hints = _hints(annotation)
        for field in _replicated(annotation):
            _collect(hints[field.name], kinds)


def _hints(row: type) -> dict[str, Any]:
    return {name: _any_command() if hint is Command else hint for name, hint in typing.get_type_hints(row).items()}


def _any_command() -> Any:
    """Return the union of all commands. Their order has no meaning, so keep that of the golden file, new ones last."""
    lines = [line for line in GOLDEN.read_text().splitlines() if line.startswith("Proposal[4] ")]
    places = {name: place for place, name in enumerate(re.findall(r"\w+", " ".join(lines)))}
    return reduce(or_, sorted(COMMANDS, key=lambda kind: places.get(first_name(kind), math.inf)))


def _replicated(row: type) -> list[Field[Any]]:
    return [field for field in fields(row) if not field.metadata.get("transient")]


def _lines(kind: type) -> Iterator[str]:
    if issubclass(kind, StrEnum):
        yield from (f"{first_name(kind)} = {choice.value}{_since(kind, choice.value)}" for choice in kind)
        return
    yield f"{first_name(kind)}{' ' + repr(TAGS[kind]) if kind in TAGS else ''}{_since(kind)}"
    hints = _hints(kind)
    for place, field in enumerate(_replicated(kind)):
        word = f"{first_name(kind)}[{place}] {field.name}: "
        yield word + _type(hints[field.name]) + _default(field) + _level(level_of_field(field))
        yield from (f"{word}or {first_name(row)}{_since(row)}" for row in _late_rows(hints[field.name]))


def _late_rows(annotation: Any) -> list[type]:
    """Return the row types in this annotation that are newer than feature level 1. `_lines` gives each a line."""
    arguments = typing.get_args(annotation)
    late = [row for argument in arguments for row in _late_rows(argument)]
    return late + [option for option in arguments if option in SINCE]


def _type(annotation: Any) -> str:
    arguments = typing.get_args(annotation)
    rows = [option for option in arguments if is_dataclass(option) and option not in SINCE]
    if typing.get_origin(annotation) in {typing.Union, types.UnionType}:
        others = [_type(option) for option in arguments if not is_dataclass(option)]
        return " | ".join(["one of " + ", ".join(first_name(row) for row in rows)] * bool(rows) + others)
    if arguments:
        inner = ", ".join("..." if argument is Ellipsis else _type(argument) for argument in arguments)
        return f"{typing.get_origin(annotation).__name__}[{inner}]"
    return "None" if annotation is type(None) else first_name(annotation)


def _default(field: Field[Any]) -> str:
    if field.default is not MISSING:
        return f" = {field.default!r}"
    return " = nothing" if field.default_factory is not MISSING else ""


def _since(kind: type, part: str | None = None) -> str:
    return _level(SINCE.get(kind if part is None else (kind, part), 1))


def _level(level: int) -> str:
    return f"  (level {level})" if level > 1 else ""
