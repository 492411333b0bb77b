"""Ends processes that outlived their shepherd. As a subreaper, the guardian has become the parent of such processes."""

from __future__ import annotations

import os
import signal
from collections.abc import Container

from peercron.execution.guardian.attempt import Attempt
from peercron.execution.host_processes import Process, descendants_in, process_table, send_signal_to_all
from peercron.execution.termination import KillBackoff


class Orphans:
    """Kills orphans: processes that outlived their shepherd.

    If a shepherd dies without a report, its attempt stays in `attempts` until all orphans are dead. Only then does the
    attempt count as ended.
    """

    def __init__(self) -> None:
        self.attempts: list[Attempt] = []
        #: Whether there may be orphaned processes.
        self.expected = False
        self._backoff = KillBackoff()

    @property
    def kill_at(self) -> float:
        """When to call `kill` next."""
        return self._backoff.retry_at

    def expect(self) -> None:
        """Look for orphaned processes soon. Call this when a shepherd has died, but its command may still run."""
        self.expected, self._backoff = True, KillBackoff()

    def kill(self, now: float, shepherds: Container[int]) -> list[Attempt]:
        """Kill all children of this process that are not shepherds, with their descendants.

        If no such process was alive, the attempts in `self.attempts` have ended: returns them, and clears that list.
        Otherwise returns an empty list, and the caller must try again at `kill_at`.
        """
        processes = process_table()
        children = [p for p in processes.values() if p.parent == os.getpid() and p.pid not in shepherds]
        left: list[Process] = [
            p for child in children for p in (child, *descendants_in(processes, child.pid)) if p.alive
        ]
        send_signal_to_all(left, signal.SIGKILL)
        self._backoff.tried(now)
        if left:
            return []
        ended, self.attempts, self.expected = self.attempts, [], False
        return ended
