"""While this node leads, it ends the wait for the workers after a recovery or a restore.

See `core.apply.restores.awaited_workers`. A new leader starts the count again.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import Final

from peercron.consensus.member_leases import CLOCK_RATE_SHARE
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.snapshot_restore import StopAwaitingWorkers
from peercron.errors import ProposalError
from peercron.node.replication.proposals import Submit

log = logging.getLogger(__name__)

#: After this many leases the sessions of the old cluster have expired. So a worker that is online then has returned.
LEASES_MIN: Final = 1.2
#: The leader waits this many leases while a worker is missing. It may be trying the addresses of the lost voters.
LEASES_MAX: Final = 3
TIMEOUT_S: Final = 2.0


class AwaitedWorkers:
    """Counts the wait, for one leadership of this node. `submit`: see `Proposals.submit_as_leader`."""

    def __init__(self, lease_s: float, submit: Submit) -> None:
        self._lease_s, self._submit = lease_s, submit
        #: The generation whose wait is counted, and when the count began.
        self._generation, self._begun_s = 0, 0.0
        #: When to propose the end. None: the workers still have time to return.
        self._ends_s: float | None = None

    def check(self, state: ClusterState, now_s: float) -> None:
        """Propose the end of the wait when it is due. `now_s`: monotonic seconds."""
        if not state.awaited_grace_ms:
            return
        if state.generation != self._generation:
            self._generation, self._begun_s, self._ends_s = state.generation, now_s, None
            log.warning("awaiting_workers", extra={"workers": len(state.workers)})
        if self._ends_s is None:
            workers = state.workers.values()
            lease_s = max([self._lease_s, *(each.lease_ms / 1000 for each in workers)])
            are_back = bool(workers) and all(each.open for each in workers)
            if now_s - self._begun_s >= lease_s * (LEASES_MIN if are_back else LEASES_MAX):
                self._ends_s = now_s + state.awaited_grace_ms / 1000 * (1 + CLOCK_RATE_SHARE)
        elif now_s > self._ends_s:
            self._ends_s = now_s + TIMEOUT_S
            with suppress(ProposalError):
                verdict = self._submit(StopAwaitingWorkers(self._generation), TIMEOUT_S)
                verdict.add_done_callback(lambda done: done.cancelled() or done.exception())  # the state tells
