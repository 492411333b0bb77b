"""The leader deletes application jobs that have ended, or that no application has any more."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from peercron.clock import Clock
from peercron.core.commands.application_jobs import ExpireApplicationJob
from peercron.core.queries.application_jobs import has_expired
from peercron.errors import ProposalError
from peercron.node.cooperative_iteration import filter_cooperatively
from peercron.node.port import NodePort

log = logging.getLogger(__name__)

LOOK_EVERY_S: Final = 600.0
PROPOSE_S: Final = 5.0
#: Number of jobs that are deleted together.
BATCH: Final = 100


async def delete_expired_jobs(node: NodePort, clock: Clock) -> None:
    """Delete the expired jobs if this node leads. After a failure, the next call deletes the rest."""
    if node.leader() != node.name:
        return
    state, now_ms = node.state, clock.wall_ms()
    expired = await filter_cooperatively(
        lambda uid: uid in state.jobs and has_expired(state, state.jobs[uid], now_ms), tuple(state.application_jobs)
    )
    for start in range(0, len(expired), BATCH):
        proposals = [node.propose(ExpireApplicationJob(uid), PROPOSE_S) for uid in expired[start : start + BATCH]]
        for result in await asyncio.gather(*proposals, return_exceptions=True):
            if isinstance(result, ProposalError):
                log.info("application_jobs_not_expired", extra={"reason": str(result)})
                return
            if isinstance(result, BaseException):
                raise result
