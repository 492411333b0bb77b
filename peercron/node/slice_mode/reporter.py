"""Reports to the cluster what this node did in its slices. Repeats a report until the cluster has recorded it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.slice_mode import RecordSlices
from peercron.core.limits import SLICE_ENTRIES_PER_RECORD_MAX
from peercron.core.reasons import words
from peercron.errors import ProposalError
from peercron.node.replication.proposals import Submit
from peercron.node.slice_mode.journal import SliceJournal

log = logging.getLogger(__name__)

REPORT_TIMEOUT_S: Final = 5.0
REPORT_PAUSE_S: Final = 0.5


class SliceReporter:
    """Reports the entries of the journal to the cluster. A task does this while there are unreported entries.

    Args:
        name: returns this node's name in the replicated state.
        journal: holds the entries.
        submit: submits a command, see `Proposals.submit`.
        can_report: returns whether there is a leader and this node has an open session.
    """

    def __init__(
        self, name: Callable[[], str], journal: SliceJournal, submit: Submit, can_report: Callable[[], bool]
    ) -> None:
        self._name, self._journal, self._submit, self._can_report = name, journal, submit, can_report
        self._task: asyncio.Task[None] | None = None

    def check(self) -> None:
        """Start a task that reports the journal's entries, if there are any to report and no such task runs."""
        if self._task is None and any(self._journal.to_report(uid, 1) for uid in self._journal.jobs()):
            self._task = asyncio.get_running_loop().create_task(self._report_all())
            self._task.add_done_callback(self._ended)

    async def settle(self, seconds: float) -> None:
        """Wait until all entries are reported, but not longer than `seconds`."""
        if self._task is not None:
            await asyncio.wait([self._task], timeout=seconds)

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._task = None
        if task.cancelled():
            return
        if task.exception() is not None:
            log.error("slices_not_reported", exc_info=task.exception())
        else:
            self.check()  # entries may have been added since the task looked last

    async def _report_all(self) -> None:
        """Report until the journal has no more entries that can be reported."""
        while ready := [uid for uid in self._journal.jobs() if self._journal.to_report(uid, 1)]:
            decided = False
            for uid in ready if self._can_report() else ():
                decided |= await self._report_job(uid)
            if not decided:
                await asyncio.sleep(REPORT_PAUSE_S)

    async def _report_job(self, uid: str) -> bool:
        """Report the job's oldest entries. Return False if they must be reported again."""
        entries = self._journal.to_report(uid, SLICE_ENTRIES_PER_RECORD_MAX)
        if not entries:  # an earlier report that seemed lost has arrived, so nothing is left to report
            return True
        through_ms = entries[-1].slot_ms
        try:
            verdict = await self._submit(RecordSlices(self._name(), uid, entries, through_ms), REPORT_TIMEOUT_S)
        except ProposalError as error:
            log.info("slices_not_reported_yet", extra={"reason": str(error)})
            return False
        if isinstance(verdict, Refused) and verdict.code is not Refusal.NOT_FOUND:
            log.warning("slice_report_refused", extra={"reason": words(verdict.detail)})
            return False
        if isinstance(verdict, Refused):  # the job was deleted, or this node is no longer listed as a slice owner
            log.warning("slice_report_dropped", extra={"entries": len(entries), "reason": words(verdict.detail)})
        # `reported` adds a record in memory. If the node is killed before it writes the record to disk, it reports the
        # entries again, and the cluster ignores them.
        self._journal.reported(uid, through_ms)
        return True
