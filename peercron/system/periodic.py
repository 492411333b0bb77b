"""The scheduler of a node's periodic duties. All of them wake on one shared tick, once a second.

Waking up is most of what an idle node costs. So a duty does not sleep for its own interval, but until the last tick
within that interval: it never comes later than it has asked for. The ticks are instants of the event loop's clock, so
they follow the time of a test or of the simulator. The loop runs all timers of one instant after a single wake-up.
"""

from __future__ import annotations

import asyncio
import logging
import math
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Final
from weakref import WeakKeyDictionary

log = logging.getLogger(__name__)

TICK_S: Final = 1.0
#: An event loop may run a timer this much too early. Its duty must not get the same tick again.
EARLY_S: Final = 0.02 if sys.platform == "win32" else 0.001

#: The first tick of each event loop. They differ, so that the nodes of one host do not all wake together.
_first_ticks_s: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, float]] = WeakKeyDictionary()


def tick_within(longest_s: float = TICK_S) -> float:
    """Return the loop's time of the last tick within `longest_s`. A time below TICK_S is not rounded to a tick."""
    loop = asyncio.get_running_loop()
    now_s = loop.time()
    if longest_s < TICK_S:
        return now_s + longest_s
    first_s = _first_ticks_s.setdefault(loop, now_s)
    return first_s + math.floor((now_s + EARLY_S + longest_s - first_s) / TICK_S) * TICK_S


def call_within(longest_s: float, callback: Callable[[], object]) -> asyncio.TimerHandle:
    """Call the function at the last tick within `longest_s`."""
    return asyncio.get_running_loop().call_at(tick_within(longest_s), callback)


async def pause(longest_s: float, unless: Callable[[], Awaitable[object]] | None = None) -> None:
    """Sleep until the last tick within `longest_s`, or until `unless` returns."""
    if unless is not None:
        with suppress(TimeoutError):
            async with asyncio.timeout_at(tick_within(longest_s)):
                await unless()
        return
    ticked = asyncio.Event()
    timer = call_within(longest_s, ticked.set)
    try:
        await ticked.wait()
    finally:
        timer.cancel()


@asynccontextmanager
async def repeating(action: Callable[[], Awaitable[object]], every_s: float) -> AsyncIterator[None]:
    """Call an async function repeatedly while the `async with` block runs, with a `pause` before each call.

    Each action has its own task, so one that hangs holds up no other. An unexpected error is logged, and the next call
    follows as usual.
    """

    async def repeat() -> None:
        while True:
            await pause(every_s)
            try:
                await action()
            except Exception:
                log.exception("background_action_failed", extra={"action": action.__qualname__})

    task = asyncio.get_running_loop().create_task(repeat())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait([task])
