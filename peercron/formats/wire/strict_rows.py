"""Decodes the rows of `formats.wire.codec` from a sender that is not trusted, or that runs another release.

Each value must have exactly the type that its field declares. Fields beyond the known ones are ignored.
"""

from __future__ import annotations

import dataclasses
import types
import typing
from collections.abc import Mapping
from enum import StrEnum
from functools import cache
from typing import Any, Final

from peercron.core.stored_format import TAGS
from peercron.formats.wire.codec import Decode, UnknownRow

#: msgpack also has unsigned integers of 64 bits, which SQLite cannot store.
INTEGERS: Final = range(-(2**63), 2**63)


@cache
def strict_decoder(annotation: Any) -> Decode:
    """Return a function that turns plain values into a value of the annotated type.

    That function raises TypeError for a value of another type, and UnknownRow for an unknown tag or enum value.

    >>> strict_decoder(tuple[int, ...])((1, True))
    Traceback (most recent call last):
    TypeError: expected int, got bool
    """
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin in {typing.Union, types.UnionType}:
        return _union(arguments)
    if origin is tuple:
        return _tuple(arguments)
    if origin is Mapping:
        key, value = map(strict_decoder, arguments)
        return lambda data: {key(k): value(v) for k, v in _exactly(dict, data).items()}
    if dataclasses.is_dataclass(annotation):
        return _row(annotation, [field.name for field in dataclasses.fields(annotation)])
    if issubclass(annotation, tuple):
        return _row(annotation, list(annotation._fields))
    if issubclass(annotation, StrEnum):
        return _enum(annotation)
    assert annotation in {int, float, bool, str, bytes}, f"no decoder for {annotation}"
    return _integer if annotation is int else lambda data: _exactly(annotation, data)


def _exactly(kind: type, data: Any) -> Any:
    if type(data) is not kind:
        raise TypeError(f"expected {kind.__name__}, got {type(data).__name__}")
    return data


def _integer(data: Any) -> Any:
    if _exactly(int, data) not in INTEGERS:
        raise TypeError("an integer is too large")
    return data


def _row(row: Any, names: list[str]) -> Decode:
    hints = typing.get_type_hints(row)
    fields = [strict_decoder(hints[name]) for name in names]
    return lambda data: row(*[decode(value) for decode, value in zip(fields, _exactly(tuple, data), strict=False)])


def _enum(enum: type[StrEnum]) -> Decode:
    choices = {choice.value: choice for choice in enum}

    def decode(data: Any) -> Any:
        if _exactly(str, data) not in choices:
            raise UnknownRow(f"{enum.__name__} {data[:40]!r}")
        return choices[data]

    return decode


def _tuple(arguments: tuple[Any, ...]) -> Decode:
    if arguments[-1] is Ellipsis:
        item = strict_decoder(arguments[0])
        return lambda data: tuple([item(value) for value in _exactly(tuple, data)])
    items = [strict_decoder(argument) for argument in arguments]

    def decode(data: Any) -> Any:
        if len(_exactly(tuple, data)) != len(items):
            raise TypeError(f"expected {len(items)} values, got {len(data)}")
        return tuple([item(value) for item, value in zip(items, data, strict=True)])

    return decode


def _union(options: tuple[Any, ...]) -> Decode:
    others = [option for option in options if option is not type(None)]
    if len(others) == 1:
        decode = strict_decoder(others[0])
    else:
        decode = _tagged(others) if dataclasses.is_dataclass(others[0]) else _one_of(others)
    return decode if len(others) == len(options) else lambda data: None if data is None else decode(data)


def _one_of(kinds: list[Any]) -> Decode:
    by_kind = {kind: strict_decoder(kind) for kind in kinds}
    return lambda data: by_kind.get(type(data), by_kind[kinds[0]])(data)


def _tagged(rows: list[Any]) -> Decode:
    by_tag = {TAGS[row]: strict_decoder(row) for row in rows}

    def decode(data: Any) -> Any:
        if len(_exactly(tuple, data)) != 2:
            raise TypeError("expected a tag and a row")
        if _exactly(str, data[0]) not in by_tag:
            raise UnknownRow(repr(data[0][:40]))
        return by_tag[data[0]](data[1])

    return decode
