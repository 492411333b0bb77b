"""Converts the application's models of pydantic 2 to JSON and back. pydantic is used only if it is already imported."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from functools import reduce
from operator import or_
from typing import Any, Final

#: pydantic writes this in place of a secret.
_MASK: Final = "**********"


def is_model(kind: object) -> bool:
    base = getattr(sys.modules.get("pydantic.main"), "BaseModel", None)
    return hasattr(base, "model_dump") and base in getattr(kind, "__mro__", ())


def dump(model: Any) -> Any:
    """Return a model as JSON values. Raises TypeError if a field has no such form, or if it is a secret."""
    options = {"round_trip": True, "by_alias": not _reads_field_names()}
    try:
        plain = model.model_dump(mode="json", **options)
    except ValueError as error:
        raise TypeError(f"{type(model).__name__} has no form in JSON: {error}") from None
    if _MASK in str(plain) and _has_secret(model):
        raise TypeError(
            f"{type(model).__name__} has a secret, which would arrive as {_MASK}: let the job read the secret itself"
        )
    return plain


def load(value: object, *models: Any) -> object:
    """Return an instance of the model that fits the JSON values best. Raises ValueError if none fits."""
    pydantic = sys.modules["pydantic"]
    options = {"by_name": True} if _reads_field_names() else {}
    try:
        # Strict models accept a UUID or a date as text only from JSON.
        return pydantic.TypeAdapter(reduce(or_, models)).validate_json(json.dumps(value), **options)
    except pydantic.ValidationError as error:
        # The error's own text has several lines, and repeats the values.
        problems = (f"{'.'.join(map(str, each['loc'])) or error.title}: {each['msg']}" for each in error.errors())
        raise ValueError("; ".join(problems)) from None


def _reads_field_names() -> bool:
    """Return whether pydantic can read a field by its name. An alias may be valid for only one direction."""
    return tuple(map(int, sys.modules["pydantic"].VERSION.split(".")[:2])) >= (2, 11)


def _has_secret(value: Any) -> bool:
    if is_model(type(value)):
        return _has_secret(value.model_dump())
    if isinstance(value, Mapping):
        return any(map(_has_secret, value.values()))
    if isinstance(value, list | tuple | set | frozenset):
        return any(map(_has_secret, value))
    return hasattr(value, "get_secret_value")
