"""Fills gaps in this node's history and audit log with copies from other nodes, in the background.

A node that joins, or that was far behind, installs a snapshot instead of applying the log. The snapshot has only the
last runs of each job, and no audit log. So the node fetches the rest from other nodes. A node whose history file was
damaged or deleted does the same.

A gap is final if all other members lack it too. That may change, for example when one of them is upgraded, or a member
comes back. So the node asks again when a member joins, restarts or is drained, and now and then.
"""

from __future__ import annotations

import asyncio
import logging
import sqlite3
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, Generic, NamedTuple, Protocol, TypeVar

import aiohttp

from peercron.clock import Clock
from peercron.core.model.members import Member
from peercron.errors import Refused
from peercron.formats.api.history import ROWS_PER_COPY_MAX
from peercron.node.history.audit_table import AuditGap, audit_gaps, count_entries
from peercron.node.history.copies.history_merger import HistoryMerger
from peercron.node.history.copies.history_pages import ALWAYS_MS, NotCopied, OtherHistories, copy_problem
from peercron.node.history.history_file import Gap, HistoryFile
from peercron.node.history.queries import count_rows, gaps
from peercron.node.history.ranges import Range, common, merged, without
from peercron.node.port import NodePort
from peercron.system.net.tls.certificates import NodeCertificates

log = logging.getLogger(__name__)

#: How often this node checks whether it knows of a gap.
LOOK_EVERY_S: Final = 1.0
#: After this many checks it reads its file if that has changed, and so finds a file that was deleted or damaged.
READ_LOOKS: Final = 5
#: If a check cannot fill all gaps, for example because a node did not answer, the next check is skipped. The number of
#: skipped checks is doubled after each further failure, up to this maximum. While a member is drained it is READ_LOOKS,
#: because that member may be about to leave.
RETRY_LOOKS_MAX: Final = 120
#: After this many checks, the other members are asked for the final gaps again.
FINAL_LOOKS: Final = 3_600
#: Pause between two pages, so that both nodes have time for other work.
PAUSE_S: Final = 0.005
#: How many copies from the gaps of other nodes are remembered, so that they are not repeated.
COPIES_REMEMBERED_MAX: Final = 10_000

AnyGap = TypeVar("AnyGap", Gap, AuditGap)


class Page(NamedTuple, Generic[AnyGap]):
    """The answer of another node for a gap."""

    #: The parts of the gap that it may lack too, and how many rows it has in them nevertheless.
    lacking: list[AnyGap]
    held: int
    #: True: it has given up filling these parts.
    is_final: bool
    #: The cursor of the next page, and the instant or index at which that begins. Empty: this is the last page.
    next: str
    next_from: int
    rows: int
    #: Replaces a gap by others in a file, and adds the rows.
    add: Callable[[AnyGap, Sequence[AnyGap], HistoryFile], None]


class Table(Protocol[AnyGap]):
    """A part of the history with its own gaps."""

    name: str

    def gaps(self, connection: sqlite3.Connection) -> list[AnyGap]: ...
    def count(self, connection: sqlite3.Connection, span: Range) -> int: ...
    def part(self, gap: AnyGap, span: Range) -> AnyGap: ...
    def settle(self, file: HistoryFile, gap: AnyGap, left: Sequence[AnyGap]) -> None: ...
    async def page(self, member: Member, gap: AnyGap, after: str | None) -> Page[AnyGap] | None:
        """Request a page. If `after` is None, only ask what the member lacks. Returns None if it has no such table."""


class HistoryCopier:
    """Asks other nodes for the parts of the history that this node lacks."""

    def __init__(
        self, node: NodePort, clock: Clock, peers: aiohttp.ClientSession, certificates: NodeCertificates | None
    ) -> None:
        self._node, self._others = node, OtherHistories(node, clock, peers, certificates)
        self._merger = HistoryMerger(node, self._others)
        #: True: the merger has finished since the members last changed.
        self._is_merged = False
        #: How many checks are still to be skipped, and how many are skipped after the next failure.
        self._rests, self._next_rests = 0, 1
        #: The number of the checks so far, and that of the check which asks for final gaps again.
        self._looks = self._final_look = 0
        #: The marks of the file before the last check that has read it and left nothing to do.
        self._read_marks: object = None
        #: The members and the generation as of the last check.
        self._roster: tuple[list[tuple[str, int, bool, bool]], int] = [], 0
        #: (table, member, range, its rows) of each finished copy from another node's gap.
        self._copied: set[tuple[str, str, Range, int]] = set()

    async def look(self) -> None:
        """Fill the gaps, unless this check must be skipped after a failure."""
        state, history = self._node.state, self._node.history
        members = [(id_, member.session, member.open, id_ in state.drained) for id_, member in state.members.items()]
        roster = members, state.generation
        history.copy_problem = copy_problem(self._node)
        self._looks += 1
        if roster != self._roster:
            self._roster, self._rests, self._next_rests, self._final_look = roster, 0, 1, 0
            self._is_merged = False
        if not self._looks % READ_LOOKS:
            await self._merger.close_problems()
        if self._rests:
            self._rests -= 1
            return
        if not self._is_merged or self._looks >= self._final_look:
            self._is_merged = await self._merger.merge()
        has_gap = not all(gap.final for gap in history.gaps) or not all(gap.final for gap in history.audit_gaps)
        if self._is_merged and not has_gap and self._looks % READ_LOOKS:
            return
        again, is_urgent = self._looks >= self._final_look, any(id_ in state.drained for id_ in state.members)
        marks, read_marks, self._read_marks = history.file_marks(), self._read_marks, None
        is_settled = self._is_merged and not has_gap and not again and marks == read_marks
        if is_settled or (await self.fill_gaps(final_too=again) and self._is_merged):
            self._next_rests, self._read_marks = 1, marks
            if again:
                self._final_look = self._looks + (READ_LOOKS if is_urgent else FINAL_LOOKS)
        else:
            most = READ_LOOKS if is_urgent else RETRY_LOOKS_MAX
            self._rests, self._next_rests = self._next_rests, min(most, 2 * self._next_rests)

    async def fill_gaps(self, *, final_too: bool = False) -> bool:
        """Try to fill all gaps, the newest first. Returns False if something failed and the caller should retry."""
        audit, runs = _AuditLog(self._node, self._others), _Runs(self._node, self._others)
        try:
            of_audit, of_runs = await self._node.history.ask(lambda found: (audit.gaps(found), runs.gaps(found)))
            failed: set[str] = set()
            done = [await self._fill(audit, gap, failed) for gap in reversed(of_audit) if final_too or not gap.final]
            done += [await self._fill(runs, gap, failed) for gap in reversed(of_runs) if final_too or not gap.final]
            return all(done)
        except Refused as refused:
            # not_found: this node keeps no history, so it has no gaps. After other refusals, a later try may succeed.
            return refused.code == "not_found"
        except (sqlite3.Error, OSError) as error:
            log.warning("history_not_written", extra={"reason": str(error)})
            return False

    async def _fill(self, table: Table[AnyGap], gap: AnyGap, failed: set[str]) -> bool:
        """Ask one node after another for the rows of a gap, until nothing is left of the gap.

        Returns False if a part is left, and a node did not send its history. `failed` collects the ids of such nodes.
        """
        left: list[AnyGap] = [gap]
        members = self._others.members()
        for member in members:
            if member.info.id in failed:
                continue
            for part in tuple(left):
                try:
                    rest: list[AnyGap] = await self._copy(table, member, part)
                except NotCopied as error:
                    failed.add(member.info.id)
                    if self._next_rests == 1:
                        log.info("history_not_copied", extra={"peer": member.info.name, "reason": str(error)})
                    if part not in await self._node.history.ask(table.gaps):
                        return False  # the file has other gaps now than `left`
                    break
                left.remove(part)
                left += rest
        if left and (failed or len(self._others.members()) != len(members)):
            return False
        for part in left:
            if not part.final:
                await self._node.history.fill(partial(table.settle, gap=part, left=[part._replace(final=True)]))
        return True

    async def _copy(self, table: Table[AnyGap], member: Member, gap: AnyGap) -> list[AnyGap]:
        """Copy the rows of a gap from another node. Returns the parts of the gap that the other node cannot fill.

        Raises NotCopied if a request to that node fails.
        """
        first = await table.page(member, gap, None)
        if first is None:
            return [gap]
        whole: Range = gap[:2]
        spans = merged(part[:2] for part in first.lacking)
        if spans != [whole]:
            await self._copy_pages(table, member, gap, first.lacking, spans)
            return first.lacking
        # The other node has the same gap, but perhaps with other rows in it.
        is_settled = first.is_final or member.info.id in self._node.state.drained
        copy = table.name, member.info.id, whole, first.held
        if not (first.held and is_settled) or copy in self._copied:
            return [gap]
        if first.held != await self._node.history.ask(partial(table.count, span=whole)):
            await self._copy_pages(table, member, gap, [gap], spans)
        if len(self._copied) < COPIES_REMEMBERED_MAX:
            self._copied.add(copy)
        return [gap]

    async def _copy_pages(
        self, table: Table[AnyGap], member: Member, gap: AnyGap, lacking: Sequence[AnyGap], spans: Sequence[Range]
    ) -> None:
        """Copy page after page. The gap shrinks with each, until only `lacking` is left. `spans` are its ranges."""
        at, rows = gap, 0
        page = await table.page(member, gap, "")
        while True:
            if page is None or without([part[:2] for part in page.lacking], spans):
                # For example, the other node has just lost its history file. Our cursor is then no longer valid there.
                raise NotCopied("its history has changed during the copy")
            begin = max(page.next_from, at[0]) if page.next else gap[1] + 1
            begin = next((first for first, last in spans if first <= begin <= last), begin)
            rest = [part for part in lacking if at[0] <= part[0] < begin]
            if page.next:
                rest.append(at if begin == at[0] else table.part(gap, (begin, gap[1])))
            adding = partial(self._node.history.fill, partial(page.add, at, rest))
            rows += page.rows
            if not page.next:
                await adding()
                log.info("history_copied", extra={"peer": member.info.name, "table": table.name, "rows": rows})
                return
            coming = asyncio.ensure_future(table.page(member, gap, page.next))  # the other node reads meanwhile
            try:
                await adding()
                await asyncio.sleep(PAUSE_S)
                at, page = rest[-1], await coming
            finally:
                coming.cancel()
                await asyncio.gather(coming, return_exceptions=True)


class _Runs:
    """The runs and the incidents; a `Table`."""

    name = "runs"

    def __init__(self, node: NodePort, others: OtherHistories) -> None:
        self._node, self._others = node, others

    def gaps(self, connection: sqlite3.Connection) -> list[Gap]:
        return gaps(connection, 0, ALWAYS_MS)

    def count(self, connection: sqlite3.Connection, span: Range) -> int:
        return count_rows(connection, span)

    def part(self, gap: Gap, span: Range) -> Gap:
        return Gap(*span)

    def settle(self, file: HistoryFile, gap: Gap, left: Sequence[Gap]) -> None:
        file.settle_gap(gap, left)

    async def page(self, member: Member, gap: Gap, after: str | None) -> Page[Gap] | None:
        applied_ms = self._node.state.now_ms
        page = await self._others.runs(member, gap[:2], 1 if after is None else ROWS_PER_COPY_MAX, after or "")
        if page is None:
            return None
        if page.applied_ms < min(gap.through_ms, applied_ms):
            raise NotCopied("it has not applied the log up to the end of the gap")

        def add(at: Gap, left: Sequence[Gap], file: HistoryFile) -> None:
            file.fill_gap([*page.rows, *page.incidents], at, left, page.dropped)

        lacking = [Gap(*span) for span in common([gap[:2]], [each[:2] for each in page.gaps])]
        is_final, last_ms = all(each[2] for each in page.gaps), page.rows[-1].ended_ms if page.rows else 0
        return Page(lacking, page.held, is_final, page.next, last_ms, len(page.rows), add)


class _AuditLog:
    """The audit log; a `Table`."""

    name = "audit"

    def __init__(self, node: NodePort, others: OtherHistories) -> None:
        self._node, self._others = node, others

    def gaps(self, connection: sqlite3.Connection) -> list[AuditGap]:
        return audit_gaps(connection)

    def count(self, connection: sqlite3.Connection, span: Range) -> int:
        return count_entries(connection, span)

    def part(self, gap: AuditGap, span: Range) -> AuditGap:
        return AuditGap(*span, gap.until_ms)

    def settle(self, file: HistoryFile, gap: AuditGap, left: Sequence[AuditGap]) -> None:
        file.fill_audit_gap([], gap, left)

    async def page(self, member: Member, gap: AuditGap, after: str | None) -> Page[AuditGap] | None:
        applied = self._node.state.index
        page = await self._others.audit(member, gap[:2], after or "", entries=after is not None)
        if page is None:
            return None
        if page.applied < min(gap.last, applied):
            raise NotCopied("it has not applied the log up to the end of the gap")

        def add(at: AuditGap, left: Sequence[AuditGap], file: HistoryFile) -> None:
            file.fill_audit_gap(page.entries, at, left, page.deleted.starts_through_ms)

        theirs = [*page.gaps, AuditGap(0, page.deleted.through, page.deleted.through_ms, final=True)]
        lacking = []
        for span in common([gap[:2]], merged(each[:2] for each in theirs)):
            until_ms = max(each.until_ms for each in theirs if each.first <= span[1] and each.last >= span[0])
            lacking.append(AuditGap(*span, min(until_ms, gap.until_ms)))
        is_final, last = all(each.final for each in theirs), page.entries[-1].index if page.entries else 0
        return Page(lacking, page.held, is_final, page.next, last, len(page.entries), add)
