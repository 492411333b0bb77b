"""Rewrites schemas into the forms that generators of clients understand. Each schema allows the same values as before.

`tests/e2e/test_generated_clients.py` runs the generators.
"""

from __future__ import annotations

import json
import re
from typing import Any, Final

Schema = dict[str, Any]

#: Without a format, a generated client has 32 bits, which are too few for an instant in ms or for the id of a call.
_FORMATS: Final = {"integer": "int64", "number": "double"}


def portable(schema: Schema) -> Schema:
    """Return the schema and all schemas within it in their portable forms."""
    schema = _with_flat_union(schema)
    inner: Schema = {}
    for keyword, value in schema.items():
        match keyword, value:
            case "properties", dict():
                inner[keyword] = {name: _property(each) for name, each in value.items()}
            case "anyOf" | "prefixItems", list():
                inner[keyword] = [portable(each) for each in value]
            case "items" | "additionalProperties" | "contentSchema", dict():
                inner[keyword] = portable(value)
            case _:
                pass
    return _with_exact_type(_with_choice_as_condition(_with_default_in_words(schema | inner)))


def portable_component(name: str, schema: Schema) -> Schema:
    """Like `portable`. The constants of an enum begin with its name, because in Go all enums share one scope."""
    if "enum" in schema:
        names = [re.sub(r"(?<=[a-z])(?=[A-Z])|\W", "_", f"{name}_{value}").upper() for value in schema["enum"]]
        schema = schema | {"x-enum-varnames": names}
    return portable(schema)


def _property(schema: Schema) -> Schema:
    """Go has no type for a property that is always null."""
    return _without(schema, "type") | {"const": None} if schema.get("type") == "null" else portable(schema)


def _with_default_in_words(schema: Schema) -> Schema:
    """Move `default` to `x-default` and into the description.

    openapi-typescript makes a property with a default required. A Go client sends each default, also where it does not
    apply: a lock of a client session would get a `ttl`.
    """
    default, rest = schema.get("default"), _without(schema, "default")
    if default is None:
        return rest
    description = rest.get("description", "")
    words = "" if "; default: " in description else f"default: {json.dumps(default)}"
    return rest | {"x-default": default, "description": "; ".join(filter(None, (description, words)))}


def _with_choice_as_condition(schema: Schema) -> Schema:
    """Move a `oneOf` that only says which keys go together. Generators would make a type of it, without the keys."""
    if "oneOf" not in schema or "properties" not in schema:
        return schema
    return _without(schema, "oneOf") | {"if": {"type": "object"}, "then": {"oneOf": schema["oneOf"]}}


def _with_exact_type(schema: Schema) -> Schema:
    if "enum" in schema and all(isinstance(value, str) for value in schema["enum"]):
        return {"type": "string"} | schema
    if schema.get("type") in _FORMATS:
        return schema | {"format": _FORMATS[schema["type"]]}
    return schema


def _with_flat_union(schema: Schema) -> Schema:
    """Write a union as one `anyOf`, in which each branch has one type."""
    if isinstance(kind := schema.get("type"), list):
        return _without(schema, "type") | {"anyOf": [{"type": each} for each in kind]}
    if "anyOf" not in schema:
        return schema
    flat = map(_with_flat_union, schema["anyOf"])
    branches = [branch for each in flat for branch in (each["anyOf"] if each.keys() == {"anyOf"} else [each])]
    if kind is not None:  # only the branch of this type can match
        (branch,) = (each for each in branches if each["type"] == kind)
        return _without(schema, "anyOf") | branch
    if any(each.keys() <= {"description"} for each in branches):  # this branch allows everything
        return _without(schema, "anyOf")
    return schema | {"anyOf": branches}


def _without(schema: Schema, keyword: str) -> Schema:
    return {key: value for key, value in schema.items() if key != keyword}
