"""Keeps a write from being lost because nobody awaits its coroutine.

Synchronous code cannot await, and a caller such as Django's `transaction.on_commit` drops what its callback returns.
A caller that keeps the coroutine may await it later, in a loop and with a node that do not exist yet. So only the
caller's next instruction tells the two apart.
"""

from __future__ import annotations

import asyncio
import dis
import functools
import inspect
import logging
from collections.abc import Callable, Coroutine, Generator
from types import CodeType, FrameType, MethodType
from typing import Any, Final, NoReturn, TypeVar, cast

#: For so many places in the code, the instruction after the call is remembered.
CALL_SITES_KEPT: Final = 1_024

Method = TypeVar("Method", bound=Callable[..., Coroutine[Any, Any, Any]])

log = logging.getLogger(__name__)


def blocks_without_loop(method: Method) -> Method:
    """Let an `async def NAME` call `NAME_sync` at once if its caller drops the result, and has no event loop.

    Every other caller gets an ordinary coroutine, which logs an error if it never starts.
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
        if has_running_loop() or not _drops_result(inspect.currentframe()):
            work = functools.partial(self._method, owner, *args, **named)
            coroutine: Any = _Unstarted(owner.__name__, name).start(work)
            coroutine.__qualname__ = f"{owner.__name__}.{name}"  # for Python's own warning
            return coroutine
        return _Finished(getattr(owner, f"{name}_sync")(*args, **named))


def _drops_result(frame: FrameType | None) -> bool:
    """Return whether the value that this frame returns is thrown away, perhaps after a lambda has returned it too."""
    while frame is not None and (frame := frame.f_back) is not None:
        if (following := _after_call(frame.f_code, frame.f_lasti)) != "RETURN_VALUE":
            return following == "POP_TOP"
    return False


@functools.lru_cache(maxsize=CALL_SITES_KEPT)
def _after_call(code: CodeType, offset: int) -> str:
    """Return the name of the instruction that gets the value of the call at this offset."""
    return next((each.opname for each in dis.get_instructions(code) if each.offset > offset), "")


def has_running_loop() -> bool:
    """Return whether this thread runs an event loop."""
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
    """A coroutine whose work is done. Unlike a native one, it may be dropped without a warning.

    A function of C between the caller and the method, such as `list.extend`, may still keep it.
    """

    def __init__(self, outcome: object) -> None:
        self._outcome = outcome

    def __await__(self) -> Generator[None, None, object]:
        yield from ()
        return self._outcome

    def send(self, _: None) -> NoReturn:
        raise StopIteration(self._outcome)

    def throw(self, error: BaseException, *_: object) -> NoReturn:
        raise error

    def close(self) -> None:
        pass
