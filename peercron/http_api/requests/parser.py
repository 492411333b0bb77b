"""Converts the query or the JSON body of a request to the type that its endpoint declares.

`msgspec.convert` would worsen the messages: it stops at the first error, and says "Invalid enum value 'shard'" without
the valid values, or the one that was meant.

Lengths, patterns and upper limits in a body are left to `apply`, which checks them for all callers.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Any, Generic

import msgspec.inspect as types

from peercron.core.struct_rows import as_struct
from peercron.errors import ConfigError, Problem
from peercron.formats.api.endpoint import In
from peercron.formats.api.field_types import JSON_INTEGER_MAX, PARSER, Query, as_integer
from peercron.formats.api.parameters import QUERY_NUMBER_MAX
from peercron.http_api.requests.body_fields import fields_of
from peercron.http_api.requests.errors import BadRequest
from peercron.http_api.requests.parameters import query_flag, query_integer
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

    def chosen(self, given: object) -> Any:
        """Return the option with this text. Raises ValueError if there is none."""
        options = self.options
        if isinstance(given, str) and given in options:
            return options[given]
        hint = nearest(given[:80], tuple(options)) if isinstance(given, str) else ""
        raise ValueError(f"{given!r:.80}: must be one of {', '.join(options)}{hint}")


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
        values, problems = {}, []
        for name, each in fields.items():
            if each.declared.required or (name in body and not (each.is_nullable and body[name] is None)):
                try:
                    values[each.declared.name] = _from_body(body, name, each)
                except ValueError as error:
                    problems.append(Problem(name, str(error)))
        if problems:
            raise ConfigError(problems)
        return self._takes(**values)


def _from_query(query: Mapping[str, str], name: str, field: _Field) -> Any:
    given = query.get(name)
    try:
        if field.parse is not None:
            return field.parse(given or "")
        if given is None:
            raise ValueError("required")
        if field.options:
            return field.chosen(given)
    except ValueError as error:
        raise BadRequest(f"query.{name}", str(error)) from None
    if isinstance(field.kind, types.IntType):
        return query_integer(query, name, 0, low=field.kind.ge or 0, high=field.kind.le or QUERY_NUMBER_MAX)
    return query_flag(query, name) if isinstance(field.kind, types.BoolType) else given


def _from_body(body: Mapping[str, Any], name: str, field: _Field) -> Any:
    """Return the value of a field. Raises ValueError, which quotes only its start: it may be as long as the body."""
    given = body.get(name)
    if field.parse is not None:
        return field.parse(given)
    if field.options:
        return field.chosen(given)
    match field.kind:
        case types.BoolType():
            if name in body and not isinstance(given, bool):
                raise ValueError(f"must be true or false, not {given!r:.80}")
            return bool(given)
        case types.IntType(ge=low):
            return _whole_number(as_integer(given), low or 0)
        case types.StrType():
            if field.declared.required and given in (None, ""):
                raise ValueError("required: text")
            if given is not None and not isinstance(given, str):
                raise ValueError(f"must be text, not {given!r:.80}")
            return given or ""
        case types.AnyType():
            if name not in body:
                raise ValueError("required: any JSON")
            return given
        case _:
            raise TypeError(f"the field {name} needs `parsed_by`")


def _whole_number(given: object, low: int) -> int:
    if given is None:
        raise ValueError("required: a whole number")
    if type(given) is not int or not low <= given <= JSON_INTEGER_MAX:
        raise ValueError(f"must be a whole number from {low} to {JSON_INTEGER_MAX}, not {given!r:.80}")
    return given
