"""Measures the processor time and the memory that the processes of an attempt have used."""

from __future__ import annotations

import os
import resource
from dataclasses import dataclass

_TICKS_A_SECOND = os.sysconf("SC_CLK_TCK")


@dataclass(slots=True)
class Usage:
    """The processor time and the memory that the exited processes of an attempt have used.

    `add` is called for each exited child of the shepherd. A child's usage includes that of the processes it reaped.
    """

    #: Processor time that a class process had used before it got the attempt.
    before_ms: float = 0.0
    _cpu_ms: float = 0.0
    #: The highest peak memory (resident set size) of any one process.
    peak_bytes: int = 0

    def add(self, usage: resource.struct_rusage) -> None:
        self._cpu_ms += (usage.ru_utime + usage.ru_stime) * 1_000
        self.peak_bytes = max(self.peak_bytes, usage.ru_maxrss * 1_024)

    @property
    def cpu_ms(self) -> int:
        return max(0, round(self._cpu_ms - self.before_ms))


def cpu_ms_of(pid: int) -> float:
    """Return the processor time that a running process has used, or 0 if the process no longer exists."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            fields = file.read().rpartition(b") ")[2].split()
    except OSError:
        return 0.0
    return (int(fields[11]) + int(fields[12])) * 1_000 / _TICKS_A_SECOND
