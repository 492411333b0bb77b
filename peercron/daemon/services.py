"""The HTTP server and the background tasks of a running node.

The lone node of an application starts in three stages, and stays in the first for as long as it can:

1. It holds its HTTP port, and runs the local tasks.
2. It loads aiohttp and the other background tasks as soon as a channel, a job or its history may need them.
3. It loads the HTTP server at the first connection, or when the cluster has another member or a worker.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from types import CodeType
from typing import TYPE_CHECKING, Final

from peercron.background.local_tasks import LocalTasks
from peercron.clock import Clock
from peercron.core.model.health_checks import UrlProbe
from peercron.core.model.jobs import Definition
from peercron.core.model.task_kinds import HttpTask
from peercron.errors import Refused
from peercron.http_api.server.port import HttpPort
from peercron.node.history.forks import forks
from peercron.node.port import NodePort
from peercron.system.late_imports import NotLoaded, load
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.periodic import repeating

if TYPE_CHECKING:
    from peercron.background.handover import Handover
    from peercron.background.tasks import BackgroundTasks
    from peercron.http_api.app import Server

log = logging.getLogger(__name__)

LOOK_EVERY_S: Final = 1.0
#: At every READ_LOOKS-th check, the node reads its history file if that has changed, as `history_copier` would. This
#: detects a file that was deleted.
READ_LOOKS: Final = 5
#: With more jobs than this, the node starts the second stage, which costs less than checking all jobs again and again.
JOBS_MAX: Final = 2_000
#: An output that has ended this long before a job got its `mailto` is not mailed; see `output_sender.LOOK_EVERY_S`.
MAILED_MS: Final = 10_000


class Services:
    """The services of one node. Create this object in a running event loop."""

    def __init__(self, node: NodePort, clock: Clock, certificates: NodeCertificates | None) -> None:
        self._node, self._clock, self._certificates = node, clock, certificates
        self.port = HttpPort(node.settings, certificates, lambda: self._try(self._start_server))
        #: The code of each handler -> the name of its route. It is filled when the server starts.
        self.route_names: dict[CodeType, str] = {}
        self._local = LocalTasks(node, clock, certificates)
        self._local.may_be_unsent = lambda _: self._is_needed
        self._senders: BackgroundTasks | None = None
        self._server: Server | None = None
        self._starting, self._watching = asyncio.Lock(), AsyncExitStack()
        #: Whether the second stage is needed, and the time of the last check that found it unneeded.
        self._is_needed, self._needless_ms = False, 0
        self._looks, self._index, self._has_forks = 0, -1, False
        self._read_marks: object = None

    async def start(self, *, is_lazy: bool) -> None:
        """Start the first stage if `is_lazy`, and otherwise all. Raises ConfigError and NotLoaded."""
        if is_lazy:
            await self._watching.enter_async_context(repeating(self.look, LOOK_EVERY_S))
        else:
            await self._start_server()
        await self.port.listen()
        await self._local.start()

    async def look(self) -> None:
        """Start the stages that the state calls for."""
        state, now_ms = self._node.state, self._clock.wall_ms()
        if self._server is None and (len(state.members) > 1 or len(state.seats) > 1 or state.workers):
            await self._try(self._start_server)
        if self._senders is not None:
            return
        self._looks += 1
        if not self._looks % READ_LOOKS and (marks := self._node.history.file_marks()) != self._read_marks:
            with suppress(Refused):
                self._has_forks = bool(await self._node.history.ask(forks))
                self._read_marks = marks
        self._is_needed = self._is_needed or self._needs_senders()
        if self._is_needed:
            await self._try(self._start_senders)
        elif all(ok for _, ok, _ in self._node.ready()):  # before that, the state may lack jobs
            self._needless_ms = now_ms

    async def handover(self) -> Handover | None:
        """Return None if the node has nobody to hand anything over to, or cannot load the code for that."""
        if self._senders is None and len(self._node.state.members) > 1:
            await self._try(self._start_server)
        return self._senders.handover if self._senders is not None else None

    async def close_server(self) -> None:
        """Stop listening, and start no further stage."""
        await self._watching.aclose()
        await self.port.close()
        server, self._server = self._server, None
        if server is not None:
            await server.close()

    async def close(self) -> None:
        await self.close_server()
        if self._senders is not None:
            await self._senders.close()
        await self._local.close()

    def _needs_senders(self) -> bool:
        state, settings, history = self._node.state, self._node.settings, self._node.history
        has_gap = not all(gap.final for gap in history.gaps) or not all(gap.final for gap in history.audit_gaps)
        if settings.beat or settings.archive or has_gap or self._has_forks or state.generation > 1:
            return True
        if state.channels or state.pings or state.start_pings or state.failure_pings or len(state.jobs) > JOBS_MAX:
            return True
        has_changed, self._index = state.index != self._index, state.index
        return has_changed and any(_sends(job.definition) for job in state.jobs.values())

    async def _try(self, start: Callable[[], Awaitable[object]]) -> None:
        """Start a stage. If that fails, the node goes on without it, and the next need tries again."""
        try:
            async with self._starting:
                await start()
        except NotLoaded as error:
            if str(error) != self.port.refusal:
                log.error("code_not_loaded", extra={"reason": str(error)})  # noqa: TRY400 - the reason says all
            self.port.refusal = str(error)

    async def _start_senders(self) -> BackgroundTasks:
        if self._senders is None:
            await load("peercron.background.tasks")
            from peercron.background.tasks import BackgroundTasks

            self._senders = BackgroundTasks(self._node, self._clock, self._certificates, self._local)
            self._senders.output_sender.no_mail_until_ms = max(0, self._needless_ms - MAILED_MS)
            await self._senders.start()
        return self._senders

    async def _start_server(self) -> None:
        if self._server is None:
            await load("peercron.http_api.app")
            from peercron.http_api.app import serve
            from peercron.http_api.route_table import route_names

            senders = await self._start_senders()
            self.route_names |= route_names()
            self._server = await serve(self._node, senders, self._clock, self._certificates, self.port)


def _sends(definition: Definition) -> bool:
    """Return whether a job has mails, pings or requests."""
    if definition.mailto or definition.ping or definition.ping_reference or isinstance(definition.task, HttpTask):
        return True
    return any(isinstance(check.probe, UrlProbe) for check in definition.watched)
