"""A watchdog for `peercron lock acquire`. If that process is killed or hangs, the watchdog ends the user's command.

This module is started as a script and imports nothing of peercron, so that it starts within milliseconds.
`peercron lock acquire` writes these lines to the watchdog's standard input:

    command PID     the command has started
    deadline S      the command must be dead S seconds after the host booted (CLOCK_BOOTTIME)
    ending          the command has been sent SIGTERM

When `peercron lock acquire` ends normally, it kills the watchdog first. So if the watchdog reads the end of the input,
`peercron lock acquire` has died.

    python lock_watchdog.py GROUP GRACE_S       # GROUP 1: the command leads a process group; 0: it does not
"""

from __future__ import annotations

import math
import os
import select
import signal
import sys
import time

#: After `peercron lock acquire` has died, the watchdog checks at this interval whether the user's command still runs.
POLL_S = 0.05
#: The watchdog sleeps at most this long at a time. A sleep's timer stops while the host is suspended, so a long sleep
#: could end after the deadline.
WAIT_S_MAX = 1.0


def now_s() -> float:
    """Return the seconds since the host booted. LeaseClock, which cannot be imported here, returns the same time."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Watchdog:
    """Sends SIGTERM and SIGKILL to the user's command when they are due.

    Args:
        grace_s: time between SIGTERM and SIGKILL. SIGKILL comes earlier if the command's deadline requires it.
        group: whether to signal the command's whole process group.
    """

    def __init__(self, grace_s: float, *, group: bool) -> None:
        self._grace_s, self._kill = grace_s, os.killpg if group else os.kill
        self._pid = 0
        self._term_sent = self._orphaned = False
        self.kill_at_s = math.inf
        self.done = False

    @property
    def wake_at_s(self) -> float:
        """When to call `tick` next, at the latest.

        `peercron lock acquire` sends SIGTERM a full grace period before `kill_at_s`. If half of that period passes
        without SIGTERM, the watchdog sends it.
        """
        return self.kill_at_s if self._term_sent else self.kill_at_s - self._grace_s / 2

    def receive(self, line: str) -> None:
        """Handle one line of the input."""
        word, _, value = line.partition(" ")
        match word:
            case "command":
                self._pid = int(value)
            case "deadline":
                self.kill_at_s = float(value)
            case "ending":
                self._term_sent = True
            case _:
                raise ValueError(line)

    def input_ended(self, now_s: float) -> None:
        """End the command within the grace period, because the program that renews the lock has died."""
        self._orphaned = True
        self.kill_at_s = min(self.kill_at_s, now_s + self._grace_s)
        self._terminate()

    def tick(self, now_s: float) -> None:
        """Send the command a signal if one is due. Sets `done` after SIGKILL.

        If `peercron lock acquire` has died, also sets `done` as soon as the command has ended.
        """
        if self._term_sent and now_s >= self.kill_at_s:
            self._signal(signal.SIGKILL)
            self.done = True
        elif now_s >= self.wake_at_s:
            self._terminate()
        self.done = self.done or (self._orphaned and not self._signal(0))

    def _terminate(self) -> None:
        if not self._term_sent:
            self._term_sent = True
            self._signal(signal.SIGTERM)

    def _signal(self, number: int) -> bool:
        """Signal the command. Returns False if the command is not running, or runs as another user."""
        try:
            if self._pid:
                self._kill(self._pid, number)
        except (ProcessLookupError, PermissionError):
            return False
        return self._pid != 0


def main(group: str, grace_s: str) -> None:
    watchdog, received, sources = Watchdog(float(grace_s), group=group == "1"), b"", [0]
    while not watchdog.done:
        left_s = watchdog.wake_at_s - now_s()
        wait_s = POLL_S if not sources else None if math.isinf(left_s) else min(WAIT_S_MAX, max(0.0, left_s))
        if not select.select(sources, [], [], wait_s)[0]:
            watchdog.tick(now_s())
            continue
        piece = os.read(0, 4096)
        if not piece:
            sources = []
            watchdog.input_ended(now_s())
        *lines, received = (received + piece).split(b"\n")
        for line in lines:
            watchdog.receive(line.decode())


if __name__ == "__main__":
    main(*sys.argv[1:])
