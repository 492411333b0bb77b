"""Converts a job to JSON and back.

A value that JSON lacks becomes {"$": [kind, …]}. An object becomes its class and its attributes.
"""

from __future__ import annotations

import inspect
import json
import math
from base64 import b64decode, b64encode
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any, Final
from zoneinfo import ZoneInfo

from apscheduler.job import Job
from apscheduler.util import obj_to_ref, ref_to_obj
from tzlocal import get_localzone

_MARK: Final = "$"


def to_json(job: Any) -> str:
    """Return the job without its next run time. Raises ValueError if another process could not restore it."""
    state = job.__getstate__() | {"next_run_time": None}
    state["func"] = _portable(state["func"])
    try:
        return json.dumps(_encode(state), separators=(",", ":"))
    except (TypeError, ValueError, RecursionError) as error:
        raise ValueError(
            f"job {job.id} cannot be stored in the cluster: {error}; pass plain values, such as the id of an object"
        ) from None


def from_json(text: str) -> Any:
    """Return the job. This imports its function and classes, so it can raise anything."""
    job = Job.__new__(Job)
    job.__setstate__(json.loads(text, object_hook=_decode))
    return job


def _portable(reference: str) -> str:
    return reference.replace("__mp_main__:", "__main__:")


def _marked(kind: str, *parts: object) -> dict[str, object]:
    return {_MARK: [kind, *map(_encode, parts)]}


def _encode(value: Any) -> object:
    kind = type(value)
    if kind in (str, int, bool, type(None)) or (kind is float and math.isfinite(value)):
        return value
    if kind is list:
        return [_encode(each) for each in value]
    if kind is dict and _MARK not in value and all(type(key) is str for key in value):
        return {key: _encode(each) for key, each in value.items()}
    if kind in _PARTS:
        return _marked(kind.__name__, *_PARTS[kind](value))
    if isinstance(value, tzinfo):
        return _encode_zone(value)
    if isinstance(value, Path):
        return _marked("path", str(value))
    if isinstance(value, Enum):
        return _marked("enum", kind, value.value)
    if inspect.isclass(value) or inspect.isfunction(value):
        return _marked("reference", _portable(obj_to_ref(value)))
    return _encode_object(value)


def _encode_zone(zone: tzinfo) -> object:
    if isinstance(zone, timezone):
        return _marked("offset", zone.utcoffset(None))
    name = getattr(zone, "key", None) or getattr(zone, "zone", None)  # of zoneinfo, or of pytz
    if not name and not isinstance(zone, ZoneInfo):
        raise TypeError(f"the time zone {zone!r} has no name")
    return _marked("zone", name or "local")


def _encode_object(value: Any) -> object:
    """Encode an object that its class and its state describe fully."""
    reduced = [*value.__reduce_ex__(2), None]
    make, arguments, state, *items = reduced
    if getattr(make, "__name__", "") != "__newobj__" or arguments != (type(value),) or any(items):
        raise TypeError(f"{type(value).__qualname__} has no form in JSON")
    return _marked("object", type(value), state)


def _restore_object(kind: Any, state: Any) -> object:
    made = kind.__new__(kind)
    if state is not None and hasattr(made, "__setstate__"):
        made.__setstate__(state)
        return made
    for attributes in state if isinstance(state, tuple) else (state,):  # a pair if the class has `__slots__`
        for name, value in (attributes or {}).items():
            object.__setattr__(made, name, value)
    return made


def _decode(found: dict[str, Any]) -> object:
    if _MARK not in found:
        return found
    kind, *parts = found[_MARK]
    return _RESTORE[kind](*parts)


def _parts_of_time(at: datetime | time) -> tuple[object, ...]:
    return at.replace(tzinfo=None).isoformat(), at.tzinfo, at.fold


_PARTS: Final[dict[type, Callable[[Any], tuple[object, ...]]]] = {
    tuple: tuple,
    set: lambda items: tuple(sorted(items, key=repr)),
    frozenset: lambda items: tuple(sorted(items, key=repr)),
    dict: lambda items: tuple([list(item) for item in items.items()]),
    float: lambda number: (str(number),),
    Decimal: lambda number: (str(number),),
    bytes: lambda data: (b64encode(data).decode(),),
    datetime: _parts_of_time,
    time: _parts_of_time,
    date: lambda day: (day.isoformat(),),
    timedelta: lambda span: (span.days, span.seconds, span.microseconds),
}
_RESTORE: Final[dict[str, Callable[..., object]]] = {
    "tuple": lambda *items: items,
    "set": lambda *items: set(items),
    "frozenset": lambda *items: frozenset(items),
    "dict": lambda *items: dict(items),
    "float": float,
    "Decimal": Decimal,
    "bytes": b64decode,
    "datetime": lambda text, zone, fold: datetime.fromisoformat(text).replace(tzinfo=zone, fold=fold),
    "time": lambda text, zone, fold: time.fromisoformat(text).replace(tzinfo=zone, fold=fold),
    "date": date.fromisoformat,
    "timedelta": timedelta,
    "offset": timezone,
    "zone": lambda name: get_localzone() if name == "local" else ZoneInfo(name),
    "path": Path,
    "enum": lambda kind, value: kind(value),
    "reference": ref_to_obj,
    "object": _restore_object,
}
