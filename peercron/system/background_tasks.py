"""Tasks that nobody awaits. If one dies, its exception is logged at once, so that `peercron doctor` reports it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

log = logging.getLogger(__name__)

#: Gets the name and the exception of a task that has died.
OnFailure = Callable[[str, BaseException], None]
_on_failure: ContextVar[OnFailure | None] = ContextVar("on_failure", default=None)


@contextmanager
def failures_to(on_failure: OnFailure) -> Iterator[None]:
    """Also pass on the failures of the tasks that this block starts, and of all that these start in turn."""
    token = _on_failure.set(on_failure)
    try:
        yield
    finally:
        _on_failure.reset(token)


def start_task(work: Coroutine[Any, Any, None], name: str | None = None) -> asyncio.Task[None]:
    """Start a task whose exception is logged. The caller keeps it, because the event loop holds tasks only weakly."""
    task = asyncio.get_running_loop().create_task(work, name=name)
    task.add_done_callback(_log_failure)
    return task


def _log_failure(task: asyncio.Task[None]) -> None:
    if not task.cancelled() and (error := task.exception()) is not None:
        work = getattr(task.get_coro(), "__qualname__", "")
        log.critical("task_failed", exc_info=error, extra={"task": work})
        if (on_failure := _on_failure.get()) is not None:
            on_failure(work, error)


class Tasks:
    """The running tasks of one owner, which end together. They stay in order, so that simulations repeat."""

    def __init__(self) -> None:
        self._running: dict[asyncio.Task[None], None] = {}

    def __len__(self) -> int:
        return len(self._running)

    def __iter__(self) -> Iterator[asyncio.Task[None]]:
        return iter(self._running)

    def start(self, work: Coroutine[Any, Any, None], name: str | None = None) -> asyncio.Task[None]:
        """Start a task with `start_task`, and keep it until it ends."""
        task = start_task(work, name)
        self.keep(task)
        return task

    def keep(self, task: asyncio.Task[None]) -> None:
        """Keep a task that runs already. The caller handles its exception."""
        self._running[task] = None
        task.add_done_callback(lambda done: self._running.pop(done, None))

    def cancel(self) -> None:
        for task in self._running:
            task.cancel()

    async def wait(self, timeout_s: float | None = None) -> None:
        """Wait until the tasks that run now have ended, or until the time is up. This cancels none of them."""
        if self._running:
            await asyncio.wait(self._running, timeout=timeout_s)

    async def close(self) -> None:
        """Cancel all tasks, and wait until they have ended."""
        self.cancel()
        await asyncio.gather(*self._running, return_exceptions=True)
