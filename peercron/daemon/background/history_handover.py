"""Counts what the cluster would lose of its history if this member left now."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial, reduce
from typing import Final, NamedTuple

import aiohttp

from peercron.clock import Clock
from peercron.core.model.members import Member, Recovery
from peercron.core.queries.member_names_and_sessions import stays
from peercron.daemon.background.history_merger import member_id_of, unmerged
from peercron.daemon.background.history_pages import ALWAYS_MS, NotCopied, NotReady, OtherHistories
from peercron.errors import Refused
from peercron.formats.api.history import INDEX_MAX
from peercron.node.history.audit_table import audit_gaps, count_entries
from peercron.node.history.history_file import merged_members
from peercron.node.history.queries import count_rows, gaps
from peercron.node.history.ranges import Range, common, without
from peercron.node.port import NodePort
from peercron.system.net.tls.certificates import NodeCertificates

#: A member that does not answer within this time counts as having nothing.
ANSWER_S: Final = 3.0
#: A member that is still writing or applying is asked this often, with this pause.
TRIES_MAX: Final = 10
PAUSE_S: Final = 0.1


class _Holding(NamedTuple):
    """The rows that another member has in a range of instants or indexes."""

    #: What it may lack, and the number of the rows that it has in these gaps nevertheless.
    gaps: list[Range]
    held: int
    #: Its own limits have deleted what is before `kept_from`. It has applied the log up to `applied`.
    kept_from: int
    applied: int


_Ask = Callable[[Member, Range], Awaitable[_Holding | None]]


async def only_here(
    node: NodePort, clock: Clock, peers: aiohttp.ClientSession, certificates: NodeCertificates | None
) -> tuple[int, int]:
    """Return the numbers of the runs and of the audit entries that no other reachable, undrained member has yet.

    What such a member has deleted because of its own limits does not count.

    Raises:
        Refused: this node cannot read its history now.
    """
    others = OtherHistories(node, clock, peers, certificates)
    members = [member for member in others.members() if stays(node.state, member)]

    def to_merge(member: Member, merged: Mapping[str, int]) -> list[Recovery]:
        return unmerged(node.state.last_recoveries, offered=offered, merged={**merged, member.info.id: INDEX_MAX})

    async def ask_for_runs(member: Member, period: Range) -> _Holding | None:
        if (page := await others.runs(member, period, 1)) is None:
            return None
        lacking = [gap[:2] for gap in page.gaps] + [each.period for each in to_merge(member, page.merged)]
        return _Holding(lacking, page.held, page.kept_since_ms, page.applied_ms)

    async def ask_for_entries(member: Member, indexes: Range) -> _Holding | None:
        if (page := await others.audit(member, indexes, entries=False)) is None:
            return None
        lacking = [gap[:2] for gap in page.gaps] + [each.indexes for each in to_merge(member, page.merged)]
        return _Holding(lacking, page.held, page.deleted.through + 1, page.applied)

    async def count(
        ask: _Ask, applied: int, end: int, own_gaps: list[Range], count_in: Callable[[sqlite3.Connection, Range], int]
    ) -> int:
        answers = await asyncio.gather(*(_holding(ask, member, (0, end), applied) for member in members))
        holders = {member.info.id: each for member, each in zip(members, answers, strict=True) if each is not None}
        lacking = reduce(common, (_lacking(each, applied, end) for each in holders.values()), [(0, end)])
        # The others never close a gap that this member has too. They only copy its rows, so compare the numbers.
        shared, rest = common(lacking, own_gaps), without(lacking, own_gaps)
        counts = await node.history.ask(lambda connection: [count_in(connection, span) for span in (*shared, *rest)])
        asked = [member for member in members if member.info.id in holders]
        held = await asyncio.gather(
            *(_most_held(ask, asked if n else (), span) for span, n in zip(shared, counts, strict=False))
        )
        return sum(counts) - sum(map(min, counts, held))

    try:
        offered = await node.history.ask(merged_members) | {member_id_of(node.state, node.name): INDEX_MAX}
        run_gaps, entry_gaps = await node.history.ask(_own_gaps)
        runs, entries = await asyncio.gather(
            count(ask_for_runs, node.state.now_ms, ALWAYS_MS, run_gaps, count_rows),
            count(ask_for_entries, node.state.index, INDEX_MAX, entry_gaps, count_entries),
        )
    except Refused as refused:
        if refused.code != "not_found":
            raise
        return 0, 0
    return runs, entries


def _own_gaps(connection: sqlite3.Connection) -> tuple[list[Range], list[Range]]:
    return [gap[:2] for gap in gaps(connection, 0, ALWAYS_MS)], [gap[:2] for gap in audit_gaps(connection)]


def _lacking(holding: _Holding, applied: int, end: int) -> list[Range]:
    """Return what a member lacks. If it has applied the log up to `applied`, it gets all later rows from the log."""
    behind = [(holding.applied + 1, end)] if holding.applied < applied else []
    return common([*holding.gaps, *behind], [(holding.kept_from, end)])


async def _holding(ask: _Ask, member: Member, span: Range, applied: int) -> _Holding | None:
    """Ask a member, and wait a moment for it to catch up. Returns None if it has no such history, or is silent."""
    holding = None
    with suppress(TimeoutError, NotCopied):
        async with asyncio.timeout(ANSWER_S):
            for _ in range(TRIES_MAX):
                with suppress(NotReady):
                    holding = await ask(member, span)
                    if holding is None or holding.applied >= applied:
                        break
                await asyncio.sleep(PAUSE_S)
    return holding


async def _most_held(ask: _Ask, members: Sequence[Member], span: Range) -> int:
    answers = await asyncio.gather(*map(partial(_holding, ask, span=span, applied=0), members))
    return max((each.held for each in answers if each is not None), default=0)
