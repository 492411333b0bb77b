"""While this node leads, it confirms the heartbeats of workers, and expires their sessions and attempts.

The rules and their proof are those of members, in `consensus/member_leases.py`. Only the route differs: a voter passes
the heartbeats of its workers on in batches, and the leader passes one read barrier for each batch.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from typing import Final

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.consensus.member_leases import Session, SessionAttempt, SessionLeases
from peercron.core.commands.members import ExpireSession
from peercron.core.queries.attempts.uncertain_attempts import disconnected_on
from peercron.errors import NoLeader, ProposalError
from peercron.node.leader.attempt_expiry import AttemptExpiry
from peercron.node.replication.proposals import Submit
from peercron.node.replication.state_machine import StateMachine
from peercron.node.workers.awaited_workers import AwaitedWorkers
from peercron.system.background_tasks import Tasks
from peercron.system.config.timeouts import WORKER_LEASE_MS_LONGEST, Timers

log = logging.getLogger(__name__)

#: How often the leader looks for silent workers within one lease.
CHECKS_PER_LEASE: Final = 15
#: Maximum number of expiries of sessions that wait for their verdict. The next one follows each verdict.
EXPIRING_MAX: Final = 32
EXPIRE_TIMEOUT_S: Final = 2.0
#: The log names at most this many of the workers that expire together.
LOGGED_MAX: Final = 5


class WorkerLeases:
    """The leases of all workers, for one leadership of this node. So a new leader starts every count again.

    Args:
        machine: holds the replicated state, which has the length of each lease.
        driver: proves leadership.
        submit: submits a command, see `Proposals.submit_as_leader`.
    """

    def __init__(self, machine: StateMachine, driver: Driver, submit: Submit, timers: Timers, clock: Clock) -> None:
        self._machine, self._driver, self._submit, self._timers, self._clock = machine, driver, submit, timers, clock
        self._sessions = SessionLeases(timers.worker_lease_ms / 1000)
        self._attempts = AttemptExpiry(0, submit)  # each attempt brings the lease of its worker
        self._awaited = AwaitedWorkers(timers.worker_lease_ms / 1000, submit)
        self._generation = machine.generation
        self._every_s = timers.worker_lease_ms / CHECKS_PER_LEASE / 1000
        #: The time of the last check, and the state index then.
        self._checked_s, self._checked_index = float("-inf"), -1
        #: Ids of the workers that had disconnected attempts at the last check.
        self._disconnected: set[str] = set()
        #: Number of tasks that propose expiries.
        self._expiring = 0
        self._is_closed = False
        self._tasks = Tasks()

    def heard(self, sessions: Sequence[Session]) -> None:
        """Record the arrival of heartbeats. Those of removed workers do not count, so that their sessions expire."""
        now_s, workers = self._clock.monotonic(), self._machine.state.workers
        for session in sessions:
            if (worker := workers.get(session[0])) is None or not worker.removed:
                self._sessions.heard(session, now_s)

    async def confirm(self, sessions: Sequence[Session]) -> list[int] | None:
        """Prove that this node still leads. Call this after `heard`.

        Returns:
            The positions of the sessions whose heartbeats are not confirmed. None: none is confirmed.
        """
        try:
            await self._driver.read_barrier(self._clock.monotonic() + self._timers.lease_ms / 1000)
        except NoLeader:
            return None
        if self._is_closed:  # another leader may have answered the barrier, and it has not heard these heartbeats
            return None
        return [at for at, session in enumerate(sessions) if not self._may_renew(session)]

    def check(self) -> None:
        """Propose the end of each session and attempt whose time is over. Called after each turn of the consensus."""
        now_s = self._clock.monotonic()
        if now_s - self._checked_s < self._every_s:
            return
        self._checked_s = now_s
        self._awaited.check(self._machine.state, now_s)
        workers, open_before = self._machine.state.workers, self._sessions.own_lease_s
        if self._generation != self._machine.generation:  # a restore may give any worker disconnected attempts
            self._generation, open_before = self._machine.generation, {}
        has_changed, self._checked_index = self._checked_index != self._machine.state.index, self._machine.state.index
        if has_changed:
            leases_s = {(id_, row.session): row.lease_ms / 1000 for id_, row in workers.items() if row.open}
            self._sessions.own_lease_s = leases_s
        open_now = self._sessions.own_lease_s
        silent = self._sessions.expired(list(open_now), now_s, self._every_s)
        if silent and not self._expiring:
            names = ", ".join(workers[id_].info.name for id_, _ in silent[:LOGGED_MAX])
            log.warning("worker_sessions_expired", extra={"count": len(silent), "workers": names})
            self._expiring, waiting = min(len(silent), EXPIRING_MAX), iter(silent)
            for _ in range(self._expiring):
                self._tasks.start(self._expire(waiting))
        if has_changed:
            # Only a worker without an open session, or with a new one, can have got disconnected attempts.
            steady = {id_ for id_, _ in open_now.keys() & open_before.keys()} - self._disconnected
            holders = [id_ for id_ in self._machine.state.live_attempts if id_ not in steady and id_ in workers]
            self._attempts.watch(self._disconnected_attempts(holders), now_s)
        self._attempts.expire(now_s)

    def close(self) -> None:
        self._is_closed = True
        self._attempts.close()
        self._tasks.cancel()

    def _may_renew(self, session: Session) -> bool:
        worker = self._machine.state.workers.get(session[0])
        is_open = worker is not None and worker.open and worker.session == session[1] and not worker.removed
        return is_open and not self._sessions.is_doomed(session)

    def _disconnected_attempts(self, worker_ids: list[str]) -> dict[SessionAttempt, float]:
        """Return the disconnected attempts of these workers, each with its lease plus its `lost_after` in seconds."""
        state, found = self._machine.state, {}
        self._disconnected = set()
        for worker_id in worker_ids:
            worker = state.workers[worker_id]
            for run, attempt in disconnected_on(state, worker_id):
                self._disconnected.add(worker_id)
                # The row has only the lease of the last session. An earlier one may be from another profile.
                is_last = attempt.session == worker.session
                lease_ms = worker.lease_ms if is_last else max(worker.lease_ms, WORKER_LEASE_MS_LONGEST)
                found[run.id, attempt.token, attempt.session] = (lease_ms + attempt.lost_after_ms) / 1000
        return found

    async def _expire(self, waiting: Iterator[Session]) -> None:
        """Expire one session after the other. After an error, the rest waits for a later check."""
        try:
            for session in waiting:
                await self._submit(ExpireSession(*session), EXPIRE_TIMEOUT_S)
        except ProposalError as error:
            log.debug("worker_session_not_expired_yet", extra={"reason": str(error)})
        finally:
            self._expiring -= 1
