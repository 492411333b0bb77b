"""Rows as `msgspec.Struct`s, which are created and copied many times faster than frozen dataclasses.

Such a row is still a dataclass, but compiles no methods at import. So mypy checks the fields in calls of `replace`, a
field can declare its feature level, and `dataclasses.fields` describes all rows alike.
"""

from __future__ import annotations

from dataclasses import MISSING, dataclass, fields
from typing import Any, Final, TypeVar, cast, dataclass_transform

import msgspec

Row = TypeVar("Row")

#: Attributes of a frozen dataclass that a Struct has in its own way.
_GENERATED: Final = frozenset(
    f"__{name}__"
    for name in (
        "init",
        "repr",
        "eq",
        "hash",
        "setattr",
        "delattr",
        "getstate",
        "setstate",
        "replace",
        "slots",
        "match_args",
        "annotations",
        "module",
        "dict",
        "weakref",
    )
)


@dataclass_transform(frozen_default=True)
def as_struct(plain: type[Row]) -> type[Row]:
    """Return a frozen Struct with the fields, defaults and methods of a class that is written like a dataclass.

    A module that applications or the guardian import uses `dataclass` instead, because they do not load msgspec.

    >>> @as_struct
    ... class Point:
    ...     x: int
    ...     y: int = 0
    >>> Point(1)
    Point(x=1, y=0)
    """
    assert "__dataclass_fields__" not in vars(plain), f"{plain.__name__}: `as_struct` replaces `dataclass`"
    row = dataclass(init=False, repr=False, eq=False)(plain)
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
