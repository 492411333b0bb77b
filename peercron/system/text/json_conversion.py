"""Converts Python values to JSON and back, including datetimes, timedeltas and dataclasses."""

from __future__ import annotations

import json
import types
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import fields, is_dataclass
from datetime import date, datetime, timedelta
from enum import Enum
from typing import Any, Final, TypeAlias, TypeVar, Union, get_args, get_origin

from peercron.system.text.type_hints import field_types, underlying
from peercron.units import format_duration, parse_duration_ms

#: Any value that JSON can represent.
JsonValue: TypeAlias = "dict[str, JsonValue] | list[JsonValue] | str | int | float | bool | None"
#: The value of a key in the shared state, or the payload of an item in a queue.
StoredValue: TypeAlias = "JsonValue | bytes"
T = TypeVar("T")
_PLAIN: Final = (str, int, float, type(None))


def to_json(value: object, *, naive: bool = False) -> Any:
    """Return a value that `json.dumps` can write. This function also works as the `default` of `json.dumps`.

    Conversions: datetime -> RFC 3339 instant, timedelta -> duration like 1h30m, set -> list, Enum -> its value,
    dataclass -> object. Any other object that JSON cannot represent raises TypeError.

    A datetime without a time zone raises ValueError unless `naive` is True. Set `naive` only if another key of the same
    object names the zone.

    >>> to_json({"wait": timedelta(minutes=90), "day": date(2026, 12, 1)})
    {'wait': '1h30m', 'day': '2026-12-01'}
    """
    if isinstance(value, _PLAIN):
        return value
    if isinstance(value, Mapping):
        return {key: to_json(each, naive=naive) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [to_json(each, naive=naive) for each in value]
    if isinstance(value, set | frozenset):
        return sorted((to_json(each, naive=naive) for each in value), key=repr)  # sets have no fixed order
    if isinstance(value, timedelta):
        return duration_text(value)
    if isinstance(value, datetime) and value.tzinfo is None and not naive:
        raise ValueError(
            f"{value!r} has no time zone, so it would mean another instant on another host: "
            "give it one, for example datetime.now(UTC)"
        )
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, Enum):
        return to_json(value.value, naive=naive)
    if is_dataclass(value) and not isinstance(value, type):
        return {field.name: to_json(getattr(value, field.name), naive=naive) for field in fields(value)}
    raise TypeError(f"{type(value).__name__} has no form in JSON: use text, numbers, lists, dicts or dataclasses")


def duration_text(duration: timedelta) -> str:
    """Return a duration in the text format of job definitions, rounded to 1 ms. Raises ValueError if it is negative.

    >>> duration_text(timedelta(seconds=1.5))
    '1s500ms'
    """
    if duration < timedelta():
        raise ValueError(f"{duration!r} is negative: a duration must be at least 0")
    return format_duration(round(duration / timedelta(milliseconds=1)))


def to_param(value: object) -> str:
    """Return a value as text for a param of a run. The text is JSON, but strings, dates and durations are unquoted.

    >>> to_param("mon"), to_param(True), to_param([1, 2]), to_param(date(2026, 12, 1))
    ('mon', 'true', '[1, 2]', '2026-12-01')
    """
    plain = to_json(value)
    return plain if isinstance(plain, str) else json.dumps(plain)


def definition_json(keys: Mapping[str, object]) -> dict[str, Any]:
    """Return the definition of a job as JSON. `keys` are those of jobs.toml.

    `schedule` may be a timedelta or a datetime, which mean `every` and `at`. A datetime without a time zone is in the
    zone of the key `timezone`.

    >>> definition_json({"schedule": timedelta(minutes=5), "params": {"pages": [1, 2]}})
    {'every': '5m', 'params': {'pages': '[1, 2]'}}
    """
    given = dict(keys)
    schedule, params = given.get("schedule"), given.get("params")
    if isinstance(schedule, timedelta | datetime):
        del given["schedule"]
        given = {"every" if isinstance(schedule, timedelta) else "at": schedule} | given
    if isinstance(params, Mapping):
        given["params"] = {
            name: value if isinstance(value, str | int | float) else to_param(value) for name, value in params.items()
        }
    found: dict[str, Any] = to_json(given, naive=True)
    return found


def from_json(value: object, kind: type[T], name: str) -> T:
    """Convert a JSON value, or the text of a param, to the type `kind`. Undoes `to_json` and `to_param`.

    If `kind` allows `str`, a string is returned unchanged. Raises TypeError if the value does not fit `kind`. The error
    message begins with `name`.

    >>> from_json("1h30m", timedelta, "wait"), from_json("[1, 2]", list[int], "pages")
    (datetime.timedelta(seconds=5400), [1, 2])
    """
    members = _members_of_union(kind)
    if kind is Any or kind is object or (isinstance(value, str) and (kind is str or str in members)):
        return value  # type: ignore[return-value]
    if value == "null" and types.NoneType in members:
        return None  # type: ignore[return-value] # `to_param` writes None as null
    try:
        is_text = any(underlying(each) in (str, object, Any) for each in members or (kind,))
        if isinstance(value, str) and value[:1] in ("[", "{") and not is_text:
            value = json.loads(value)
        converted: T = _convert(_with_timedeltas(value, kind), kind)
    except ValueError as error:
        raise TypeError(f"{name}: {error}") from None
    return converted


def _convert(value: object, kind: Any) -> Any:
    """Convert a value with msgspec. Raises ValueError if it does not fit the type."""
    import msgspec  # imported here, because attempts start faster without it

    try:
        return msgspec.convert(value, kind, strict=False)
    except msgspec.ValidationError as error:
        raise ValueError(str(error)) from None
    except (NameError, AttributeError) as error:  # a class in `kind` has an annotation only for type checkers
        return _convert_parts(value, underlying(kind), error)


def _convert_parts(value: object, kind: Any, unresolved: Exception) -> Any:
    """Convert the parts of a value one by one. A field of an unknown type keeps its JSON. Raises ValueError."""
    origin, inner = get_origin(kind) or kind, get_args(kind)
    if kind is object:
        return value
    if members := _members_of_union(kind):
        if value is None and types.NoneType in members:
            return None
        errors = []
        for member in (each for each in members if each is not types.NoneType):
            try:
                return _convert(value, member)
            except ValueError as error:
                errors.append(str(error))
        raise ValueError("; ".join(errors))
    if isinstance(origin, type) and is_dataclass(origin):
        return _dataclass_of(_convert(value, dict), origin)
    if len(inner) == 2 and isinstance(origin, type) and issubclass(origin, Mapping):
        return {_convert(key, inner[0]): _convert(each, inner[1]) for key, each in _convert(value, dict).items()}
    if inner and isinstance(origin, type) and issubclass(origin, Collection):
        has_own_types = origin is tuple and inner[-1] is not Ellipsis
        items = _convert(value, types.GenericAlias(tuple, (Any,) * len(inner)) if has_own_types else list)
        return _convert([_convert(each, of_item) for each, of_item in _with_types(items, kind)], origin)
    raise ValueError(f"the annotations of {kind!r} cannot be evaluated: {unresolved}; import that name at run time")


def _dataclass_of(value: Mapping[str, object], kind: Any) -> object:
    """Return an instance of a dataclass with these fields. Raises ValueError if one is missing or does not fit."""
    hints = field_types(kind)
    arguments: dict[str, object] = {}
    later: dict[str, object] = {}
    for field in fields(kind):
        if field.name in value:
            try:
                (arguments if field.init else later)[field.name] = _convert(value[field.name], hints[field.name])
            except ValueError as error:
                raise ValueError(f"{field.name}: {error}") from None
    try:
        instance = kind(**arguments)
    except TypeError as error:
        raise ValueError(str(error)) from None
    for name, each in later.items():
        object.__setattr__(instance, name, each)  # the class may be frozen
    return instance


def _with_timedeltas(value: object, kind: object) -> object:
    """Replace durations like 1h30m by timedeltas where the type asks for them. msgspec cannot read such durations."""
    kind = underlying(kind)
    inner, members = get_args(kind), [underlying(each) for each in _members_of_union(kind)]
    if isinstance(value, str):
        is_duration = kind is timedelta or (timedelta in members and str not in members)
        return timedelta(milliseconds=parse_duration_ms(value)) if is_duration else value
    if members:
        for each in members:
            value = _with_timedeltas(value, each)
    elif isinstance(value, Mapping) and isinstance(kind, type) and is_dataclass(kind):
        hints = field_types(kind)
        return {key: _with_timedeltas(each, hints.get(key)) for key, each in value.items()}
    elif isinstance(value, Mapping) and len(inner) == 2:
        return {key: _with_timedeltas(each, inner[1]) for key, each in value.items()}
    elif isinstance(value, list) and inner:
        return [_with_timedeltas(each, of_item) for each, of_item in _with_types(value, kind)]
    return value


def _with_types(items: Sequence[object], kind: object) -> Iterator[tuple[object, object]]:
    """Yield each item with its type, where `kind` is a type such as `list[int]` or `tuple[int, str]`."""
    inner = get_args(kind)
    has_own_types = get_origin(kind) is tuple and inner[-1] is not Ellipsis and len(inner) == len(items)
    return zip(items, inner if has_own_types else inner[:1] * len(items), strict=True)


def _members_of_union(kind: object) -> tuple[Any, ...]:
    """Return the types of a union such as `str | None`, or () if the type is not a union."""
    kind = underlying(kind)
    if get_origin(kind) not in (Union, types.UnionType):
        return ()
    return tuple(member for each in get_args(kind) for member in _members_of_union(each) or (each,))
