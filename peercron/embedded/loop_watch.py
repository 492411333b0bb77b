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
    """Awaits a coroutine, and calls `on_block` if it blocks the event loop for longer than BLOCK_MS.

    `on_block` gets the blocked time in milliseconds. It is called again only if the coroutine blocks for even longer.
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
