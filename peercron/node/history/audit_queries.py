"""Reads the older part of the audit log from this node's history file, and says what that part lacks."""

from __future__ import annotations

import sqlite3
from operator import attrgetter
from typing import NamedTuple

from peercron.core.model.event_log import END_OF_COMMAND, Event, Position, audit_event
from peercron.errors import Refused
from peercron.formats.api.history import MissingTime
from peercron.node.history import audit_table
from peercron.node.history.audit_table import AuditFilter, AuditGap, AuditPage
from peercron.node.history.forks import FORK_LACKS, forks, incomplete_forks
from peercron.node.port import NodePort
from peercron.views.json_rows import instant


class Hole(NamedTuple):
    """Entries after the position `after`, up to the index `last`, may be missing."""

    after: Position
    last: int
    view: MissingTime
    #: True: only entries for started runs are missing, so that a reader can go on without a break.
    is_minor: bool = False


class OldEntries(NamedTuple):
    events: list[Event]
    #: The range for the next page, as (exclusive start, inclusive end). None: this is the last page.
    rest: tuple[Position, Position] | None


async def read_entries(
    node: NodePort, after: Position, through: Position, selection: AuditFilter, *, newest_first: bool = False
) -> OldEntries:
    """Return a page of entries. Raises Refused if the file cannot be read."""

    def question(connection: sqlite3.Connection) -> AuditPage:
        return audit_table.read_page(connection, after, through, selection, newest_first=newest_first)

    entries, rest = await node.history.ask(question)
    events = [audit_event(e.index, e.n, e.at_ms, e.what, e.name, e.namespace, e.by, e.details) for e in entries]
    return OldEntries(events, rest)


async def find_holes(node: NodePort, through: int, since_ms: int) -> tuple[list[Hole], bool]:
    """Return what the file lacks up to an index and since an instant, the oldest first, and whether it can be read."""
    now_ms = node.state.now_ms

    def question(connection: sqlite3.Connection) -> list[Hole]:
        gone, holes = audit_table.deleted(connection), []
        if gone.through and gone.through_ms >= since_ms:
            why = "older entries were deleted (--keep-audit or --history-max)"
            holes.append(_hole(0, gone.through, (None, gone.through_ms), why))
        if gone.starts_through_ms > max(since_ms - 1, gone.through_ms):
            why = "older entries for started runs were deleted (--history-max)"
            holes.append(_hole(0, through, (None, gone.starts_through_ms), why)._replace(is_minor=True))
        unwritten = AuditGap(audit_table.noted(connection, "audit_through") + 1, through, now_ms)
        for gap in (*audit_table.audit_gaps(connection), unwritten):
            period = audit_table.period_of(connection, gap)
            if gap.first <= through and period[1] >= since_ms:
                why = "no other node has them" if gap.final else "this node is copying them from other nodes"
                if gap is unwritten:
                    why = f"this node has not written them: {node.history.problem or 'it is still adding them'}"
                elif node.history.copy_problem and not gap.final:
                    why = f"this node cannot copy them: {node.history.copy_problem}"
                holes.append(_hole(gap.first, min(gap.last, through), period, f"entries may be missing; {why}"))
        for fork in incomplete_forks(forks(connection), attrgetter("lacks_entries_ms")):
            if fork.first_index <= through and fork.lacks_entries_ms >= since_ms:
                period, why = (fork.from_ms or None, fork.lacks_entries_ms), f"entries may be missing; {FORK_LACKS}"
                holes.append(_hole(fork.first_index, min(fork.last_index, through), period, why))
        return sorted(holes, key=attrgetter("after"))

    try:
        return await node.history.ask(question), True
    except Refused as refused:
        return [_hole(0, through, (None, now_ms), f"entries may be missing; {refused.message}")], False


def _hole(first: int, last: int, period: tuple[int | None, int], why: str) -> Hole:
    return Hole((first - 1, END_OF_COMMAND), last, {"from": instant(period[0]), "to": instant(period[1]), "why": why})
