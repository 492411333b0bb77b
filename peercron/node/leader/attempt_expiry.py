"""While this node leads, it loses the disconnected attempts whose `lost_after` is over.

Such an attempt outlives its node's session, and is still dead before the log loses it:

1. The grant has the first value, and the node asks for larger ones. The guardian gets only committed values, and the
   value is frozen when the session ends. So the node never waits longer than the leader knows.
2. Every leader sees the end of the session after the node has sent its last confirmed renewal. It then waits for a
   lease plus the value, and 2 % more, before it proposes `ExpireAttempt`.
3. The node's next `OpenSession` lists the attempts that it holds, and adopts them. The log orders an adoption and an
   expiry. An attempt that is not listed counts as dead only if both sessions are of one host.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from peercron.consensus.member_leases import AttemptLeases, SessionAttempt
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import ExpireAttempt
from peercron.core.model.runs import Attempt
from peercron.core.queries.attempts.uncertain_attempts import disconnected_on, is_of_old_cluster
from peercron.errors import ProposalError
from peercron.node.replication.proposals import Submit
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
        longest_lease_s: the length to which the lease of a member can grow.
    """

    def __init__(self, lease_s: float, submit: Submit, longest_lease_s: float = 0.0) -> None:
        self._leases, self._submit, self._longest_lease_s = AttemptLeases(lease_s), submit, longest_lease_s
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
            self.watch({(run.id, a.token, a.session): self._beyond_lease_s(state, a) for run, a in found}, now_s)
        self.expire(now_s)

    def _beyond_lease_s(self, state: ClusterState, attempt: Attempt) -> float:
        """Return how long the attempt may outlive a lease of the profile: its `lost_after`, plus the lease's growth."""
        lease_s = state.members[attempt.member].info.lease_ms / 1000
        # The member's lease may have grown in log entries that a recovery or a restore has lost.
        if is_of_old_cluster(state, attempt):
            lease_s = max(lease_s, self._longest_lease_s)
        return attempt.lost_after_ms / 1000 + max(0.0, lease_s - self._leases.lease_s)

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
