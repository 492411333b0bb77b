"""The decorators that turn a function into a job."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from typing import Any, Concatenate, Final, Unpack, cast, overload

from peercron.jobs import registry
from peercron.jobs.arguments import Parameters, Run
from peercron.jobs.callable_class import CallableClass, FunctionJob
from peercron.jobs.context import PlainRunContext, RunContext
from peercron.jobs.function_types import Awaited, Decorator, Q, QueueDecorator, QueueFunction, T
from peercron.jobs.job_class import name_of
from peercron.jobs.keys import JobKeys, OnceKeys
from peercron.units import Duration

#: A job with one of these keys takes no calls, unless its mode is "queue".
_TRIGGERS: Final = ("schedule", "every", "at", "when", "on", "webhook", "after")
#: The methods for calls. As attributes of the class itself, `functools.wraps` copies them to a decorator above it.
_METHODS: Final = tuple(name for name in vars(CallableClass) if not name.startswith("_"))


def cron(expression: str, **keys: Unpack[JobKeys]) -> Decorator:
    """Turn a function into a job that runs when a cron expression matches. `keys` are `tz`, and keys of jobs.toml.

    @cron("0 2 * * *", tz="Europe/Berlin")
    async def nightly_report(day: str = "today"): ...
    """
    _check_is_called("cron", expression, '"0 2 * * *"')
    return _decorator(schedule=expression, **keys)


def every(period: Duration, **keys: Unpack[JobKeys]) -> Decorator:
    """Turn a function into a job that runs at a fixed interval, as in `@every("30s")`.

    `period` may also be a timedelta or a number of seconds. `keys` are further keys of jobs.toml.
    """
    _check_is_called("every", period, '"30s"')
    given = timedelta(seconds=period) if isinstance(period, int | float) else period
    return _decorator(every=given, **keys)


def once(at: datetime | str, **keys: Unpack[OnceKeys]) -> Decorator:
    """Turn a function into a job that runs once. `keys` are further keys of jobs.toml.

    `at` is a datetime, or text like "2026-12-01T10:00:00Z". If it has no offset, it is a local time in the zone `tz`.
    """
    _check_is_called("once", at, '"2026-12-01T10:00:00Z"')
    return _decorator(at=at, **keys)


@overload
def job(function: None = None, /, **keys: Unpack[JobKeys]) -> QueueDecorator: ...
@overload
def job(
    function: Callable[Concatenate[RunContext, Q], Awaited[T]], /
) -> QueueFunction[Concatenate[RunContext, Q], Q, Awaited[T], T]: ...
@overload
def job(
    function: Callable[Concatenate[PlainRunContext, Q], Awaited[T]], /
) -> QueueFunction[Concatenate[PlainRunContext, Q], Q, Awaited[T], T]: ...
@overload
def job(function: Callable[Q, Awaited[T]], /) -> QueueFunction[Q, Q, Awaited[T], T]: ...
@overload
def job(function: Callable[Concatenate[RunContext, Q], T], /) -> QueueFunction[Concatenate[RunContext, Q], Q, T, T]: ...
@overload
def job(
    function: Callable[Concatenate[PlainRunContext, Q], T], /
) -> QueueFunction[Concatenate[PlainRunContext, Q], Q, T, T]: ...
@overload
def job(function: Callable[Q, T], /) -> QueueFunction[Q, Q, T, T]: ...
def job(function: Run | None = None, /, **keys: object) -> object:
    """Turn a function into a job without a schedule. It runs when `enqueue` or `peercron job run` starts it.

    @job
    async def send_mail(to: str, copies: int = 1): ...

    await send_mail.enqueue(to="ops@example.org")
    """
    if function is None:
        return functools.partial(cast("Run", job), **keys)
    kind: Any = _decorator(**keys)(function)
    has_trigger = any(keys.get(key) for key in _TRIGGERS) and keys.get("mode") != "queue"
    if not hasattr(kind, "queue") and not has_trigger:
        kind.queue = name_of(kind)
    return kind


def _check_is_called(decorator: str, argument: object, example: str) -> None:
    """Raise TypeError if the decorator is used without arguments, such as `@every` instead of `@every("30s")`."""
    if callable(argument):
        raise TypeError(f"@{decorator} needs to know when the job runs: write @{decorator}({example})")


def _decorator(**keys: object) -> Decorator:
    def make_class(function: Run) -> Any:
        if isinstance(function, type) or not hasattr(function, "__qualname__"):
            raise TypeError(f"{function!r} is not a function: write only one decorator of peercron, above a `def`")
        element = each.get("param") if isinstance(each := keys.get("for_each"), Mapping) else None
        own_element = str(element or "") if keys.get("after") else None
        parameters = Parameters(function, (element, keys.get("lock_per")), own_element)
        if isinstance(params := keys.get("params"), Mapping):
            parameters.check_classes(params)
        own = {"__module__": function.__module__, "__qualname__": function.__qualname__, "__doc__": function.__doc__}
        run = {"run": staticmethod(parameters.as_run()), "_function": staticmethod(function), "_parameters": parameters}
        kind: Any = CallableClass(function.__name__, (FunctionJob,), own | keys | run | {"_keywords": tuple(keys)})
        for name in _METHODS:
            setattr(kind, name, getattr(CallableClass, name).__get__(kind))
        registry.register(kind, inspect.currentframe())
        return kind

    return make_class
