"""Limits the memory that all processes of an attempt use together (`memory_max`)."""

from __future__ import annotations

import math
import os
from contextlib import suppress

from peercron.execution import memory_usage
from peercron.execution.cgroups import MemoryGroup
from peercron.execution.constants import MEMORY_COUNT_S, MEMORY_COUNT_SHARE
from peercron.execution.host_processes import descendants
from peercron.execution.lease import now


class MemoryLimit:
    """The memory limit of one attempt. If a cgroup can be created, the kernel enforces the limit.

    Otherwise this process (the shepherd) regularly adds up the memory of its descendants. Reading the memory usage of a
    hung process can block. So this check must not move to the guardian, where it would hold up all attempts.

    Args:
        limit: in bytes. 0: no limit.
        cgroups: the folder that `cgroups.prepare_parent` returns.
    """

    def __init__(self, limit: int, cgroups: str) -> None:
        self._limit, self._cgroups = limit, cgroups
        self._group: MemoryGroup | None = None
        #: When to call `is_exceeded` again.
        self.check_at = math.inf

    def start(self, pid: int) -> None:
        """Limit the memory of the process with this pid, and of all processes that it starts."""
        if not self._limit:
            return
        if self._cgroups:
            with suppress(OSError):
                self._group = MemoryGroup(self._cgroups, self._limit, pid)
                return
        self.check_at = -math.inf

    def is_exceeded(self, instant: float) -> bool:
        """Return whether the processes use too much memory. Before the time `check_at`, the result is always False."""
        if instant < self.check_at:
            return False
        exceeded = memory_usage.exceed(descendants(os.getpid()), self._limit)
        ended = now()
        self.check_at = ended + max(MEMORY_COUNT_S, (ended - instant) / MEMORY_COUNT_SHARE)
        return exceeded

    def has_killed(self) -> bool:
        """Return whether the kernel has killed the processes for their memory. Large ones may still be dying."""
        return self._group is not None and self._group.was_exceeded()

    def end(self) -> bool:
        """Remove the limit. Returns `has_killed`."""
        if self._group is None:
            return False
        exceeded = self.has_killed()
        self._group.lift()
        self._group.remove()
        return exceeded
