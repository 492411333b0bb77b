"""Converts the query or the JSON body of a request to the type that its endpoint declares.

msgspec does not decode the request in one call, because it would stop at the first error, with a message for
programmers. Lengths, patterns and upper limits in a body are left to `apply`, which checks them for all callers.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Any, Generic

import msgspec.inspect as types

from peercron.core.struct_rows import as_struct
from peercron.daemon.requests.body_fields import BodyFields, fields_of
from peercron.daemon.requests.errors import BadRequest
from peercron.daemon.requests.parameters import query_flag, query_integer
from peercron.formats.api.endpoint import In
from peercron.formats.api.field_types import PARSER, Query
from peercron.formats.api.parameters import QUERY_NUMBER_MAX
from peercron.system.config.fields import nearest


@as_struct
class _Field:
    """A field of a request. `kind` is its type without metadata and null, and `parse` is from `parsed_by`."""

    declared: types.Field
    kind: types.Type
    parse: Callable[[Any], Any] | None
    is_nullable: bool

    @classmethod
    def of(cls, declared: types.Field) -> _Field:
        kind, parse, is_nullable = declared.type, None, False
        while isinstance(kind, types.Metadata | types.UnionType):
            if isinstance(kind, types.Metadata):
                parse, kind = parse or (kind.extra or {}).get(PARSER), kind.type
            else:
                is_nullable, kind = is_nullable or kind.includes_none, kind.types[0]
        return cls(declared, kind, parse, is_nullable)

    @property
    def options(self) -> Mapping[str, Any]:
        """Text -> value, if the field is a choice. Otherwise empty."""
        if isinstance(self.kind, types.EnumType):
            return {option.value: option for option in self.kind.cls}
        if isinstance(self.kind, types.LiteralType):
            return {str(option): option for option in self.kind.values}
        return {}


class RequestParser(Generic[In]):
    """Reads requests of one type."""

    def __init__(self, takes: type[In]) -> None:
        self._takes, self.is_query = takes, issubclass(takes, Query)
        self.query_names: tuple[str, ...] = takes.__struct_encode_fields__ if self.is_query else ()

    @cached_property
    def _fields(self) -> Mapping[str, _Field]:
        """Name in the request -> field. It is made at the first request, so that a node starts faster."""
        described = types.type_info(self._takes)
        assert isinstance(described, types.StructType)
        return {field.encode_name: _Field.of(field) for field in described.fields}

    def parse(self, query: Mapping[str, str], parsed_body: Any) -> In:
        """Raise BadRequest for the first wrong parameter of a query, or ConfigError for all wrong fields of a body."""
        fields = self._fields
        if self.is_query:
            wanted = [(name, each) for name, each in fields.items() if each.declared.required or name in query]
            return self._takes(**{each.declared.name: _from_query(query, name, each) for name, each in wanted})
        body = fields_of(parsed_body, tuple(fields))
        values = {
            each.declared.name: _from_body(body, name, each)
            for name, each in fields.items()
            if each.declared.required or (name in body.values and not (each.is_nullable and body.values[name] is None))
        }
        body.check()
        return self._takes(**values)


def _from_query(query: Mapping[str, str], name: str, field: _Field) -> Any:
    given = query.get(name)
    if field.parse is not None:
        try:
            return field.parse(given or "")
        except ValueError as error:
            raise BadRequest(f"query.{name}", str(error)) from None
    if given is None:
        raise BadRequest(f"query.{name}", "required")
    if options := field.options:
        if given not in options:
            message = f"{given!r:.80}: must be one of {', '.join(options)}{nearest(given[:80], tuple(options))}"
            raise BadRequest(f"query.{name}", message)
        return options[given]
    if isinstance(field.kind, types.IntType):
        return query_integer(query, name, 0, low=field.kind.ge or 0, high=field.kind.le or QUERY_NUMBER_MAX)
    return query_flag(query, name) if isinstance(field.kind, types.BoolType) else given


def _from_body(body: BodyFields, name: str, field: _Field) -> Any:
    """Return the value of a field. If it is wrong, note the problem in `body`."""
    given, declared = body.values.get(name), field.declared
    if field.parse is not None:
        try:
            return field.parse(given)
        except ValueError as error:
            return body.reject(name, str(error), None)
    if options := field.options:
        if isinstance(given, str) and given in options:
            return options[given]
        hint = nearest(given[:80], tuple(options)) if isinstance(given, str) else ""
        return body.reject(name, f"{given!r:.80}: must be one of {', '.join(options)}{hint}", None)
    match field.kind:
        case types.BoolType():
            return body.flag(name)
        case types.IntType(ge=low):
            return body.integer(name, low=low or 0)
        case types.StrType():
            return body.text(name, None if declared.required else "")
        case types.AnyType():
            return given if name in body.values else body.reject(name, "required: any JSON", None)
        case _:
            raise TypeError(f"the field {name} needs `parsed_by`")
