"""Declarations of the stored format: the tag of a row, and the feature level of a row, a field or an enum value.

Anything without a declared level has level 1. A tag or a level must not be changed once it has been released.
Commands are declared with `commands.declaration.command`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import Field, field
from enum import StrEnum
from typing import Any, Final, TypeVar, overload

#: Class -> its tag in the log, in snapshots and in messages. Never change or reuse a tag.
TAGS: Final[dict[type, str]] = {}
#: Class, or pair (enum, value) -> the feature level that introduced it, if that is above 1.
SINCE: Final[dict[Any, int]] = {}

T = TypeVar("T")
Choices = TypeVar("Choices", bound=StrEnum)


def tagged(tag: str, *, since: int) -> Callable[[type[T]], type[T]]:
    """Declare the tag and the feature level of a row. Write this decorator above `@dataclass`.

    A tag stands before a row wherever rows of several types are possible.
    """

    def declare(row: type[T]) -> type[T]:
        assert tag not in TAGS.values(), f"{row.__name__}: another row has the tag {tag!r}"
        TAGS[row] = tag
        if since > 1:
            SINCE[row] = since
        return row

    return declare


def values_since(**levels: int) -> Callable[[type[Choices]], type[Choices]]:
    """Declare the feature levels of the values that were added to an enum. Each keyword is a value."""

    def declare(choices: type[Choices]) -> type[Choices]:
        SINCE.update({(choices, choices(value).value): level for value, level in levels.items()})
        return choices

    return declare


@overload
def since(level: int, *, default: T) -> T: ...
@overload
def since(level: int, *, default_factory: Callable[[], T]) -> T: ...
def since(level: int, **default: Any) -> Any:
    """Declare a field that was added at this feature level. It follows all older fields of its row.

    The default must mean "as before": rows of older releases get it, and a row that has it needs no higher level.
    """
    return field(**default, metadata={"since": level})


def level_of_field(declared: Field[Any]) -> int:
    """Return the feature level that introduced the field."""
    level: int = declared.metadata.get("since", 1)
    return level
