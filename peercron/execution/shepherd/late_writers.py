"""Gives the processes that a command leaves behind some seconds, if they still write.

A shell does not wait for the filter in `exec > >(tee log)`, which may have a whole pipe of lines left.
"""

from __future__ import annotations

import math
import os
import stat
from collections.abc import Sequence
from typing import Final

from peercron.execution.host_processes import Process

#: The wait ends this long after the command's exit, and earlier if nothing was written for QUIET_S.
LATE_WRITERS_S_MAX: Final = 5.0
QUIET_S: Final = 1.0


class LateWriters:
    """Watches the remaining processes of one command. All instants are values of the clock `lease.now`."""

    def __init__(self) -> None:
        self._written_bytes, self._written_at = 0, -math.inf

    def need_time(self, processes: Sequence[Process], *, instant: float, ended_at: float, go_on: bool) -> bool:
        """Return whether to look again later. `go_on`: the processes will not be ended, and only lose their output."""
        if not processes or instant >= ended_at + LATE_WRITERS_S_MAX:
            return False
        filters = [process for process in processes if _reads_pipe(process)]
        if (written := sum(map(_written_bytes, filters if go_on else processes))) != self._written_bytes:
            self._written_bytes, self._written_at = written, instant
        # A filter such as `sort` or `xz` is silent until its end.
        return bool(filters and not go_on) or instant < self._written_at + QUIET_S


def _reads_pipe(process: Process) -> bool:
    try:
        return stat.S_ISFIFO(os.stat(f"/proc/{process.pid}/fd/0").st_mode)
    except OSError:
        return False


def _written_bytes(process: Process) -> int:
    """Return how much a process and its ended children have written. 0 if the kernel does not say."""
    try:
        with open(f"/proc/{process.pid}/io", "rb") as file:
            return next((int(line.split()[1]) for line in file if line.startswith(b"wchar:")), 0)
    except OSError:
        return 0
