"""BlockingScheduler: `start` blocks, for programs that do nothing else."""

from __future__ import annotations

import threading
from typing import Any

from peercron.apscheduler.schedulers.base import BaseScheduler
from peercron.client.launcher.node_enabled import why_not_attached


class BlockingScheduler(BaseScheduler):
    """A scheduler for a program that does nothing else."""

    _ended: threading.Event | None = None

    def start(self, paused: bool = False) -> None:
        """Start the scheduler, and return after `shutdown`. Ctrl-C raises KeyboardInterrupt here.

        Returns at once if the node is disabled in this process, as in a worker that imports the program to run a job.
        """
        enabled: Any = self._node_arguments.get("enabled")
        if attaches := why_not_attached(enabled, blocks=True, is_starting=True) is None:
            self._node_arguments["enabled"] = True
        # If `start` is called on a running scheduler, `super().start` raises an error. In that case `_ended` must not
        # be replaced, because the earlier call of `start` is still waiting for it.
        if not self.running:
            self._ended = threading.Event()
        super().start(paused)
        if attaches and self._ended is not None:
            self._ended.wait()

    def shutdown(self, wait: bool = True) -> None:
        super().shutdown(wait)
        if self._ended is not None:
            self._ended.set()
