"""Merges the members' histories of the periods that forced recoveries have skipped; see `model.members.Recovery`.

The survivor cannot know whether it had lagged, and no member can vouch for such a period. A gap would therefore never
close, even if nothing is missing. Instead each node copies the period once from each other member.
"""

from __future__ import annotations

import logging
import sqlite3
from functools import partial

from peercron.core.model.members import Member, Recovery
from peercron.daemon.background.history_pages import NotCopied, OtherHistories
from peercron.errors import Refused
from peercron.formats.api.history import ROWS_PER_COPY_MAX
from peercron.node.history.audit_table import count_entries
from peercron.node.history.history_file import HistoryFile, merged_members
from peercron.node.port import NodePort

log = logging.getLogger(__name__)


class HistoryMerger:
    """Copies the runs and audit entries that other members have kept from before a recovery."""

    def __init__(self, node: NodePort, others: OtherHistories) -> None:
        self._node, self._others = node, others

    async def merge(self) -> bool:
        """Copy from each online member that this node has not asked yet. Returns False if the caller should retry."""
        state, history = self._node.state, self._node.history
        if not (recoveries := state.last_recoveries):
            return True
        members = [member for member in self._others.members() if member.open and member.info.id in state.seats]
        done = []
        try:
            merged = await history.ask(merged_members)
            for member in members:
                if due := [each for each in recoveries if each.last_index > merged.get(member.info.id, 0)]:
                    done += [await self._merge_from(member, due)]
            for recovery in recoveries:
                count = await history.ask(partial(count_entries, indexes=recovery.indexes))
                if count and state.event_log is not None:
                    state.event_log.audit.changes.drop_through(recovery.last_index)  # so that readers use the file
        except Refused as refused:
            return refused.code == "not_found"  # this node keeps no history
        except (sqlite3.Error, OSError) as error:
            log.warning("history_not_written", extra={"reason": str(error)})
            return False
        return all(done)

    async def _merge_from(self, member: Member, recoveries: list[Recovery]) -> bool:
        try:
            for recovery in recoveries:
                await self._copy_runs(member, recovery)
                await self._copy_entries(member, recovery)
        except NotCopied as error:
            log.info("history_not_copied", extra={"peer": member.info.name, "reason": str(error)})
            return False
        index = recoveries[-1].last_index
        await self._node.history.fill(partial(HistoryFile.note_merged, member=member.info.id, index=index))
        return True

    async def _copy_runs(self, member: Member, recovery: Recovery) -> None:
        after = ""
        while page := await self._others.runs(member, recovery.period, ROWS_PER_COPY_MAX, after):
            await self._node.history.fill(partial(HistoryFile.add, rows=[*page.rows, *page.incidents]))
            if not (after := page.next):
                return

    async def _copy_entries(self, member: Member, recovery: Recovery) -> None:
        after = ""
        while page := await self._others.audit(member, recovery.indexes, after, entries=True):
            await self._node.history.fill(partial(HistoryFile.add, rows=page.entries))
            if not (after := page.next):
                return
