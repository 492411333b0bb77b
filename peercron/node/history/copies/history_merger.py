"""Copies the runs and audit entries that returning members have brought from another cluster; see `history.forks`.

A node cannot know that it lacks these rows, so it records no gap for them. Instead each member lists the forks that it
has, and the other members copy the forks that they lack.

The cluster's generation must be later than that of each fork. Then its fencing tokens are the larger ones, queries
reach the fork's audit entries, and all members know that there may be forks.
"""

from __future__ import annotations

import logging
import sqlite3
from contextlib import suppress
from functools import partial

from peercron.core.commands.snapshot_restore import RaiseGeneration
from peercron.core.model.members import Member
from peercron.errors import ProposalError, Refused
from peercron.formats.api.history import ROWS_PER_COPY_MAX
from peercron.node.history.audit_table import count_entries, noted
from peercron.node.history.copies.history_pages import NotCopied, OtherHistories
from peercron.node.history.forks import Fork, forks, missing_forks, old_author
from peercron.node.history.history_file import HistoryFile
from peercron.node.port import NodePort
from peercron.node.replication.commit import TIMEOUT_S
from peercron.node.restores.merged_successes import close_repaired_problems, end_succeeded_runs

log = logging.getLogger(__name__)


class HistoryMerger:
    """Copies the forks that other members have."""

    def __init__(self, node: NodePort, others: OtherHistories) -> None:
        self._node, self._others = node, others
        #: See `close_repaired_problems`.
        self._checked: set[str] = set()

    async def merge(self) -> bool:
        """Copy from each online member that may have further forks. Returns False if the caller should retry."""
        state = self._node.state
        self._checked.clear()
        online = [member for member in self._others.members() if member.open and member.info.id in state.seats]
        # In the first generation, a fork can exist only if an older release has failed to raise the generation. So ask
        # only the drained members, whose forks would be lost when they leave.
        members = [member for member in online if state.generation > 1 or member.info.id in state.drained]
        try:
            done = [await self._merge_from(member) for member in members]
            is_taken_over = await self._node.history.ask(old_author) is None
            if held := await self._node.history.ask(forks):
                await self._show_entries()
                await self._raise_generation(held)
                await end_succeeded_runs(self._node)
        except Refused as refused:
            return refused.code == "not_found"  # this node keeps no history
        except ProposalError:
            return False
        except (sqlite3.Error, OSError) as error:
            log.warning("history_not_written", extra={"reason": str(error)})
            return False
        return is_taken_over and all(done)

    async def close_problems(self) -> None:
        """Close the problems of slots that have succeeded in another cluster, or in the time that a restore lost."""
        if self._node.state.generation > 1:
            with suppress(Refused, ProposalError):  # the next call tries again
                await close_repaired_problems(self._node, self._checked)

    async def _show_entries(self) -> None:
        """Let the readers of the audit log use the file as far as it has entries of forks."""
        await self._node.history.flush()
        last_index = await self._node.history.ask(_last_forked_entry)
        if last_index and (event_log := self._node.state.event_log) is not None:
            event_log.audit.changes.drop_through(last_index)

    async def _raise_generation(self, held: list[Fork]) -> None:
        command = RaiseGeneration(max(fork.generation for fork in held))
        if command.above >= self._node.state.generation:
            await self._node.propose(command, TIMEOUT_S)
            log.warning("generation_raised", extra={"above": command.above})

    async def _merge_from(self, member: Member) -> bool:
        history = self._node.history
        held = await history.ask(forks)
        try:
            page = await self._others.audit(member, (0, 0), entries=False)
            for fork in missing_forks(page.forks if page else (), held):
                await self._copy_runs(member, fork)
                await self._copy_entries(member, fork)
                await history.fill(partial(HistoryFile.note_fork, fork=fork))
        except NotCopied as error:
            log.info("history_not_copied", extra={"peer": member.info.name, "reason": str(error)})
            return False
        return True

    async def _copy_runs(self, member: Member, fork: Fork) -> None:
        after = ""
        while fork.from_ms <= fork.through_ms:
            page = await self._others.runs(member, fork.period, ROWS_PER_COPY_MAX, after)
            if page is None or fork not in page.forks:
                raise NotCopied("its history has changed during the copy")
            await self._node.history.fill(partial(HistoryFile.add_copies, rows=[*page.rows, *page.incidents]))
            if not (after := page.next):
                return

    async def _copy_entries(self, member: Member, fork: Fork) -> None:
        after = ""
        while fork.first_index <= fork.last_index:
            page = await self._others.audit(member, fork.indexes, after, entries=True)
            if page is None or fork not in page.forks:
                raise NotCopied("its history has changed during the copy")
            await self._node.history.fill(partial(HistoryFile.add, rows=page.entries))
            if not (after := page.next):
                return


def _last_forked_entry(connection: sqlite3.Connection) -> int:
    """Return the index up to which the audit log has entries of forks, as far as the file is complete. 0: none."""
    last = max((fork.last_index for fork in forks(connection) if count_entries(connection, fork.indexes)), default=0)
    return min(last, noted(connection, "audit_through"))
