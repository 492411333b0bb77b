"""The class processes that have served a run, and wait for the next one.

The node does not see the code of a job. So a job gets a reused process only after one of its runs has left a process
clean. The runs of a job that needs a fresh process never do, so that job never gets a reused one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from peercron.execution.constants import REUSED_IDLE_MAX, REUSED_IDLE_S, REUSING_JOBS_MAX


class ReusedProcesses:
    """Knows processes and attempts by their keys, and jobs as "module:Class". `end` ends a process, for a reason."""

    def __init__(self, end: Callable[[str, str], object]) -> None:
        self._end = end
        #: Idle process -> the timer that ends it. The one that has been idle for the longest time comes first.
        self._idle: dict[str, asyncio.TimerHandle] = {}
        #: Attempt whose process may return -> its job.
        self._expected: dict[str, str] = {}
        #: The jobs whose last run has left its process clean, the most recent one last.
        self._jobs: dict[str, None] = {}

    def serves(self, target: str) -> bool:
        """Return whether the runs of this job get used processes."""
        return target in self._jobs

    def take(self, target: str) -> str:
        """Return a process for a run of this job, or "". It is the last one used, so that surplus ones time out."""
        if not self._idle or not self.serves(target):
            return ""
        process, timer = self._idle.popitem()
        timer.cancel()
        return process

    def prolong(self, target: str) -> bool:
        """Let the process that this job would get wait anew. Returns False if there is none."""
        if process := self.take(target):
            self._keep(process)
        return bool(process)

    def expect(self, attempt: str, target: str) -> None:
        self._expected[attempt] = target

    def on_return(self, process: str, attempt: str) -> None:
        """Keep the process that this attempt has left clean."""
        if (target := self._expected.pop(attempt, None)) is None:
            self._end(process, "its modules are imported again")
            return
        self._jobs.pop(target, None)
        self._jobs[target] = None
        if len(self._jobs) > REUSING_JOBS_MAX:
            del self._jobs[next(iter(self._jobs))]
        self._keep(process)
        if len(self._idle) > REUSED_IDLE_MAX:
            self._end_idle(next(iter(self._idle)))

    def on_attempt_end(self, attempt: str) -> None:
        """Note the end of any attempt. If its process was not kept for reuse, the job gets no more reused processes."""
        self._jobs.pop(self._expected.pop(attempt, ""), None)

    def on_exit(self, process: str) -> None:
        if timer := self._idle.pop(process, None):
            timer.cancel()

    def end_all(self, reason: str) -> None:
        """End the idle processes now, and the busy ones after their runs."""
        for process in self._idle:
            self._end(process, reason)
        self.clear()

    def clear(self) -> None:
        """Forget all processes and jobs."""
        for process in list(self._idle):
            self.on_exit(process)
        self._expected.clear()
        self._jobs.clear()

    def _keep(self, process: str) -> None:
        self._idle[process] = asyncio.get_running_loop().call_later(REUSED_IDLE_S, self._end_idle, process)

    def _end_idle(self, process: str) -> None:
        self.on_exit(process)
        self._end(process, "no job needs it")
