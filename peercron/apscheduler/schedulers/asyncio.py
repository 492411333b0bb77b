"""AsyncIOScheduler: for programs with an event loop."""

from __future__ import annotations

from peercron.apscheduler.schedulers.base import BaseScheduler


class AsyncIOScheduler(BaseScheduler):
    """A scheduler for programs with an event loop. Jobs run in separate processes, even if they are coroutines."""

    def shutdown(self, wait: bool = True) -> None:
        """Stop the node in the background, without blocking the event loop.

        At exit, the program waits until the node has stopped.
        """
        super().shutdown(wait=False)
