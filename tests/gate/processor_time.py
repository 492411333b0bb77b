"""Measures the processor time of a process together with that of its descendants."""

from __future__ import annotations

import os
import resource
from collections.abc import Iterator
from contextlib import suppress
from io import FileIO
from os import listdir  # tests replace functions of `os`

TICKS_PER_S = os.sysconf("SC_CLK_TCK")


def used_s() -> float:
    """Return the seconds of this process and its descendants, alive or ended. An orphan is no descendant any more."""
    usages = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    return sum(usage.ru_utime + usage.ru_stime for usage in usages) + sum(_ticks_below("self")) / TICKS_PER_S


def _ticks_below(pid: str) -> Iterator[int]:
    with suppress(OSError):  # the process has ended, or the system has no /proc
        for thread in listdir(f"/proc/{pid}/task"):
            for child in _read(f"/proc/{pid}/task/{thread}/children").split():
                # These are utime, stime, cutime and cstime of proc(5).
                yield from map(int, _read(f"/proc/{child}/stat").rpartition(")")[2].split()[11:15])
                yield from _ticks_below(child)


def _read(path: str) -> str:
    with suppress(OSError), FileIO(path) as file:
        return file.readall().decode(errors="replace")
    return ""
