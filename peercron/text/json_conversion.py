"""Converts Python values to JSON and back, including datetimes, timedeltas and dataclasses."""

from __future__ import annotations

import json
import types
from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from datetime import date, datetime, timedelta
from enum import Enum
from typing import Any, Final, TypeAlias, TypeVar, Union, get_args, get_origin, get_type_hints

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
    if kind is Any or kind is object or (isinstance(value, str) and (kind is str or str in _members_of_union(kind))):
        return value  # type: ignore[return-value]
    if value == "null" and types.NoneType in _members_of_union(kind):
        return None  # type: ignore[return-value] # `to_param` writes None as null
    import msgspec  # imported here, because attempts start faster without it

    try:
        if isinstance(value, str) and value[:1] in ("[", "{"):
            value = json.loads(value)
        return msgspec.convert(_with_timedeltas(value, kind), kind, strict=False)
    except (msgspec.ValidationError, ValueError) as error:
        raise TypeError(f"{name}: {error}") from None


def _with_timedeltas(value: object, kind: object) -> object:
    """Replace durations like 1h30m by timedeltas where the type asks for them. msgspec cannot read such durations."""
    inner, members = get_args(kind), _members_of_union(kind)
    if isinstance(value, str):
        is_duration = kind is timedelta or (timedelta in members and str not in members)
        return timedelta(milliseconds=parse_duration_ms(value)) if is_duration else value
    if members:
        for each in members:
            value = _with_timedeltas(value, each)
    elif isinstance(value, Mapping) and isinstance(kind, type) and is_dataclass(kind):
        hints = get_type_hints(kind)
        return {key: _with_timedeltas(each, hints.get(key)) for key, each in value.items()}
    elif isinstance(value, Mapping) and len(inner) == 2:
        return {key: _with_timedeltas(each, inner[1]) for key, each in value.items()}
    elif isinstance(value, list) and inner:
        has_own_types = get_origin(kind) is tuple and inner[-1] is not Ellipsis and len(inner) == len(value)
        kinds = inner if has_own_types else inner[:1] * len(value)
        return [_with_timedeltas(each, of_item) for each, of_item in zip(value, kinds, strict=True)]
    return value


def _members_of_union(kind: object) -> tuple[Any, ...]:
    """Return the types of a union such as `str | None`, or () if the type is not a union."""
    return get_args(kind) if get_origin(kind) in (Union, types.UnionType) else ()
