"""Codec: turns rows and commands of the core into msgpack and back, by their type annotations.

A row is an array of its fields, in order. If a field may hold rows of several types, a short tag before the row names
the type. A newer version can add fields at the end of a row (see `core.stored_format`). The writer omits such an added
field if that field and all later ones have their defaults. The reader fills in the defaults of missing fields.

The format consists of the tags and of the order and types of the fields. To change any of them, you must also change
`FORMAT`. Tests compare them with stored bytes.

Decoding can fail in two ways:

- The bytes are malformed. They fail in every version, so all members skip them.
- The bytes hold an unknown row, field or enum value, so a newer version wrote them. A node that finds such bytes in the
  log must stop.
"""

from __future__ import annotations

import dataclasses
import types
import typing
from collections.abc import Callable
from enum import StrEnum
from functools import cache
from operator import attrgetter
from typing import Any, Final

import msgpack

from peercron.core import commands
from peercron.core.feature_level import default_of, late_fields
from peercron.core.stored_format import TAGS

FORMAT: Final = 1


class UnknownRow(Exception):
    """A newer version wrote the bytes. The message names the part that this version does not know."""


Encode = Callable[[Any], Any]
Decode = Callable[[Any], Any]


def _same(value: Any) -> Any:
    return value


@cache
def _codec(annotation: Any) -> tuple[Encode, Decode]:
    """Return the functions that encode and decode values of an annotated type."""
    if annotation is commands.Command:
        return _union_codec(tuple(commands.COMMANDS))
    if dataclasses.is_dataclass(annotation) and isinstance(annotation, type):
        return _row_codec(annotation)
    origin = typing.get_origin(annotation)
    if origin in {typing.Union, types.UnionType}:
        return _union_codec(typing.get_args(annotation))
    if origin is tuple:
        return _tuple_codec(typing.get_args(annotation))
    if isinstance(annotation, type) and issubclass(annotation, StrEnum):
        return _enum_codec(annotation)
    return _same, _same


def _enum_codec(enum: type[StrEnum]) -> tuple[Encode, Decode]:
    values = {choice.value: choice.value for choice in enum}
    choices = {choice.value: choice for choice in enum}

    def encode(choice: Any) -> Any:
        # The lookup raises KeyError for an invalid value, which keeps it out of the log. No member could apply such a
        # value, and the whole cluster would stop.
        return values[choice]

    def decode(data: Any) -> Any:
        if type(data) is not str:
            raise TypeError("an enum value must be a string")
        try:
            return choices[data]
        except KeyError:
            raise UnknownRow(f"{enum.__name__} {data!r}") from None

    return encode, decode


def _row_codec(row: type) -> tuple[Encode, Decode]:
    """Return the functions that encode and decode rows of this type. Fields with plain values need no conversion."""
    hints, fields = typing.get_type_hints(row), dataclasses.fields(row)
    codecs = [_codec(hints[field.name]) for field in fields]
    special = [(place, *plan) for place, plan in enumerate(codecs) if plan != (_same, _same)]
    encoders = [(place, encode) for place, encode, _ in special]
    decoders = [(place, decode) for place, _, decode in special]
    fields_max = len(fields)
    get = _getter([field.name for field in fields])
    late = [default_of(field) for field in late_fields(row)]

    def encode_row(value: Any) -> Any:
        data = get(value)
        if late and data[-1] == late[-1]:
            data = data[: fields_max - _unused(data, late)]
        if not encoders:
            return data
        values, count = list(data), len(data)
        for place, encode in encoders:
            if place < count:
                values[place] = encode(values[place])
        return values

    # Rows in which every field has its default are common, so `decode_row` returns one shared object for them.
    usual = row() if all(field.default is not dataclasses.MISSING for field in fields) else None
    usual_data = None if usual is None else tuple(encode_row(usual))

    def decode_row(data: Any) -> Any:
        if type(data) is not tuple:
            raise TypeError("a row must be an array")
        count = len(data)
        if count > fields_max:
            raise UnknownRow(f"a {row.__name__} with {count} fields")
        if data == usual_data:
            return usual
        if not decoders:
            return row(*data)
        values = list(data)
        for place, decode in decoders:
            if place < count:
                values[place] = decode(values[place])
        return row(*values)

    return encode_row, decode_row


def _unused(data: tuple[Any, ...], defaults: list[Any]) -> int:
    """Return how many fields at the end have their default."""
    unused = 0
    while unused < len(defaults) and data[-1 - unused] == defaults[-1 - unused]:
        unused += 1
    return unused


def _getter(names: list[str]) -> Callable[[Any], tuple[Any, ...]]:
    """Return a function that returns the named fields of a row as a tuple."""
    if len(names) > 1:  # attrgetter returns a tuple only for two or more names
        return attrgetter(*names)
    return lambda value: tuple([getattr(value, name) for name in names])


def _union_codec(options: tuple[Any, ...]) -> tuple[Encode, Decode]:
    """Return the functions for a union. They build the codec of a row at its first use, to save time at the start."""
    rows: list[Any] = [option for option in options if dataclasses.is_dataclass(option)]
    others = [option for option in options if option is not type(None)]
    if not rows or len(others) == 1:
        if len(others) != 1 or _codec(others[0])[0] is _same:
            return _same, _same
        encode_one, decode_one = _codec(others[0])
        return (
            lambda value: None if value is None else encode_one(value),
            lambda data: None if data is None else decode_one(data),
        )
    tags = {row: TAGS[row] for row in rows}
    by_tag = {tag: row for row, tag in tags.items()}

    def encode(value: Any) -> Any:
        if value is None:
            return None
        row: Any = type(value)
        return tags[row], _codec(row)[0](value)

    def decode(data: Any) -> Any:
        if data is None:
            return None
        name, fields = data
        if type(name) is not str:
            raise TypeError("a type tag must be a string")
        if name not in by_tag:
            raise UnknownRow(repr(name))
        return _codec(by_tag[name])[1](fields)

    return encode, decode


def _tuple_codec(arguments: tuple[Any, ...]) -> tuple[Encode, Decode]:
    if len(arguments) == 2 and arguments[1] is Ellipsis:
        encode, decode = _codec(arguments[0])
        if encode is _same:
            return _same, _same
        return lambda value: tuple([encode(v) for v in value]), lambda data: tuple([decode(d) for d in data])
    codecs = [_codec(argument) for argument in arguments]
    if all(plan == (_same, _same) for plan in codecs):
        return _same, _same

    def encode_items(value: Any) -> Any:
        return tuple([encode(item) for (encode, _), item in zip(codecs, value, strict=True)])

    def decode_items(data: Any) -> Any:
        if type(data) is not tuple:
            raise TypeError("a tuple must be an array")
        return tuple([decode(item) for (_, decode), item in zip(codecs, data, strict=True)])

    return encode_items, decode_items


_encode_proposal, _decode_proposal = _codec(commands.Proposal)


def pack_proposal(proposal: commands.Proposal) -> bytes:
    """Return a proposal as the bytes for messages and for the log."""
    return bytes(msgpack.packb(_encode_proposal(proposal)))


def unpack_proposal(data: bytes) -> commands.Proposal:
    """Return the proposal in these bytes.

    Raises:
        UnknownRow: a newer version wrote the proposal, and this version cannot read all of it.
        ValueError, TypeError: the bytes are malformed, so no version can read them.
    """
    plain = msgpack.unpackb(data, use_list=False)
    member, session, seq, floor, (name, _), *_ = plain
    if type(member) is not str or not type(session) is type(seq) is type(floor) is int:
        raise TypeError("malformed sender of a proposal")
    try:
        proposal: commands.Proposal = _decode_proposal(plain)
    except UnknownRow as unknown:
        within = "" if str(unknown) == repr(name) else f"{unknown} in "
        raise UnknownRow(f"{within}the command {name!r} of {member}") from None
    return proposal


def encoder(annotation: Any) -> Encode:
    """Return a function that encodes values of one annotated type. For many values, it is faster than `to_plain`."""
    return _codec(annotation)[0]


def decoder(annotation: Any) -> Decode | None:
    """Return a function that decodes values of one annotated type, or None if such values need no decoding."""
    decode = _codec(annotation)[1]
    return None if decode is _same else decode


def to_plain(annotation: Any, value: Any) -> Any:
    """Return a value of an annotated type as plain tuples, strings and numbers."""
    return _codec(annotation)[0](value)


def from_plain(annotation: Any, data: Any) -> Any:
    """Return the value that `to_plain` encoded."""
    return _codec(annotation)[1](data)
