"""The clocks of the process, and a manual clock for tests.

`monotonic` measures durations. `wall_ms` decides when a slot is due, and gives the times that users see. Code that
must also work with the manual clock reads the time only from the `Clock` that is passed to it.
"""

from __future__ import annotations

import time
from typing import Protocol


class Clock(Protocol):
    """Monotonic and wall time."""

    def monotonic(self) -> float:
        """Return the seconds since an arbitrary start. The value never decreases.

        On Linux, the start is the same for all processes.
        """
        ...

    def wall_ms(self) -> int:
        """Return UTC milliseconds since 1970. May jump in either direction."""
        ...


class SystemClock:
    """The clocks of this machine."""

    def monotonic(self) -> float:
        return time.monotonic()

    def wall_ms(self) -> int:
        return time.time_ns() // 1_000_000


class LeaseClock(SystemClock):
    """Like SystemClock, but its monotonic time also counts the time during which this machine is suspended.

    Use it for time limits that the cluster measures too, such as the TTL of a lease. The clocks of the other machines
    keep running while this one is suspended.
    """

    def monotonic(self) -> float:
        if hasattr(time, "CLOCK_BOOTTIME"):
            return time.clock_gettime(time.CLOCK_BOOTTIME)
        # On macOS this clock counts the time of sleep, and on Windows `time.monotonic` does.
        return time.clock_gettime(time.CLOCK_MONOTONIC) if hasattr(time, "clock_gettime") else time.monotonic()


def thread_seconds() -> float:
    """Return the CPU time of this thread in seconds. Unlike elapsed time, it does not depend on the machine's load."""
    return time.thread_time()


class ManualClock:
    """A clock that moves only when the test says so.

    >>> clock = ManualClock(wall_ms=1_000)
    >>> clock.advance(2.5)
    >>> clock.wall_ms()
    3500
    """

    def __init__(self, *, monotonic: float = 0.0, wall_ms: int = 0) -> None:
        self._monotonic = monotonic
        # Wall time is derived from monotonic time, so that rounding errors of many small steps do not add up.
        self._wall_start_ms = wall_ms
        self._monotonic_start = monotonic

    def monotonic(self) -> float:
        return self._monotonic

    def wall_ms(self) -> int:
        return self._wall_start_ms + round((self._monotonic - self._monotonic_start) * 1_000)

    def advance(self, seconds: float) -> None:
        """Let monotonic and wall time pass."""
        if seconds < 0:
            raise ValueError("monotonic time does not go back")
        self._monotonic += seconds

    def step_wall(self, delta_ms: int) -> None:
        """Set the wall clock forward or back. Monotonic time stays the same."""
        self._wall_start_ms += delta_ms
