"""Tells the node about jobs that a process defines after it has attached, such as those of `create_app()`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from peercron.embedded.job_modules import JobModules
from peercron.jobs import Job, registry
from peercron.system.background_tasks import start_task

#: The jobs that are defined within this time are declared together.
GATHER_S: Final = 0.1


@contextmanager
def follow_late_jobs(modules: JobModules, declare: Callable[[], Awaitable[None]]) -> Iterator[None]:
    """Call `declare` in this event loop whenever the modules have a job that their last `load` has not seen."""
    loop, defined = asyncio.get_running_loop(), asyncio.Event()

    def wake(kind: type[Job]) -> None:
        modules.check_late_job(kind)
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(defined.set)

    async def follow() -> None:
        while await defined.wait():
            await asyncio.sleep(GATHER_S)
            if not modules.is_loading:
                defined.clear()
                if modules.take_late_jobs():
                    await declare()

    task = start_task(follow())
    registry.LISTENERS.append(wake)
    try:
        yield
    finally:
        registry.LISTENERS.remove(wake)
        task.cancel()
