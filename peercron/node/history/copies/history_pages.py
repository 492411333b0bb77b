"""Asks another node for pages of its history: of its runs, and of its audit log."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import Final, TypeVar

import aiohttp
import msgspec

from peercron.clock import Clock
from peercron.core.model.history_rows import AuditEntry, HistoryRow, Incident
from peercron.core.model.members import Member
from peercron.core.queries.nodes.late_founders import joined_members
from peercron.formats.api.credentials import root_credential
from peercron.formats.api.history import COPY, COPY_AUDIT, ROWS_PER_COPY_MAX
from peercron.node.history.audit_table import AuditGap, Deleted
from peercron.node.history.forks import Fork
from peercron.node.history.history_file import DroppedRuns
from peercron.node.history.ranges import Range, without
from peercron.node.outgoing.outgoing_session import url_of
from peercron.node.port import NodePort
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.service_steps import advised, change_setting

PAGE_S_MAX: Final = 30.0
#: `rows_of` gives up after this time, because the cluster starts no run while a restore waits for it.
SEARCH_S_MAX: Final = 60.0
ALWAYS_MS: Final = 1 << 60


class CopyPage(msgspec.Struct):
    """A page of runs, the oldest first; see `api.history.HistoryCopy`."""

    rows: list[HistoryRow]
    incidents: list[Incident]
    gaps: list[tuple[int, int, bool]]
    next: str
    applied_ms: int = ALWAYS_MS
    kept_since_ms: int = 0
    held: int = 0
    dropped: list[DroppedRuns] = []
    forks: list[Fork] = []
    recoveries: int | None = None


class AuditCopyPage(msgspec.Struct):
    """A page of the audit log, the oldest entries first; see `api.history.AuditCopy`."""

    entries: list[AuditEntry]
    gaps: list[AuditGap]
    next: str
    applied: int
    deleted: Deleted
    held: int
    forks: list[Fork] = []
    recoveries: int | None = None


_Page = TypeVar("_Page", CopyPage, AuditCopyPage)


class NotCopied(Exception):
    """Another node did not send its history. The message says why."""


class NotReady(NotCopied):
    """Another node has answered, but its history is not up to date."""


def copy_problem(node: NodePort) -> str:
    """Return why the other members refuse all HTTP requests of this node, and what to do. Empty: no known reason."""
    if node.settings.secret or not node.access().required or len(node.state.members) < 2:
        return ""
    problem = "the cluster has access tokens, but no secret; restart all members with the same --secret-file"
    return advised(problem, change_setting("--secret-file").of("member"))


class OtherHistories:
    """Reads the other members' histories. A request raises NotCopied, or returns None if the member keeps none."""

    def __init__(
        self, node: NodePort, clock: Clock, peers: aiohttp.ClientSession, certificates: NodeCertificates | None
    ) -> None:
        self._node, self._clock, self._peers, self._certificates = node, clock, peers, certificates

    def members(self) -> list[Member]:
        """Return the other members, those with an open session first."""
        others = [member for member in joined_members(self._node.state).values() if member.info.name != self._node.name]
        return sorted(others, key=lambda member: not member.open)

    async def runs(self, member: Member, period: Range, limit: int, after: str = "") -> CopyPage | None:
        params = {"from": str(period[0]), "limit": str(limit), "after": after}
        params["to"] = str(period[1]) if period[1] < ALWAYS_MS else ""
        return await self._get(member, COPY.path, params, CopyPage)

    async def rows_of(self, periods: list[Range]) -> AsyncIterator[Sequence[HistoryRow]]:
        """Yield pages of the runs that ended in these periods, from the other members' histories.

        Changes `periods` in place: afterwards it holds only the ranges that no member's history covers.
        """
        until_s, applied_ms = asyncio.get_running_loop().time() + SEARCH_S_MAX, self._node.state.now_ms
        for member in [member for member in self.members() if member.open]:
            with suppress(NotCopied, TimeoutError):
                for period in tuple(periods):
                    async for page in self._pages(member, period, until_s):
                        yield page.rows
                        if not page.next:
                            # A member that is behind this node in the log lacks the runs after its `applied_ms`.
                            is_behind = page.applied_ms < applied_ms
                            lacking = [gap[:2] for gap in page.gaps] + [(page.applied_ms + 1, ALWAYS_MS)] * is_behind
                            periods[:] = without(periods, without([period], lacking))

    async def _pages(self, member: Member, period: Range, until_s: float) -> AsyncIterator[CopyPage]:
        after = ""
        while True:
            async with asyncio.timeout_at(until_s):
                page = await self.runs(member, period, ROWS_PER_COPY_MAX, after)
            if page is None:
                return
            yield page
            if not (after := page.next):
                return

    async def audit(self, member: Member, indexes: Range, after: str = "", *, entries: bool) -> AuditCopyPage | None:
        params = {"first": str(indexes[0]), "last": str(indexes[1]), "entries": str(int(entries)), "after": after}
        return await self._get(member, COPY_AUDIT.path, params, AuditCopyPage)

    async def _get(self, member: Member, path: str, params: dict[str, str], kind: type[_Page]) -> _Page | None:
        node, certificates = self._node, self._certificates
        credential = root_credential(node.credential_key, node.settings.cluster, self._clock.wall_ms())
        try:
            async with (
                asyncio.timeout(PAGE_S_MAX),
                self._peers.get(
                    url_of(node, member, path),
                    params={name: value for name, value in params.items() if value},
                    headers={"Authorization": f"Bearer {credential}"},
                    ssl=certificates.current.http_client if certificates else True,
                ) as response,
            ):
                body = await response.read()
            if response.status == 404:  # a node without a history
                return None
            if response.status != 200:
                raise (NotReady if b'"not_ready"' in body else NotCopied)(f"HTTP status {response.status}")
            page = msgspec.json.decode(body, type=kind)
        except (aiohttp.ClientError, OSError, TimeoutError, msgspec.MsgspecError) as error:
            raise NotCopied(str(error) or type(error).__name__) from None
        # A member of the other cluster still answers, because a recovery changes neither addresses nor the secret.
        if page.recoveries not in (None, node.state.recoveries):
            raise NotCopied("a forced recovery has put it and this node into different clusters")
        return page
