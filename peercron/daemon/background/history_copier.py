"""Fills gaps in this node's history with copies from other nodes, in the background.

A node that joins, or that was far behind, installs a snapshot instead of applying the log. The snapshot has only the
last runs of each job. So the node's history lacks the earlier runs, and the node fetches them from other nodes. A
node whose history file was damaged or deleted does the same.
"""

from __future__ import annotations

import asyncio
import logging
import sqlite3
from collections.abc import Iterable, Sequence
from typing import Final

import aiohttp
import msgspec

from peercron.clock import Clock
from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.members import Member
from peercron.core.queries.late_founders import joined_members
from peercron.daemon.background.outgoing_session import url_of
from peercron.errors import Refused
from peercron.formats.api.credentials import root_credential
from peercron.formats.api.history import ROWS_PER_COPY_MAX
from peercron.node.history.history_file import Gap
from peercron.node.history.queries import gaps
from peercron.node.port import NodePort
from peercron.system.net.tls.certificates import NodeCertificates

log = logging.getLogger(__name__)

#: How often this node checks its history for gaps. This check also finds a file that was deleted.
LOOK_EVERY_S: Final = 5.0
#: If a check cannot fill all gaps, for example because a node did not answer, the next check is skipped. The number of
#: skipped checks is doubled after each further failure, up to this maximum.
RETRY_LOOKS_MAX: Final = 24
#: Pause between two pages, so that both nodes have time for other work.
PAUSE_S: Final = 0.05
PAGE_S_MAX: Final = 30.0
ALWAYS_MS: Final = 1 << 60


class CopyPage(msgspec.Struct):
    """A page of the history for another node, the oldest rows first.

    `gaps`: periods for which the sender itself may lack runs, each as the values of a `Gap`.
    `next`: the cursor of the next page, to be sent as the query parameter `after`. Empty: this is the last page.
    `applied_ms`: the time of the last command that the sender has applied. Release 0.3.0 does not send it.
    """

    rows: list[HistoryRow]
    incidents: list[Incident]
    gaps: list[tuple[int, int, bool]]
    next: str
    applied_ms: int = ALWAYS_MS


class NotCopied(Exception):
    """Another node did not send its history. The message says why."""

    #: True: some pages were copied before.
    is_begun = False


def overlap(gap: Gap, others: Iterable[Gap]) -> list[Gap]:
    """Return the parts of a gap that lie in these other gaps.

    >>> overlap(Gap(10, 20), [Gap(5, 12), Gap(18, 30, True), Gap(40, 50)])
    [Gap(from_ms=10, through_ms=12, final=False), Gap(from_ms=18, through_ms=20, final=False)]
    """
    parts = [Gap(max(gap.from_ms, other.from_ms), min(gap.through_ms, other.through_ms)) for other in others]
    return [part for part in parts if part.from_ms <= part.through_ms]


class HistoryCopier:
    """Asks other nodes for the parts of the history that this node lacks."""

    def __init__(
        self, node: NodePort, clock: Clock, peers: aiohttp.ClientSession, certificates: NodeCertificates | None
    ) -> None:
        self._node, self._clock, self._peers, self._certificates = node, clock, peers, certificates
        #: How many checks are still to be skipped, and how many are skipped after the next failure.
        self._rests, self._next_rests = 0, 1

    async def look(self) -> None:
        """Fill the gaps, unless this check must be skipped after a failure."""
        if self._rests:
            self._rests -= 1
        elif await self.fill_gaps():
            self._next_rests = 1
        else:
            self._rests, self._next_rests = self._next_rests, min(RETRY_LOOKS_MAX, 2 * self._next_rests)

    async def fill_gaps(self) -> bool:
        """Try to fill all gaps, the newest first. Returns False if something failed and the caller should retry."""
        try:
            found = await self._node.history.ask(lambda connection: gaps(connection, 0, ALWAYS_MS))
            open_gaps = [gap for gap in reversed(found) if not gap.final]
            return all([await self._fill(gap) for gap in open_gaps])
        except Refused as refused:
            # not_found: this node keeps no history, so it has no gaps. After other refusals, a later try may succeed.
            return refused.code == "not_found"
        except (sqlite3.Error, OSError) as error:
            log.warning("history_not_written", extra={"reason": str(error)})
            return False

    async def _fill(self, gap: Gap) -> bool:
        """Ask one node after another for the runs of a gap, until nothing is left of the gap.

        Returns False if a part is left, and a node did not send its history.
        """
        left, all_asked = [gap], True
        others = [member for member in joined_members(self._node.state).values() if member.info.name != self._node.name]
        for member in sorted(others, key=lambda member: not member.open):
            for part in left:
                try:
                    rest = await self._copy(member, part)
                except NotCopied as error:
                    all_asked = False
                    log.info("history_not_copied", extra={"peer": member.info.name, "reason": str(error)})
                    if error.is_begun:
                        return False  # the file has other gaps now than `left`
                else:
                    left = [*(each for each in left if each != part), *rest]
        if all_asked and left:
            for part in left:
                await self._node.history.add_copies([], part, [part._replace(final=True)])
        return all_asked or not left

    async def _copy(self, member: Member, gap: Gap) -> list[Gap]:
        """Copy the rows of a gap from another node. Returns the parts of the gap that the other node cannot fill.

        Raises NotCopied if a request to that node fails.
        """
        lacking = overlap(gap, [Gap(*values) for values in (await self._request_page(member, gap, "", 1)).gaps])
        if lacking == [gap]:
            return lacking  # the other node has the same gap
        after, at, count = "", gap, 0
        while True:
            try:
                page = await self._request_page(member, gap, after, ROWS_PER_COPY_MAX)
                if overlap(gap, [Gap(*values) for values in page.gaps]) != lacking:
                    # For example, that node has just lost its file. Then `after` means nothing to it any more.
                    raise NotCopied("its history has changed during the copy")
            except NotCopied as error:
                error.is_begun = bool(after)
                raise
            is_last = not page.next
            rest = lacking if is_last else [Gap(max(at.from_ms, page.rows[-1].ended_ms), gap.through_ms), *lacking]
            await self._node.history.add_copies([*page.rows, *page.incidents], at, rest)
            count += len(page.rows)
            if is_last:
                log.info("history_copied", extra={"peer": member.info.name, "rows": count})
                return lacking
            after, at = page.next, rest[0]
            await asyncio.sleep(PAUSE_S)

    async def _request_page(self, member: Member, gap: Gap, after: str, limit: int) -> CopyPage:
        node, certificates = self._node, self._certificates
        credential = root_credential(node.credential_key, node.settings.cluster, self._clock.wall_ms())
        params = {"from": str(gap.from_ms), "to": str(gap.through_ms), "limit": str(limit)}
        try:
            async with (
                asyncio.timeout(PAGE_S_MAX),
                self._peers.get(
                    url_of(node, member, "/v1/history/rows"),
                    params=params | ({"after": after} if after else {}),
                    headers={"Authorization": f"Bearer {credential}"},
                    ssl=certificates.current.http_client if certificates else True,
                ) as response,
            ):
                body = await response.read()
            if response.status == 404:  # an older release, or a node without a history
                return CopyPage([], [], [gap], "")
            if response.status != 200:
                raise NotCopied(f"HTTP status {response.status}")
            page = msgspec.json.decode(body, type=CopyPage)
        except (aiohttp.ClientError, OSError, TimeoutError, msgspec.MsgspecError) as error:
            raise NotCopied(str(error) or type(error).__name__) from None
        if page.applied_ms < min(gap.through_ms, node.state.now_ms):
            raise NotCopied("it has not applied the log up to the end of the gap")
        return page


def copy_page(
    rows: Sequence[HistoryRow], incidents: Sequence[Incident], lacking: Sequence[Gap], after: str, applied_ms: int
) -> bytes:
    """Return the JSON of a page of the history, for another node."""
    return msgspec.json.encode(CopyPage(list(rows), list(incidents), [(*gap,) for gap in lacking], after, applied_ms))
