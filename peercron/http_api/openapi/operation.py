"""The query, the body and the responses of an endpoint, as they follow from its two types."""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from peercron.first_use import lazy_pattern
from peercron.formats.api.endpoint import Content, Endpoint, NoFields
from peercron.formats.api.field_types import Query
from peercron.formats.api.parameters import QUERY_NUMBER_MAX, ReadQuery

Schema = dict[str, Any]


def query_of(endpoint: Endpoint[Any, Any]) -> dict[str, dict[str, Any]]:
    """Return name -> schema for each parameter of the query."""
    reads = {name: schema for name, schema in query_schemas(ReadQuery).items() if name in endpoint.reads.parameters}
    return reads | (query_schemas(endpoint.takes) if issubclass(endpoint.takes, Query) else {})


def body_of(endpoint: Endpoint[Any, Any]) -> Content | None:
    """Return the body of the request, or None if there is none."""
    takes = endpoint.takes
    if endpoint.body is not None or issubclass(takes, Query | NoFields):
        return endpoint.body
    return Content(takes, example=endpoint.example, required=any(f.required for f in msgspec.structs.fields(takes)))


def responses_of(endpoint: Endpoint[Any, Any]) -> Mapping[int, Content]:
    """Return status -> content for each successful response."""
    return endpoint.responses or {endpoint.status: Content(endpoint.returns)}


def query_schemas(query: type[Query]) -> dict[str, Schema]:
    """Return name -> schema. A schema has the key `required` if the request needs the parameter."""
    parts = msgspec.json.schema(query)["$defs"]
    whole = parts[query.__name__]
    texts: dict[str, str] = {}
    for base in reversed(query.__mro__[: query.__mro__.index(Query)]):
        texts |= field_descriptions(inspect.cleandoc(base.__doc__ or ""))
    return {
        name: _parameter(schema, parts)
        | ({"description": texts[name]} if name in texts else {})
        | ({"required": True} if name in whole.get("required", ()) else {})
        for name, schema in whole["properties"].items()
    }


def _parameter(field: Schema, parts: dict[str, Schema]) -> Schema:
    """Return the schema of a field as it is written in a query, which has neither null nor booleans."""
    schema = next((each for each in field.get("anyOf", ()) if each != {"type": "null"}), {}) | field
    if "$ref" in schema:
        schema["enum"] = parts[schema["$ref"].rpartition("/")[2]]["enum"]
    schema = {key: value for key, value in schema.items() if key not in ("anyOf", "$ref") and value is not None}
    match schema.setdefault("type", "string"):
        case "boolean":  # a flag without a value, such as ?prune, is on
            return schema | {"type": "string", "enum": ["1", "0", "true", "false", ""], "default": "0"}
        case "integer":
            return {"minimum": 0, "maximum": QUERY_NUMBER_MAX} | schema
        case _:
            return {key: value for key, value in schema.items() if value != ""}


# Reads the descriptions of routes, objects and fields from docstrings.

#: Matches the description of one field in a docstring, such as "ttl: lifetime".
_FIELD: Final = lazy_pattern(r"(\w+): (.+)")
#: The line break and the indentation between two lines that describe the same field.
_CONTINUED: Final = lazy_pattern(r"\n +")


def sentences(doc: str) -> tuple[str, str]:
    """Return the first sentence of a docstring, and the rest."""
    first, *rest = inspect.cleandoc(doc).split("\n\n")
    head, _, tail = " ".join(first.split()).partition(". ")
    return head.removesuffix("."), "\n\n".join(filter(None, [tail, *rest]))


def field_descriptions(doc: str) -> dict[str, str]:
    """Return field -> text, from the lines like "ttl: lifetime" after the first paragraph."""
    lines = _CONTINUED.sub(" ", doc.partition("\n\n")[2]).splitlines()
    return {found[1]: found[2] for line in lines if (found := _FIELD.fullmatch(line))}
