"""Finds the process groups of an attempt, so that the kernel kills all of them if the shepherd dies.

`timeout`, `setsid` and shells with job control make groups of their own. The kernel does not announce a new group, so
the shepherd looks for them: soon after the start, and then less and less often.
"""

from __future__ import annotations

import math
import os
from contextlib import suppress
from typing import Final

from peercron.execution.death_signal import GroupDeathSignals
from peercron.execution.host_processes import descendants
from peercron.execution.lease import now

#: The first and the longest pause between two searches. In between, the pause is the age of the attempt.
PAUSE_S_MIN: Final = 0.02
PAUSE_S_MAX: Final = 1.0
#: Each group takes two descriptors. Beyond this number, the groups of the youngest processes are left out.
GROUPS_MAX: Final = 128


class ProcessGroups:
    """The groups of one attempt. Instants are values of the clock `lease.now`."""

    def __init__(self) -> None:
        self._signals = GroupDeathSignals()
        self._started_at = 0.0
        #: When to call `search` next.
        self.search_at = math.inf

    def start(self) -> None:
        self._started_at = now()
        self.search_at = self._started_at + PAUSE_S_MIN

    def search(self) -> None:
        groups: dict[int, None] = {}
        for process in sorted(descendants(os.getpid()), key=lambda each: each.start):
            with suppress(OSError):
                groups[os.getpgid(process.pid)] = None
        groups.pop(os.getpgrp(), None)  # the group of the guardian
        self._signals.protect(list(groups)[:GROUPS_MAX])
        self.search_at = now() + min(now() - self._started_at, PAUSE_S_MAX)

    def release(self) -> None:
        """Let the remaining processes outlive the shepherd."""
        self._signals.protect(())
