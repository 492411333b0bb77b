"""Describes results and states in a form that is the same in all releases. This module imports none of them."""

from __future__ import annotations

import marshal
from collections.abc import Callable
from dataclasses import MISSING, Field, fields, is_dataclass
from enum import Enum
from functools import cache
from hashlib import blake2b
from operator import attrgetter
from typing import Any, Final

_SCALARS: Final = frozenset({int, str, bytes, bool, type(None)})
#: Later formats of `marshal` depend on which objects are shared.
_MARSHAL_FORMAT: Final = 2
_ABSENT: Final = "(absent)"
#: Class of a row -> its name in earlier releases. Digests and golden files keep that name; no stored byte has it.
_FIRST_NAMES: Final = {"OpenAlert": "Problem", "JoinSlot": "Night"}


def first_name(kind: type) -> str:
    return _FIRST_NAMES.get(kind.__name__, kind.__name__)


class Fingerprints:
    """Follows one state through its commands. Rows are frozen, so it looks into each of them only once."""

    def __init__(self, level: int, *, is_release: bool = False) -> None:
        self._level, self._is_release = level, is_release
        #: id of a row or a tuple -> its hash. `_alive` keeps these ids in use.
        self._hashes: dict[int, bytes] = {}
        self._alive: list[object] = []

    def of(self, result: object, state: object) -> bytes:
        """Return a hash of a command's result and of all replicated data. The order of each table counts."""
        values = _reader(type(state), self._level)(state)
        used = self._parts([result, *filter(None, values)])
        return _hashed((bytes(map(bool, values)), used))

    def _hash(self, value: Any) -> Any:
        if isinstance(value, dict):
            return list(value), self._parts(value.values())
        if (known := self._hashes.get(id(value))) is None:
            if isinstance(value, tuple):
                known = _hashed(self._parts(value))
            elif isinstance(value, Enum):
                known = _hashed(value.value)
            elif self._is_release and isinstance(value, str):  # releases keep a few `Coded`, which are stored as text
                return str(value)
            else:
                known = _hashed((first_name(type(value)), self._parts(_reader(type(value), self._level)(value))))
            self._hashes[id(value)] = known
            self._alive.append(value)
        return known

    def _parts(self, values: Any) -> list[Any]:
        known = self._hashes.get
        return [value if type(value) in _SCALARS else known(id(value)) or self._hash(value) for value in values]


def _hashed(plain: Any) -> bytes:
    return blake2b(marshal.dumps(plain, _MARSHAL_FORMAT), digest_size=8).digest()


def _replicated(row: Any) -> list[Field[Any]]:
    assert is_dataclass(row), f"{row} is not replicated data"
    return [field for field in fields(row) if not field.metadata.get("transient")]


def _later_defaults(row: Any, level: int) -> dict[str, Any]:
    later = [field for field in _replicated(row) if field.metadata.get("since", 1) > level]
    return {
        field.name: field.default if field.default_factory is MISSING else field.default_factory() for field in later
    }


@cache
def _reader(row: Any, level: int) -> Callable[[Any], tuple[Any, ...]]:
    """Return a function that reads the fields of a row, without those of later levels if all have their defaults."""
    names, defaults = [field.name for field in _replicated(row)], tuple(_later_defaults(row, level).values())
    read = attrgetter(*names) if len(names) > 1 else lambda value: tuple([getattr(value, name) for name in names])
    known = len(names) - len(defaults)
    return (lambda value: found[:known] if (found := read(value))[known:] == defaults else found) if defaults else read


def described(value: Any, level: int) -> Any:
    """Return what a fingerprint covers, as nested dicts. Their keys are the parts of a path, such as ".runs"."""
    if isinstance(value, dict):
        return {f"[{key!r}]": described(inner, level) for key, inner in value.items()}
    if isinstance(value, tuple):
        return described(dict(enumerate(value)), level)
    if not is_dataclass(value):
        return repr(value.value if isinstance(value, Enum) else value)
    later, own = _later_defaults(value, level), {field.name: getattr(value, field.name) for field in _replicated(value)}
    used = {f".{name}": described(each, level) for name, each in own.items() if later.get(name, MISSING) != each}
    return {".__class__": first_name(type(value)), **used}


def first_difference(theirs: Any, ours: Any, path: str = "") -> str:
    """Return the first field in which two results of `described` differ, with both values, or ""."""
    if not (isinstance(theirs, dict) and isinstance(ours, dict)):
        return "" if theirs == ours else f"{path} is {theirs!s:.600} in the release, but {ours!s:.600} here"
    if ".__class__" in ours and len(theirs) == len(ours):  # fields are stored by position, and may have new names
        theirs = dict(zip(ours, theirs.values(), strict=True))
    for key in theirs | ours:
        if found := first_difference(theirs.get(key, _ABSENT), ours.get(key, _ABSENT), path + key):
            return found
    return first_difference(list(theirs), list(ours), f"the order of {path}")
