"""A faster `dataclasses.replace` for dataclasses with slots."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import fields
from functools import cache
from itertools import repeat
from operator import attrgetter, call
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from dataclasses import replace as replace  # so that mypy checks the names and types of the fields


class _Slots(NamedTuple):
    """The accessors of one dataclass. `values_of` reads all fields at once. Each setter sets one field of a new row."""

    values_of: Callable[[Any], tuple[Any, ...]]
    setters: tuple[Callable[[Any, Any], None], ...]
    setter_by_name: dict[str, Callable[[Any, Any], None]]


@cache
def _slots_of(kind: type) -> _Slots:
    names = [field.name for field in fields(kind)]
    assert len(names) > 1, "attrgetter returns a tuple only for several names"
    assert not hasattr(kind, "__post_init__"), "`replace` does not call __post_init__"
    setters = {name: getattr(kind, name).__set__ for name in names}
    return _Slots(attrgetter(*names), tuple(setters.values()), setters)


if not TYPE_CHECKING:

    def replace(row, /, **changes):
        """Return a copy of the row with these fields changed. The row is a data class with `__slots__`.

        Frozen rows with many fields are copied several times in the life of each run. This function takes less than
        half of the time of `dataclasses.replace`.
        """
        values_of, setters, setter_by_name = _slots_of(type(row))
        copy = object.__new__(type(row))
        deque(map(call, setters, repeat(copy), values_of(row)), maxlen=0)
        for name, value in changes.items():
            setter_by_name[name](copy, value)
        return copy
