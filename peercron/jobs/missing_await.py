"""Keeps a write from being lost because nobody awaits its coroutine.

Synchronous code cannot await, and a caller such as Django's `transaction.on_commit` drops what its callback returns.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import logging
from collections.abc import Callable, Coroutine, Generator
from types import MethodType
from typing import Any, NoReturn, TypeVar, cast

from peercron.jobs.calls import Call

Method = TypeVar("Method", bound=Callable[..., Coroutine[Any, Any, Any]])

log = logging.getLogger(__name__)


def blocks_without_loop(method: Method) -> Method:
    """Let an `async def NAME` call `NAME_sync` at once if its thread has no running event loop.

    The result is still a coroutine, so `asyncio.run` takes it. Within an event loop nothing may block, so there a
    coroutine that never starts logs an error.
    """
    return cast("Method", _Method(method))


class _Method:
    """A method that `inspect` takes for an `async def`, as `mock.patch` and `async_to_sync` require."""

    def __init__(self, method: Callable[..., Coroutine[Any, Any, Any]]) -> None:
        self._method = method
        functools.update_wrapper(self, method)
        vars(self).update({name: getattr(method, name) for name in ("__code__", "__defaults__", "__kwdefaults__")})

    @property
    def __signature__(self) -> inspect.Signature:
        return inspect.signature(self._method)

    def __get__(self, owner: object, _: type | None = None) -> object:
        return self if owner is None else MethodType(self, owner)

    def __call__(self, owner: Any, /, *args: object, **named: object) -> object:
        name = self._method.__name__
        if _has_loop():
            work = functools.partial(self._method, owner, *args, **named)
            coroutine: Any = _Unstarted(owner.__name__, name).start(work)
            coroutine.__qualname__ = f"{owner.__name__}.{name}"  # for Python's own warning
            return coroutine
        value = getattr(owner, f"{name}_sync")(*args, **named)
        finished = _FinishedCall(value) if isinstance(value, Call) else _FinishedChange(value)
        vars(finished).update(getattr(value, "__dict__", {}), _outcome=value)
        return finished


def _has_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


class _Unstarted:
    """Logs an error if it is dropped before its coroutine has started."""

    def __init__(self, job: str, method: str) -> None:
        self._job, self._method, self._has_started = job, method, False

    async def start(self, work: Callable[[], Coroutine[Any, Any, Any]]) -> Any:
        self._has_started = True
        return await work()

    def __del__(self) -> None:
        if not self._has_started:
            advice = f"await it, or use {self._method}_sync in a plain function"
            why = "it was never awaited, or was cancelled before its start"
            log.error("%s.%s(…) has done nothing: %s; %s", self._job, self._method, why, advice)


class _Finished:
    """A coroutine whose work is done. Unlike a native one, it may be dropped without a warning."""

    _outcome: object

    def __await__(self) -> Generator[None, None, object]:
        yield from ()
        return self._outcome

    def send(self, _: None) -> NoReturn:
        raise StopIteration(self._outcome)

    def throw(self, error: BaseException, *_: object) -> NoReturn:
        raise error

    def close(self) -> None:
        pass


class _FinishedCall(_Finished, Call[Any]):
    """The call that `enqueue` has put."""


class _FinishedChange(_Finished, int):
    """Whether `cancel` or `reschedule` has found the call."""
