"""Rows as `msgspec.Struct`s, which are created and copied many times faster than frozen dataclasses.

Such a row is still written as a dataclass. So mypy checks the fields in calls of `replace`, a field can declare its
feature level, and `dataclasses.fields` describes all rows alike.
"""

from __future__ import annotations

from dataclasses import MISSING, fields
from typing import TYPE_CHECKING, Any, Final, TypeVar, cast

import msgspec

if TYPE_CHECKING:
    from dataclasses import replace as replace
else:
    from msgspec.structs import replace as replace  # only for rows with `as_struct`

Row = TypeVar("Row")

#: Attributes of a frozen dataclass that a Struct has in its own way.
_GENERATED: Final = frozenset(
    f"__{name}__"
    for name in (
        *("init", "repr", "eq", "hash", "setattr", "delattr", "getstate", "setstate", "replace"),
        *("slots", "match_args", "annotations", "module"),
    )
)


def as_struct(row: type[Row]) -> type[Row]:
    """Return a frozen Struct with the fields, defaults and methods of a frozen dataclass that has slots.

    Use it for rows that are made for each run or each write. Write it directly above `@dataclass`.

    >>> from dataclasses import dataclass
    >>> @as_struct
    ... @dataclass(frozen=True, slots=True)
    ... class Point:
    ...     x: int
    ...     y: int = 0
    >>> replace(Point(1), y=2)
    Point(x=1, y=2)
    """
    declared: dict[str, Any] = {}
    for field in fields(row):  # type: ignore[arg-type]  # `row` is a dataclass
        assert field.default_factory is MISSING, f"{row.__name__}.{field.name}: only plain defaults are supported"
        declared[field.name] = (
            field.name,
            field.type,
            msgspec.NODEFAULT if field.default is MISSING else field.default,
        )
    kept = {name: value for name, value in vars(row).items() if name not in declared and name not in _GENERATED}
    bases = (*[base for base in row.__bases__ if base is not object], msgspec.Struct)
    struct = msgspec.defstruct(
        row.__name__, declared.values(), bases=bases, module=row.__module__, namespace=kept, frozen=True
    )
    return cast("type[Row]", struct)
