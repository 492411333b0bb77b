"""Converts Python values to JSON and back, including datetimes, UUIDs, Decimals, enums, dataclasses and models.

msgspec reads what it can. Alone, it would change stored values: it writes PT5400S for 1h30m and Z for +00:00, and
cannot read 1h30m, a union of two dataclasses, or an enum with mixed values.
"""

from __future__ import annotations

import json
import sys
import types
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import fields, is_dataclass
from datetime import date, datetime, timedelta
from enum import Enum, EnumType
from typing import Any, Final, Literal, TypeAlias, TypeVar, Union, cast, get_args, get_origin

from peercron.system.serialization import lazy_values, pydantic_models
from peercron.system.serialization.type_hints import field_types, underlying
from peercron.units import format_duration, parse_duration_ms

#: Any value that JSON can represent.
JsonValue: TypeAlias = "dict[str, JsonValue] | list[JsonValue] | str | int | float | bool | None"
#: The value of a key in the shared state, or the payload of an item in a queue.
StoredValue: TypeAlias = "JsonValue | bytes"
T = TypeVar("T")
_PLAIN: Final = (str, int, float, type(None))


class DroppedValue:
    """Stands for a result that JSON would change, and that its caller therefore must not get."""

    def __init__(self, why: str) -> None:
        self.why = why


def to_json(value: object, *, naive: bool = False) -> Any:
    """Return a value that `json.dumps` can write. This function also works as the `default` of `json.dumps`.

    Conversions: datetime -> RFC 3339 instant, timedelta -> duration like 1h30m, set -> list, Enum -> its value,
    UUID, Decimal and a lazy translation of Django -> text, dataclass and pydantic model -> object. Any other object
    that JSON cannot represent raises TypeError.

    A datetime without a time zone raises ValueError unless `naive` is True. Set `naive` only if another key of the same
    object names the zone.

    >>> to_json({"wait": timedelta(minutes=90), "day": date(2026, 12, 1)})
    {'wait': '1h30m', 'day': '2026-12-01'}
    """
    if isinstance(value, _PLAIN):
        return value
    if isinstance(value, Mapping):
        return {_key(key, naive=naive): to_json(each, naive=naive) for key, each in value.items()}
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
    if _is_instance(value, "uuid", "UUID") or _is_instance(value, "decimal", "Decimal"):
        return str(value)
    if pydantic_models.is_model(type(value)):
        return pydantic_models.dump(value)
    if lazy_values.is_lazy(value):
        return to_json(lazy_values.evaluated(value), naive=naive)
    raise TypeError(f"{type(value).__name__} has no form in JSON: use text, numbers, lists, dicts or dataclasses")


def translated(value: Any) -> Any:
    """Return a value with its lazy translations as text. Only this thread or task has the language that is meant.

    A value without one stays as it is. So does one without a form in JSON, whose later conversion says why.
    """
    with suppress(Exception):  # reading a value may run code of the application
        if lazy_values.has_lazy_part(value):
            if isinstance(value, Mapping):
                return {lazy_values.evaluated(key): translated(each) for key, each in value.items()}
            return [translated(each) for each in value] if isinstance(value, list | tuple) else to_json(value)
    return value


def _is_instance(value: object, module: str, name: str) -> bool:
    """Return whether a value has this class. The module is not imported, because attempts start faster without it."""
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def _key(key: object, *, naive: bool) -> object:
    if not isinstance(plain := to_json(key, naive=naive), _PLAIN):
        raise TypeError(f"{type(key).__name__} cannot be a key in JSON: use text or numbers")
    return plain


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
    text_kinds = [each for each in members or (kind,) if _may_be_text(underlying(each))]
    if isinstance(value, str) and (value == "null" or value[:1] in ("[", "{")):  # `to_param` writes JSON like this
        for each in text_kinds:
            with suppress(ValueError):
                return cast("T", _convert(value, each))
    if value == "null" and types.NoneType in members:
        return None  # type: ignore[return-value]
    try:
        if isinstance(value, str) and value[:1] in ("[", "{") and all(map(_is_root_model, text_kinds)):
            value = json.loads(value)
        converted: T = _convert(_with_parsed_text(value, kind), kind)
    except ValueError as error:
        raise TypeError(f"{name}: {error}") from None
    return converted


def _may_be_text(kind: object) -> bool:
    is_choice = isinstance(kind, EnumType) or get_origin(kind) is Literal
    return kind in (str, object, Any) or is_choice or _is_root_model(kind)


def _is_root_model(kind: object) -> bool:
    return getattr(kind, "__pydantic_root_model__", False)


def _convert(value: object, kind: Any) -> Any:
    """Convert a value with msgspec. Raises ValueError if it does not fit the type."""
    import msgspec  # imported here, because attempts start faster without it

    try:
        return msgspec.convert(value, kind, strict=False, dec_hook=_custom)
    except msgspec.ValidationError as error:
        raise ValueError(str(error)) from None
    except (NameError, AttributeError) as error:  # a class in `kind` has an annotation only for type checkers
        problem = f"the annotations of {kind!r} cannot be evaluated: {error}; import that name at run time"
    except TypeError as error:  # msgspec refuses some unions and enums
        problem = str(error)
    return _convert_parts(value, underlying(kind), problem)


def _custom(kind: type, value: object) -> object:
    """Convert a value to a class that msgspec does not know. msgspec checks the class of the result."""
    return pydantic_models.load(value, kind) if pydantic_models.is_model(kind) else value


def _member_of(value: object, members: Sequence[object], name: str) -> object:
    for form in (to_json, to_param):
        for member in members:
            if form(member) == value:
                return member
    raise ValueError(f"{value!r:.80} is not a value of {name}")


def _first_fitting(value: object, members: Sequence[Any]) -> object:
    """Convert a value to the first type of a union that it fits. Among dataclasses or models, the closest wins."""
    if value is None and types.NoneType in members:
        return None
    models = tuple(filter(pydantic_models.is_model, map(underlying, members)))
    errors = []
    others = (each for each in members if each is not types.NoneType)
    for member in sorted(others, key=lambda each: _differing_fields(value, underlying(each))):
        try:
            return pydantic_models.load(value, *models) if underlying(member) in models else _convert(value, member)
        except ValueError as error:
            errors.append(str(error))
    raise ValueError("; ".join(dict.fromkeys(errors)))


def _differing_fields(value: object, kind: Any) -> int:
    """Return how many fields only the value or only the dataclass has. A dataclass drops those that it lacks."""
    if isinstance(value, Mapping) and is_dataclass(kind := get_origin(kind) or kind):
        return len(value.keys() ^ {field.name for field in fields(kind)})
    return 0


def _convert_parts(value: object, kind: Any, problem: str) -> Any:
    """Convert the parts of a value one by one. A field of an unknown type keeps its JSON. Raises ValueError."""
    origin, inner = get_origin(kind) or kind, get_args(kind)
    if kind is object:
        return value
    if members := _members_of_union(kind):
        return _first_fitting(value, members)
    if isinstance(kind, type) and issubclass(kind, Enum):
        return _member_of(value, list(kind), kind.__name__)
    if origin is Literal:
        return _member_of(value, inner, str(kind))
    if isinstance(origin, type) and is_dataclass(origin):
        return _dataclass_of(_convert(value, dict), origin)
    if len(inner) == 2 and isinstance(origin, type) and issubclass(origin, Mapping):
        return {_convert(key, inner[0]): _convert(each, inner[1]) for key, each in _convert(value, dict).items()}
    if inner and isinstance(origin, type) and issubclass(origin, Collection):
        has_own_types = origin is tuple and inner[-1] is not Ellipsis
        items = _convert(value, types.GenericAlias(tuple, (Any,) * len(inner)) if has_own_types else list)
        return _convert([_convert(each, of_item) for each, of_item in _with_types(items, kind)], origin)
    raise ValueError(problem)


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


def _with_parsed_text(value: object, kind: object) -> object:
    """Parse the text that msgspec gets wrong: durations like 1h30m, and Decimals in a union with other numbers."""
    kind = underlying(kind)
    inner, members = get_args(kind), [underlying(each) for each in _members_of_union(kind)]
    if isinstance(value, str):
        decimal: Any = getattr(sys.modules.get("decimal"), "Decimal", None)
        if decimal in members and str not in members and (int in members or float in members):
            with suppress(ArithmeticError):
                return decimal(value)
        is_duration = kind is timedelta or (timedelta in members and str not in members)
        return timedelta(milliseconds=parse_duration_ms(value)) if is_duration else value
    if members:
        for each in members:
            value = _with_parsed_text(value, each)
    elif isinstance(value, Mapping) and isinstance(kind, type) and (is_dataclass(kind) or issubclass(kind, dict)):
        hints = field_types(kind)
        return {key: _with_parsed_text(each, hints.get(key)) for key, each in value.items()}
    elif isinstance(value, Mapping) and len(inner) == 2:
        return {key: _with_parsed_text(each, inner[1]) for key, each in value.items()}
    elif isinstance(value, list) and isinstance(kind, type) and len(getattr(kind, "_fields", ())) == len(value):
        hints = field_types(kind)  # a NamedTuple
        return [_with_parsed_text(each, hints.get(kind._fields[at])) for at, each in enumerate(value)]  # type: ignore[attr-defined]
    elif isinstance(value, list) and inner:
        return [_with_parsed_text(each, of_item) for each, of_item in _with_types(value, kind)]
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
