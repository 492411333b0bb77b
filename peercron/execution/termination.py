"""Ends the descendants of a process: sends TERM once to all of them, then KILL until none is left."""

from __future__ import annotations

import signal

from peercron.execution.constants import SWEEP_S_MAX, SWEEP_S_MIN
from peercron.execution.host_processes import (
    Process,
    catches,
    descendants,
    is_running,
    kill_descendants,
    send_signal_to_all,
)


class KillBackoff:
    """Says when to send KILL again.

    The first retries come soon, to catch processes that were forked during the last try. Later retries are rare: a
    process that waits in the kernel for a dead disk cannot be killed, and the retries must not use up a processor.
    """

    def __init__(self) -> None:
        self._step_s = SWEEP_S_MIN
        self.retry_at = 0.0

    def tried(self, now: float) -> None:
        self.retry_at = now + self._step_s
        self._step_s = min(2 * self._step_s, SWEEP_S_MAX)


class Termination:
    """Ends all descendants of one process, but not the process itself.

    The caller checks whether any descendant is left. As long as there is one, the caller calls `advance` at `wake_at`,
    and when one has exited.
    """

    def __init__(self, root: int) -> None:
        self._root = root
        #: The processes that have got TERM and may still run.
        self._signalled: list[Process] = []
        self._may_clean_up = False
        self._backoff = KillBackoff()
        self.wake_at = 0.0

    def advance(self, now: float, kill_at: float) -> None:
        """Send the signal that is due. A later call may give an earlier `kill_at`."""
        if now < kill_at:
            self._send_term()
            self.wake_at = kill_at
        elif now >= self._backoff.retry_at:
            kill_descendants(self._root)
            self._backoff.tried(now)
            self.wake_at = self._backoff.retry_at

    def _send_term(self) -> None:
        """Send TERM to all descendants. When they have ended, send it to those that they forked just before it came.

        There is no second round if a signalled process has a handler for TERM. A new process may then be part of that
        handler's cleanup, which a TERM would interrupt.
        """
        if self._may_clean_up:
            return
        while self._signalled and not is_running(self._signalled[-1]):
            self._signalled.pop()
        if not self._signalled:
            self._signalled = descendants(self._root)
            self._may_clean_up = any(catches(process, signal.SIGTERM) for process in self._signalled)
            send_signal_to_all(self._signalled, signal.SIGTERM)
