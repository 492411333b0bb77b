"""Finds the models and dataclasses that would come back from JSON as one of their base classes."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass
from typing import Any

from peercron.system.serialization.json_conversion import from_json, to_json
from peercron.system.serialization.pydantic_models import is_model


def lost_subclasses(value: object, kind: Any) -> list[tuple[type, type]]:
    """Return (its class, the base class) for each part of the value that the type `kind` turns into a base class.

    The list is empty if the value does not fit `kind` at all, because that fails with an error of its own.
    """
    try:
        if not _has_subclass(value):  # most values need no trial, which runs the validators of the application
            return []
        arrived = from_json(json.loads(json.dumps(to_json(value))), kind, "")
    except (TypeError, ValueError, RecursionError):
        return []
    return list(dict.fromkeys(_differences(value, arrived)))


def _is_record(kind: type) -> bool:
    return is_model(kind) or is_dataclass(kind)


def _class_of(value: object) -> type:
    """Return the class of a value. pydantic makes `Box[int]` a subclass of `Box`, but it adds nothing."""
    return getattr(type(value), "__pydantic_generic_metadata__", {}).get("origin") or type(value)


def _has_subclass(value: object) -> bool:
    return any(map(_is_record, _class_of(value).__bases__)) or any(map(_has_subclass, _parts(value).values()))


def _parts(value: Any) -> Mapping[object, object]:
    """Return the fields of a record by their names, and the items of a collection by their keys or positions."""
    if is_model(type(value)):
        return dict(vars(value))
    if is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name, None) for field in fields(value)}
    if isinstance(value, Mapping):
        return value
    return dict(enumerate(value)) if isinstance(value, list | tuple | set | frozenset) else {}


def _differences(sent: object, arrived: object) -> Iterator[tuple[type, type]]:
    own, other = _class_of(sent), _class_of(arrived)
    if _is_record(other) and other in own.__mro__[1:]:
        yield own, other
    elif isinstance(arrived, set | frozenset):  # the items have no positions
        kept = {_class_of(each) for each in arrived}
        for lost in {_class_of(each) for each in _parts(sent).values()} - kept:
            yield from ((lost, base) for base in lost.__mro__ if base in kept and _is_record(base))
    elif isinstance(sent, Mapping) and isinstance(arrived, Mapping):  # a key may have changed its type
        for pair in zip(sent.values(), arrived.values(), strict=False):
            yield from _differences(*pair)
    else:
        parts = _parts(arrived)
        for key, part in _parts(sent).items():
            yield from _differences(part, parts.get(key))
