"""Merges the members' histories of the periods that forced recoveries have skipped; see `model.members.Recovery`.

The survivor cannot know whether it had lagged, and no member can vouch for such a period. A gap would therefore never
close, even if nothing is missing. Instead each node copies the period once from each other member. It copies it
again if that member has since merged the rows of a third one, which may have left.
"""

from __future__ import annotations

import logging
import sqlite3
from collections.abc import Mapping, Sequence
from functools import partial

from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member, Recovery
from peercron.daemon.background.history_pages import NotCopied, OtherHistories
from peercron.errors import Refused
from peercron.formats.api.history import ROWS_PER_COPY_MAX
from peercron.node.history.audit_table import count_entries
from peercron.node.history.history_file import HistoryFile, merged_members
from peercron.node.port import NodePort

log = logging.getLogger(__name__)


def unmerged(
    recoveries: Sequence[Recovery], *, offered: Mapping[str, int], merged: Mapping[str, int]
) -> list[Recovery]:
    """Return the recoveries for which one node offers rows that another has not merged; see `merged_members`."""
    spans = [(merged.get(id_, 0), index) for id_, index in offered.items()]
    return [each for each in recoveries if any(after < each.last_index <= through for after, through in spans)]


def member_id_of(state: ClusterState, name: str) -> str:
    """Return the id of the member with this name. Empty: there is none."""
    return next((id_ for id_, member in state.members.items() if member.info.name == name), "")


class HistoryMerger:
    """Copies the runs and audit entries that other members have kept from before a recovery."""

    def __init__(self, node: NodePort, others: OtherHistories) -> None:
        self._node, self._others = node, others

    async def merge(self) -> bool:
        """Copy from each online member that may have further rows. Returns False if the caller should retry."""
        state, history = self._node.state, self._node.history
        if not (recoveries := state.last_recoveries):
            return True
        members = [member for member in self._others.members() if member.open and member.info.id in state.seats]
        try:
            done = [await self._merge_from(member, members) for member in members]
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

    async def _merge_from(self, member: Member, online: list[Member]) -> bool:
        state, history = self._node.state, self._node.history
        recoveries, merged = state.last_recoveries, await history.ask(merged_members)
        try:
            page = await self._others.runs(member, recoveries[-1].period, 1)
            direct = {member_id_of(state, self._node.name), *(each.info.id for each in online)}
            offered = {id_: index for id_, index in (page.merged if page else {}).items() if id_ not in direct}
            offered[member.info.id] = recoveries[-1].last_index
            for recovery in unmerged(recoveries, offered=offered, merged=merged):
                await self._copy_runs(member, recovery)
                await self._copy_entries(member, recovery)
        except NotCopied as error:
            log.info("history_not_copied", extra={"peer": member.info.name, "reason": str(error)})
            return False
        for id_, index in offered.items():
            if merged.get(id_, 0) < index <= recoveries[-1].last_index:
                await history.fill(partial(HistoryFile.note_merged, member=id_, index=index))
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
