"""Counts what the cluster would lose of its history if this member left now."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial, reduce
from typing import Final, NamedTuple

import aiohttp

from peercron.clock import Clock
from peercron.core.model.members import Member
from peercron.core.queries.nodes.member_names_and_sessions import stays
from peercron.errors import Refused
from peercron.formats.api.history import INDEX_MAX
from peercron.node.history.audit_table import audit_gaps, count_entries
from peercron.node.history.copies.history_pages import ALWAYS_MS, NotCopied, NotReady, OtherHistories
from peercron.node.history.forks import Fork, forks, missing_forks, old_author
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
    #: The ranges of this member's forks that it has not copied.
    unmerged: list[Range]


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

    async def ask_for_runs(member: Member, period: Range) -> _Holding | None:
        if (page := await others.runs(member, period, 1)) is None:
            return None
        unmerged = [fork.period for fork in missing_forks(own_forks, page.forks)]
        return _Holding([gap[:2] for gap in page.gaps], page.held, page.kept_since_ms, page.applied_ms, unmerged)

    async def ask_for_entries(member: Member, indexes: Range) -> _Holding | None:
        if (page := await others.audit(member, indexes, entries=False)) is None:
            return None
        unmerged = [fork.indexes for fork in missing_forks(own_forks, page.forks)]
        return _Holding([gap[:2] for gap in page.gaps], page.held, page.deleted.through + 1, page.applied, unmerged)

    async def count(
        ask: _Ask, applied: int, end: int, own_gaps: list[Range], count_in: Callable[[sqlite3.Connection, Range], int]
    ) -> int:
        answers = await asyncio.gather(*(_holding(ask, member, (0, end), applied) for member in members))
        holders = {member.info.id: each for member, each in zip(members, answers, strict=True) if each is not None}
        lacking = reduce(common, (_lacking(each, applied, end) for each in holders.values()), [(0, end)])
        # Other members cannot close a gap that this member has too, but they copy its rows within that gap. So compare
        # the row counts there. In a fork that no member has copied, the counts are of different rows.
        unmerged = reduce(common, (each.unmerged for each in holders.values()), [(0, end)])
        shared = common(lacking, without(own_gaps, unmerged))
        rest = without(lacking, shared)
        counts = await node.history.ask(lambda connection: [count_in(connection, span) for span in (*shared, *rest)])
        asked = [member for member in members if member.info.id in holders]
        held = await asyncio.gather(
            *(_most_held(ask, asked if n else (), span) for span, n in zip(shared, counts, strict=False))
        )
        return sum(counts) - sum(map(min, counts, held))

    try:
        own_forks = await node.history.ask(_own_forks)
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


def _own_forks(connection: sqlite3.Connection) -> list[Fork]:
    if old_author(connection) is not None:
        raise Refused("not_ready", "this node has not taken over the history of its old member yet; try again later")
    return forks(connection)


def _own_gaps(connection: sqlite3.Connection) -> tuple[list[Range], list[Range]]:
    return [gap[:2] for gap in gaps(connection, 0, ALWAYS_MS)], [gap[:2] for gap in audit_gaps(connection)]


def _lacking(holding: _Holding, applied: int, end: int) -> list[Range]:
    """Return what a member lacks. If it has applied the log up to `applied`, it gets all later rows from the log."""
    behind = [(holding.applied + 1, end)] if holding.applied < applied else []
    return common([*holding.gaps, *holding.unmerged, *behind], [(holding.kept_from, end)])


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
