"""The node's lease: how long its attempts may live. The guardian shares it with its shepherds in a page of memory.

The node sends the deadlines in the time of CLOCK_MONOTONIC, which stops while the host is suspended. The guardian
converts them to CLOCK_BOOTTIME, which keeps running. So when a laptop wakes after an hour, its lease has expired.
"""

from __future__ import annotations

import math
import mmap
import sys
import time
from typing import NamedTuple

from peercron.clock import LeaseClock, SystemClock
from peercron.execution.constants import CONTAINER_KILL_LEAD_S
from peercron.execution.guardian.protocol import Launch

_STOP_AT, _KILL_AT = 0, 1


def now() -> float:
    """Return the seconds since the host booted, including the time that it was suspended."""
    return LeaseClock().monotonic()


def from_monotonic(instant: float) -> float:
    """Convert an instant of CLOCK_MONOTONIC to the clock of `now`."""
    monotonic_s = time.clock_gettime(time.CLOCK_MONOTONIC) if sys.platform == "linux" else SystemClock().monotonic()
    return instant + now() - monotonic_s


class Deadlines(NamedTuple):
    """When an attempt gets TERM, and when it gets KILL. Both times are on the clock that `now` reads."""

    stop_at: float
    kill_at: float


def attempt_deadlines(launch: Launch, lease: Deadlines) -> Deadlines:
    """Return the deadlines of an attempt: its own (`until`), or else those of the lease plus its `lost_after_s`.

    If the attempt has no `until` and may outlive the lease (`keep`), both deadlines are infinite.
    """
    if launch["until"]:
        stop_at, kill_at = launch["until"]
    else:
        later_s = launch.get("lost_after_s", 0.0)
        stop_at, kill_at = (
            (math.inf, math.inf) if launch["keep"] else (lease.stop_at + later_s, lease.kill_at + later_s)
        )
    return Deadlines(stop_at, max(stop_at, kill_at - CONTAINER_KILL_LEAD_S) if "container" in launch else kill_at)


class SharedLease:
    """A pair of deadlines in shared memory. A new lease counts as ended until `set` is called.

    >>> SharedLease().deadlines.stop_at < now()
    True
    """

    def __init__(self) -> None:
        self._page = memoryview(mmap.mmap(-1, mmap.PAGESIZE)).cast("d")
        self.set(stop_at=-math.inf, kill_at=-math.inf)

    def set(self, *, stop_at: float, kill_at: float) -> None:
        """Store new deadlines. If `kill_at` is earlier than `stop_at`, it is raised to `stop_at`."""
        # The doubles are aligned. So a reader sees the old or the new value of each, never a mixture.
        # `struct.pack_into` would write zeros first, which a reader takes for a lease that has ended.
        self._page[_KILL_AT] = max(stop_at, kill_at)
        self._page[_STOP_AT] = stop_at

    @property
    def deadlines(self) -> Deadlines:
        return Deadlines(self._page[_STOP_AT], self._page[_KILL_AT])
