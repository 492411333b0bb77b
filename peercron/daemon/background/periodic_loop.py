"""Repeats a background action of the node, such as sending alerts or copying the history."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

log = logging.getLogger(__name__)


@asynccontextmanager
async def repeating(action: Callable[[], Awaitable[object]], every_s: float) -> AsyncIterator[None]:
    """Call an async function repeatedly while the `async with` block runs, with a pause of `every_s` before each call.

    An unexpected error is logged, and the next call follows as usual.
    """

    async def repeat() -> None:
        while True:
            await asyncio.sleep(every_s)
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
