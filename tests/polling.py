"""Waits for conditions by polling, where there is no event to wait for."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from typing import Any

PAUSE_S = 0.002
#: A task that polls without a pause never rests. `until_idle` gives it this many turns.
TURNS_MAX = 100
SOURCE_CHARS_MAX = 300


async def until(condition: Callable[[], Any] | Callable[[], Awaitable[Any]], timeout_s: float = 20.0) -> Any:
    """Wait until the condition returns something true, and return the result.

    Raises TimeoutError, which names the condition and its last result.
    """
    found: Any = None
    try:
        async with asyncio.timeout(timeout_s):
            while True:
                found = condition()
                if inspect.isawaitable(found):
                    found = await found
                if found:
                    return found
                await asyncio.sleep(PAUSE_S)
    except TimeoutError:
        raise TimeoutError(f"still {found!r} after {timeout_s:g} s: {_source_of(condition)}") from None


def _source_of(condition: Callable[[], Any]) -> str:
    """Return the source code of the condition as one line."""
    try:
        return " ".join(inspect.getsource(condition).split())[:SOURCE_CHARS_MAX]
    except (OSError, TypeError):  # the condition has no source file
        return repr(condition)


async def until_idle() -> None:
    """Let the loop run until no callback is ready. A test can then assert that something has not happened."""
    loop: Any = asyncio.get_running_loop()
    for _ in range(TURNS_MAX):
        await asyncio.sleep(0)
        if not loop._ready:
            return
