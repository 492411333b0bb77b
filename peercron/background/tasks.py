"""Starts and stops the background tasks of a node. Those that are not in `local_tasks` need aiohttp."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack

from peercron.alerts.mail import mail_settings
from peercron.alerts.senders import Outbox
from peercron.background.alerts import alert_sender, dead_mans_switch, outage_alerts
from peercron.background.handover import Handover
from peercron.background.local_tasks import LocalTasks
from peercron.clock import Clock
from peercron.execution.http_calls import http_client  # noqa: F401 - a deployment may replace it before the first HTTP job
from peercron.execution.outputs.copies import OutputCopies, check_copy
from peercron.execution.process_attempts import file_stem
from peercron.node.history.copies import history_copier
from peercron.node.outgoing.outgoing_session import open_outside_session, open_session
from peercron.node.outgoing.relay import Relay
from peercron.node.port import NodePort
from peercron.outputs.copies import output_sender
from peercron.outputs.copies.output_keepers import TRIED_MAX, keepers
from peercron.outputs.copies.output_sender import OutputSender
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.periodic import repeating

log = logging.getLogger(__name__)


class WorkerOutputs:
    """Passes an output that a worker has uploaded to this voter on to the member that keeps its first copy."""

    def __init__(self, node: NodePort, sender: OutputSender, copies: OutputCopies) -> None:
        self._node, self._sender, self._copies = node, sender, copies

    async def keep(self, worker_id: str, run_id: str, token: int, data: bytes) -> bool:
        """Store and archive a compressed output. Returns False if that failed. Raises ValueError if it is invalid."""
        await asyncio.to_thread(check_copy, data)
        name = f"{file_stem(run_id, token)}.log"
        for member in keepers(self._node.state, run_id, worker_id)[:TRIED_MAX]:
            is_me = member.info.name == self._node.name
            if await (self._add(name, data) if is_me else self._sender.requests.put(member, name, data)):
                return await self._sender.archive(run_id, token, data)
        return False

    async def _add(self, name: str, data: bytes) -> bool:
        try:
            await asyncio.to_thread(self._copies.add, name, data)
        except OSError as error:
            log.warning("outputs_not_copied", extra={"reason": str(error)})
            return False
        self._sender.replicator.note_copy(name, "")
        return True


class BackgroundTasks:
    """The background tasks of one node. The routes use the public attributes too.

    Create this object in a running event loop. Close it after the HTTP server, because open responses use `session`.
    `local`: the local tasks, if the caller starts and closes them.
    """

    def __init__(
        self,
        node: NodePort,
        clock: Clock,
        certificates: NodeCertificates | None = None,
        local: LocalTasks | None = None,
    ) -> None:
        settings = node.settings
        self._node, self._clock, self._certificates = node, clock, certificates
        self._local, self._owns_local = local or LocalTasks(node, clock, certificates), local is None
        #: The HTTP client for requests to other nodes.
        self.session = open_session()
        self._outside = open_outside_session(settings.proxy)
        self.outbox = Outbox(self._outside, mail_settings(settings))
        self.output_copies, self.backups = self._local.output_copies, self._local.backups
        self.relay = Relay(node, clock, self.outbox, certificates)
        self.output_sender = output_sender.OutputSender(node, clock, self.session, certificates, self.relay)
        self.handover = Handover(node, clock, self.session, certificates, self.output_sender)
        self.outage_alerts = outage_alerts.OutageAlerts(node, clock, self.outbox, certificates)
        self._cleanup = AsyncExitStack()
        self._cleanup.push_async_callback(self.session.close)
        self._cleanup.push_async_callback(self._outside.close)
        self._cleanup.push_async_callback(self.output_sender.close)
        if self._owns_local:
            self._cleanup.push_async_callback(self._local.close)

    async def start(self) -> None:
        """Start the tasks. Each one pauses before its first action."""
        node, clock, certificates = self._node, self._clock, self._certificates
        node.keep_worker_outputs(WorkerOutputs(node, self.output_sender, self.output_copies).keep)
        self._local.may_be_unsent = self.output_sender.may_be_unsent
        if self._owns_local:
            await self._local.start()
        alerts = alert_sender.AlertSender(node, clock, self.outbox, certificates)
        pings = dead_mans_switch.WatcherPings(node, clock, self._outside, certificates)
        history = history_copier.HistoryCopier(node, clock, self.session, certificates)
        self._cleanup.callback(alerts.close)
        self._cleanup.callback(pings.close)
        self._cleanup.callback(self.outage_alerts.close)
        actions: tuple[tuple[Callable[[], Awaitable[None]], float], ...] = (
            (self.output_sender.look, output_sender.LOOK_EVERY_S),
            (alerts.look, alert_sender.LOOK_EVERY_S),
            (self.outage_alerts.look, outage_alerts.LOOK_EVERY_S),
            (pings.look, dead_mans_switch.LOOK_EVERY_S),
            (history.look, history_copier.LOOK_EVERY_S),
        )
        for action, every_s in actions:
            await self._cleanup.enter_async_context(repeating(action, every_s))

    async def close(self) -> None:
        """Stop the tasks, cancel their requests, and close `session`."""
        await self._cleanup.aclose()
