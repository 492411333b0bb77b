"""Serializes a function call as JSON for a job parameter, so that another process can make the call."""

from __future__ import annotations

import inspect
import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields, is_dataclass
from datetime import date, datetime, timedelta
from functools import partial
from typing import Any

from peercron.apscheduler.function_call import TYPE, VALUE
from peercron.apscheduler.successor import ADVICE
from peercron.embedded.node import module_name
from peercron.system.serialization.type_hints import signature_of


def describe_call(function: Callable[..., object] | str, args: Iterable[object], kwargs: Mapping[str, object]) -> str:
    """Return a function call as JSON text. A `FunctionCall` job gets this text as its param `call`.

    `function` is a function, or its name as "module:function".

    Raises ValueError if the arguments do not fit the function, or if another process could not make the call.
    """
    target = function if isinstance(function, str) else target_of(function)
    if ":" not in target:
        raise ValueError(f"{target!r} is not the name of a function: write it as module:function")
    args = list(args)
    if not isinstance(function, str):
        try:
            signature_of(function).bind(*args, **kwargs)
        except TypeError as error:
            raise ValueError(f"{target}: {error}; check `args` and `kwargs`") from None
    try:
        given = _keeping_keys({"args": args, "kwargs": dict(kwargs)})
        return json.dumps({"function": target} | given, default=_describe)
    except TypeError as error:
        raise ValueError(
            f"{target}: another process gets the arguments, so they must be JSON, datetimes or dataclasses: {error}; "
            f"{ADVICE}"
        ) from None


def target_of(function: Callable[..., object]) -> str:
    """Return the name "module:function" by which another process can import a function.

    Raises ValueError if there is no such name.
    """
    name = getattr(function, "__qualname__", "<")
    owner = getattr(function, "__self__", None)
    if "<" in name or isinstance(function, partial) or (inspect.ismethod(function) and not isinstance(owner, type)):
        raise ValueError(
            f"{function!r} runs in another process, which cannot import it: "
            f"use a function at the top level of a module, and give its arguments as `args`; {ADVICE}"
        )
    return f"{module_name(function.__module__)}:{name}"


def _keeping_keys(value: Any) -> Any:
    """Encode dictionaries with non-string keys as lists of pairs, because JSON would convert the keys to strings."""
    if isinstance(value, list | tuple):
        return [_keeping_keys(each) for each in value]
    if not isinstance(value, dict):
        return value
    if all(isinstance(key, str) for key in value):
        return {key: _keeping_keys(each) for key, each in value.items()}
    return {TYPE: "dict", VALUE: [[_keeping_keys(key), _keeping_keys(each)] for key, each in value.items()]}


def _describe(value: object) -> dict[str, object]:
    """Return a value as a JSON object that `function_call` can convert back. Raises TypeError for unsupported types."""
    if isinstance(value, datetime):
        return {TYPE: "datetime", VALUE: value.isoformat()}
    if isinstance(value, date):
        return {TYPE: "date", VALUE: value.isoformat()}
    if isinstance(value, timedelta):
        return {TYPE: "timedelta", VALUE: value.total_seconds()}
    if is_dataclass(value) and not isinstance(value, type):
        given = {each.name: _keeping_keys(getattr(value, each.name)) for each in fields(value) if each.init}
        return {TYPE: target_of(type(value)), VALUE: given}
    raise TypeError(f"{type(value).__name__} {value!r:.80}")
