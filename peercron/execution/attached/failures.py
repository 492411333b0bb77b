"""Passes the failures of attempts to the application's log, if they did not happen in the application itself."""

from __future__ import annotations

import asyncio
import re
from collections import deque
from pathlib import Path
from typing import Final

from peercron.core.limits import NO_RETRY
from peercron.core.model.runs import AttemptState
from peercron.execution.attached.messages import Failed
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.interfaces import AttemptResult, AttemptSpec
from peercron.execution.outputs.output import read_end
from peercron.first_use import lazy_pattern
from peercron.system.background_tasks import Tasks
from peercron.system.serialization.exception_json import split_retry

#: While no process is attached, this many failures wait for the next one. Older ones remain only in the history.
WAITING_MAX: Final = 100
#: Matches the first line of a traceback, unless it continues a chain of exceptions.
_TRACEBACK: Final = lazy_pattern(
    r"(?<!following exception:\n\n)(?<!exception occurred:\n\n)^(  \+ Exception Group )?Traceback \(most recent",
    re.MULTILINE,
)


class FailureReports:
    """Sends each failure to one attached process."""

    def __init__(self, processes: AttachedProcesses) -> None:
        self._processes = processes
        self._waiting: deque[Failed] = deque(maxlen=WAITING_MAX)
        self._tasks = Tasks()
        processes.on_change.append(self._send)

    def add(self, spec: AttemptSpec, result: AttemptResult, output: Path) -> None:
        """Report the attempt, unless it has succeeded, was cancelled, or was given back without a start."""
        if result.outcome in {AttemptState.SUCCEEDED, AttemptState.CANCELLED} or result.never_started:
            return
        self._tasks.start(self._report(spec, result, output))

    def add_message(self, failed: Failed) -> None:
        """Report a failure, also one of a run that had no attempt."""
        self._waiting.append(failed)
        self._send()

    async def close(self) -> None:
        await self._tasks.wait()

    async def _report(self, spec: AttemptSpec, result: AttemptResult, output: Path) -> None:
        end, _ = await asyncio.to_thread(read_end, output)
        self.add_message(
            Failed(
                job=spec.job_key,
                run_id=spec.run_id,
                attempt=spec.attempt,
                outcome=result.outcome.value,
                reason=result.reason,
                details=last_traceback(end.decode(errors="replace")) or result.output_tail,
                asks_for_retry=split_retry(result.result)[1] not in (0, NO_RETRY),
                is_tracked=result.is_tracked,
            )
        )

    def _send(self) -> None:
        while self._waiting and (process := self._processes.newest()) is not None:
            process.send(self._waiting.popleft())


def last_traceback(output: str) -> str:
    """Return the output from its last traceback on, with the exceptions that led to it. Empty: it has none."""
    starts = [found.start() for found in _TRACEBACK.finditer(output)]
    return output[starts[-1] :] if starts else ""
