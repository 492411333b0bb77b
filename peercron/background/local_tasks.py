"""The background tasks that send nothing over HTTP: backups, retention, the problem watcher, and care of the state."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from typing import Final

from peercron.background import secret_reencryption
from peercron.background.alerts import problem_watcher
from peercron.clock import Clock
from peercron.core.commands.application_jobs import ExpireApplicationJob
from peercron.core.queries.jobs.application_jobs import has_expired
from peercron.errors import ProposalError
from peercron.execution.outputs.copies import OutputCopies
from peercron.node.port import NodePort
from peercron.node.restores import backups
from peercron.outputs.copies import output_retention
from peercron.system.cooperative_iteration import filter_cooperatively
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.periodic import repeating

log = logging.getLogger(__name__)

EXPIRY_EVERY_S: Final = 600.0
EXPIRY_PROPOSE_S: Final = 5.0
#: Number of jobs that are deleted together.
EXPIRY_BATCH: Final = 100


class LocalTasks:
    """The local tasks of one node. Create this object in a running event loop."""

    def __init__(self, node: NodePort, clock: Clock, certificates: NodeCertificates | None = None) -> None:
        self._node, self._clock, self._certificates = node, clock, certificates
        self.output_copies = OutputCopies(node.settings.data_dir, node.settings.output_bytes_max)
        self.backups = backups.Backups(node, clock)
        #: Returns whether an own output may still wait for its mail or the archive, so that it must be kept.
        self.may_be_unsent: Callable[[str], bool] = lambda _: False
        self._cleanup = AsyncExitStack()
        self._cleanup.push_async_callback(self.backups.close)

    async def start(self) -> None:
        """Start the tasks. Each one pauses before its first action."""
        node, clock = self._node, self._clock
        retention = output_retention.OutputRetention(node, clock, self.output_copies.folder, self._may_be_unsent)
        problems = problem_watcher.ProblemWatcher(node, clock, self._certificates)
        actions: tuple[tuple[Callable[[], Awaitable[None]], float], ...] = (
            (retention.remove_old, output_retention.REMOVE_EVERY_S),
            (problems.look, problem_watcher.LOOK_EVERY_S),
            (self.backups.look, backups.LOOK_EVERY_S),
            (lambda: delete_expired_jobs(node, clock), EXPIRY_EVERY_S),
        )
        if node.settings.secret is not None:
            actions += ((lambda: secret_reencryption.prepare_keys(node), secret_reencryption.PREPARE_EVERY_S),)
        if node.settings.second_secret is not None:
            actions += ((lambda: secret_reencryption.reencrypt_secrets(node), secret_reencryption.LOOK_EVERY_S),)
        for action, every_s in actions:
            await self._cleanup.enter_async_context(repeating(action, every_s))

    async def close(self) -> None:
        await self._cleanup.aclose()

    def _may_be_unsent(self, name: str) -> bool:
        return self.may_be_unsent(name)


async def delete_expired_jobs(node: NodePort, clock: Clock) -> None:
    """Delete the expired jobs if this node leads. After a failure, the next call deletes the rest."""
    if node.leader() != node.name:
        return
    state, now_ms = node.state, clock.wall_ms()
    expired = await filter_cooperatively(
        lambda uid: uid in state.jobs and has_expired(state, state.jobs[uid], now_ms), tuple(state.application_jobs)
    )
    for start in range(0, len(expired), EXPIRY_BATCH):
        proposals = [
            node.propose(ExpireApplicationJob(uid), EXPIRY_PROPOSE_S) for uid in expired[start : start + EXPIRY_BATCH]
        ]
        for result in await asyncio.gather(*proposals, return_exceptions=True):
            if isinstance(result, ProposalError):
                log.info("application_jobs_not_expired", extra={"reason": str(result)})
                return
            if isinstance(result, BaseException):
                raise result
