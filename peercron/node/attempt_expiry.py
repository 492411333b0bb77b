"""While this node leads, it loses the disconnected attempts whose `lost_after` is over."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from peercron.consensus.member_leases import AttemptLeases, SessionAttempt
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import ExpireAttempt
from peercron.core.queries.disconnected_attempts import disconnected_on
from peercron.errors import ProposalError
from peercron.node.proposals import Submit
from peercron.system.background_tasks import start_task

log = logging.getLogger(__name__)

EXPIRE_TIMEOUT_S: Final = 2.0
#: Maximum number of proposals that wait for their verdict. Further attempts are expired at a later check.
EXPIRING_MAX: Final = 512


class AttemptExpiry:
    """Counts the time of disconnected attempts, for one leadership of this node.

    Args:
        lease_s: the lease of a session.
        submit: submits a command, see `Proposals.submit_as_leader`.
    """

    def __init__(self, lease_s: float, submit: Submit) -> None:
        self._leases, self._submit = AttemptLeases(lease_s), submit
        self._expiring: dict[SessionAttempt, asyncio.Task[None]] = {}
        #: `ClusterState.roster_revision` at the last search for disconnected attempts.
        self._seen_revision = -1

    def check(self, state: ClusterState, now_s: float) -> None:
        """Propose the loss of each attempt of a member whose time is over. `now_s`: monotonic seconds."""
        # Only the end of a session disconnects attempts, and it changes the roster. An attempt that has left the state
        # in another way is dropped when it is due.
        if state.roster_revision != self._seen_revision or self._leases.expired(now_s):
            self._seen_revision = state.roster_revision
            members = [id_ for id_ in state.live_attempts if id_ not in state.workers]
            found = [each for id_ in members for each in disconnected_on(state, id_)]
            self.watch({(run.id, a.token, a.session): a.lost_after_ms / 1000 for run, a in found}, now_s)
        self.expire(now_s)

    def watch(self, lost_after_s: dict[SessionAttempt, float], now_s: float) -> None:
        """Count for exactly these attempts. The count of one that is new begins now."""
        self._leases.watch(lost_after_s, now_s)

    def expire(self, now_s: float) -> None:
        """Propose the loss of each watched attempt whose time is over."""
        for attempt in self._leases.expired(now_s):
            if attempt not in self._expiring and len(self._expiring) < EXPIRING_MAX:
                self._expiring[attempt] = start_task(self._expire(attempt))

    def close(self) -> None:
        for task in self._expiring.values():
            task.cancel()

    async def _expire(self, attempt: SessionAttempt) -> None:
        run_id, token, _ = attempt
        log.warning("attempt_expired", extra={"run": run_id, "token": token})
        try:
            await self._submit(ExpireAttempt(*attempt), EXPIRE_TIMEOUT_S)
        except ProposalError as error:
            log.info("attempt_not_expired_yet", extra={"run": run_id, "reason": str(error)})
        finally:
            del self._expiring[attempt]
