"""Starts and stops all background tasks of a node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack

from peercron.alerts.mail import mail_settings
from peercron.alerts.senders import Outbox
from peercron.clock import Clock
from peercron.daemon.background import (
    alert_sender,
    application_job_expiry,
    backups,
    dead_mans_switch,
    history_copier,
    outage_alerts,
    output_retention,
    output_sender,
    problem_watcher,
    secret_reencryption,
)
from peercron.daemon.background.handover import Handover
from peercron.daemon.background.outgoing_session import open_outside_session, open_session
from peercron.daemon.background.periodic_loop import repeating
from peercron.daemon.background.relay import Relay
from peercron.daemon.background.worker_outputs import WorkerOutputs
from peercron.execution.outputs.copies import OutputCopies
from peercron.node.port import NodePort
from peercron.system.net.tls.certificates import NodeCertificates


class BackgroundTasks:
    """The background tasks of one node. The routes use the public attributes too.

    Create this object in a running event loop. Close it after the HTTP server, because open responses use `session`.
    """

    def __init__(self, node: NodePort, clock: Clock, certificates: NodeCertificates | None = None) -> None:
        settings = node.settings
        self._node, self._clock, self._certificates = node, clock, certificates
        #: The HTTP client for requests to other nodes.
        self.session = open_session()
        self._outside = open_outside_session(settings.proxy)
        self.outbox = Outbox(self._outside, mail_settings(settings))
        self.output_copies = OutputCopies(settings.data_dir, settings.output_bytes_max)
        self.relay = Relay(node, clock, self.outbox, certificates)
        self.output_sender = output_sender.OutputSender(node, clock, self.session, certificates, self.relay)
        self.handover = Handover(node, clock, self.session, certificates, self.output_sender)
        self.outage_alerts = outage_alerts.OutageAlerts(node, clock, self.outbox, certificates)
        self.backups = backups.Backups(node, clock)
        self._cleanup = AsyncExitStack()
        self._cleanup.push_async_callback(self.session.close)
        self._cleanup.push_async_callback(self._outside.close)
        self._cleanup.push_async_callback(self.output_sender.close)
        self._cleanup.push_async_callback(self.backups.close)

    async def start(self) -> None:
        """Start the tasks. Each one pauses before its first action."""
        node, clock, certificates = self._node, self._clock, self._certificates
        node.keep_worker_outputs(WorkerOutputs(node, self.output_sender, self.output_copies).keep)
        retention = output_retention.OutputRetention(
            node, clock, self.output_copies.folder, self.output_sender.may_be_unsent
        )
        alerts = alert_sender.AlertSender(node, clock, self.outbox, certificates)
        problems = problem_watcher.ProblemWatcher(node, clock, certificates)
        pings = dead_mans_switch.WatcherPings(node, clock, self._outside, certificates)
        history = history_copier.HistoryCopier(node, clock, self.session, certificates)
        self._cleanup.callback(alerts.close)
        self._cleanup.callback(pings.close)
        self._cleanup.callback(self.outage_alerts.close)
        actions: tuple[tuple[Callable[[], Awaitable[None]], float], ...] = (
            (self.output_sender.look, output_sender.LOOK_EVERY_S),
            (retention.remove_old, output_retention.REMOVE_EVERY_S),
            (alerts.look, alert_sender.LOOK_EVERY_S),
            (problems.look, problem_watcher.LOOK_EVERY_S),
            (self.outage_alerts.look, outage_alerts.LOOK_EVERY_S),
            (pings.look, dead_mans_switch.LOOK_EVERY_S),
            (history.look, history_copier.LOOK_EVERY_S),
            (self.backups.look, backups.LOOK_EVERY_S),
            (lambda: application_job_expiry.delete_expired_jobs(node, clock), application_job_expiry.LOOK_EVERY_S),
        )
        if node.settings.secret is not None:
            actions += ((lambda: secret_reencryption.prepare_keys(node), secret_reencryption.PREPARE_EVERY_S),)
        if node.settings.second_secret is not None:
            actions += ((lambda: secret_reencryption.reencrypt_secrets(node), secret_reencryption.LOOK_EVERY_S),)
        for action, every_s in actions:
            await self._cleanup.enter_async_context(repeating(action, every_s))

    async def close(self) -> None:
        """Stop the tasks, cancel their requests, and close `session`."""
        await self._cleanup.aclose()
