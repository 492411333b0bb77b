"""Measures the processor time and the memory that the processes of an attempt have used."""

from __future__ import annotations

import os
import resource

_TICKS_A_SECOND = os.sysconf("SC_CLK_TCK")


class Usage:
    """The processor time and the memory that the exited processes of an attempt have used.

    `add` is called for each exited child of the shepherd. A child's usage includes that of the processes it reaped.
    """

    def __init__(self, before_ms: float = 0.0) -> None:  # no dataclass, whose import would slow the guardian's start
        #: Processor time that a class process had used before it got the attempt.
        self.before_ms = before_ms
        self._cpu_ms = 0.0
        #: The highest peak memory (resident set size) of any one process.
        self.peak_bytes = 0

    def add(self, usage: resource.struct_rusage) -> None:
        self._cpu_ms += (usage.ru_utime + usage.ru_stime) * 1_000
        self.peak_bytes = max(self.peak_bytes, usage.ru_maxrss * 1_024)

    def add_run(self, cpu_ms: float, peak_bytes: int) -> None:
        """Add the usage that a class process reports for the attempt, because the process does not exit with it."""
        self._cpu_ms += self.before_ms + cpu_ms
        self.peak_bytes = max(self.peak_bytes, peak_bytes)

    @property
    def cpu_ms(self) -> int:
        return max(0, round(self._cpu_ms - self.before_ms))


def cpu_ms_of(pid: int) -> float:
    """Return the processor time of a running process and its reaped children, or 0 if it no longer exists."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            fields = file.read().rpartition(b") ")[2].split()
    except OSError:
        return 0.0
    return sum(map(int, fields[11:15])) * 1_000 / _TICKS_A_SECOND
