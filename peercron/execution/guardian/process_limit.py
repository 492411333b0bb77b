"""Finds attempts that have more processes than `processes_max` allows, such as fork bombs.

The guardian counts the processes of each attempt itself, because the kernel cannot do so without a cgroup. RLIMIT_NPROC
does not help: it counts all processes of a user, and does not limit root. An attempt that forks quickly may exceed its
limit until the next count.

Reading the whole process table is expensive. So the guardian first reads the host's total number of tasks (processes
and threads), which the kernel keeps anyway. The guardian reads the table only if this total exceeds the limit of some
attempt. It then reads the table every PROCESS_COUNT_S, or at once if the total has grown sharply.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable

from peercron.execution.constants import PROCESS_COUNT_S, TASK_COUNT_S
from peercron.execution.guardian.attempt import Attempt
from peercron.execution.host_processes import Process, descendants_in, process_table, task_count


class ProcessLimit:
    """Finds the attempts that have too many processes. The arguments let tests pass in fakes."""

    def __init__(
        self,
        tasks: Callable[[], int | None] = task_count,
        processes: Callable[[], dict[int, Process]] = process_table,
    ) -> None:
        self._task_count, self._process_table = tasks, processes
        #: When to call `exceeded` again.
        self.check_at = -math.inf
        self._counted_at = -math.inf
        #: Number of processes and threads on the host at the last count.
        self._tasks_then = 0
        #: The smallest headroom of any attempt at the last count: its limit minus its number of processes.
        self._room = 0

    def exceeded(self, attempts: Iterable[Attempt], now: float) -> list[tuple[Attempt, int]]:
        """Return (attempt, number of processes) for each attempt over its limit, or [] if no count is due yet."""
        if now < self.check_at:
            return []
        self.check_at = now + TASK_COUNT_S
        attempts = [attempt for attempt in attempts if attempt.forced_end is None]
        if not attempts:
            return []
        tasks = self._task_count()
        if tasks is not None and tasks <= min(attempt.launch["processes"] for attempt in attempts):
            return []
        grown = math.inf if tasks is None else tasks - self._tasks_then
        pause_s = PROCESS_COUNT_S if grown <= self._room // 2 or tasks is None else 0.0
        return self._count(attempts, tasks or 0, now) if now >= self._counted_at + pause_s else []

    def _count(self, attempts: list[Attempt], tasks: int, now: float) -> list[tuple[Attempt, int]]:
        processes = self._process_table()
        counts = [(attempt, len(descendants_in(processes, attempt.shepherd))) for attempt in attempts]
        self._counted_at, self._tasks_then = now, tasks
        self._room = min(attempt.launch["processes"] - count for attempt, count in counts)
        return [(attempt, count) for attempt, count in counts if count > attempt.launch["processes"]]
