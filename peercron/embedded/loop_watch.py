"""Measures how long a coroutine blocks the event loop."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator
from functools import partial
from typing import Any, Final, Generic, TypeVar

from peercron.clock import SystemClock

T = TypeVar("T")
#: If a coroutine blocks the event loop for longer than this, it is reported. asyncio's debug mode has the same limit.
BLOCK_MS: Final = 100


class Watched(Generic[T]):
    """Awaits a coroutine, and reports steps that block the event loop for longer than BLOCK_MS.

    `on_block` gets the duration of the step in milliseconds. A step is reported only if it is the longest so far.
    """

    def __init__(self, coroutine: Coroutine[Any, Any, T], on_block: Callable[[int], None]) -> None:
        self._coroutine, self._on_block = coroutine, on_block
        self._longest_ms = BLOCK_MS

    def __await__(self) -> Generator[Any, Any, T]:
        clock = SystemClock()
        step: Callable[[], Any] = partial(self._coroutine.send, None)
        while True:
            began_s = clock.monotonic()
            try:
                awaited = step()
            except StopIteration as end:
                result: T = end.value
                return result
            finally:
                self._check(round((clock.monotonic() - began_s) * 1000))
            try:
                step = partial(self._coroutine.send, (yield awaited))
            except BaseException as error:  # noqa: BLE001 - passed on to the coroutine, like a cancellation
                step = partial(self._coroutine.throw, error)

    def _check(self, step_ms: int) -> None:
        if step_ms > self._longest_ms:
            self._longest_ms = step_ms
            self._on_block(step_ms)
