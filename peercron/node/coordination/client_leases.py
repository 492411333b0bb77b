"""Renews leases through the leader and, while this node leads, expires the leases that nobody renews."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, Final

from peercron.clock import Clock
from peercron.consensus.member_leases import CLOCK_RATE_SHARE
from peercron.core.command_result import Verdict
from peercron.core.commands.leases import ExpireLease
from peercron.core.timer_queue import TimerQueue
from peercron.errors import Busy, NoLeader, Refused
from peercron.node.leader.leader_requests import LeaderRequests
from peercron.node.replication.proposals import Submit
from peercron.node.replication.state_machine import StateMachine
from peercron.system import periodic

log = logging.getLogger(__name__)

EXPIRE_TIMEOUT_S: Final = 2.0
#: How often a leader checks for expired leases, and how many leases it ends per check.
CHECK_S: Final = 0.05
ENDED_PER_CHECK_MAX: Final = 512
#: While no lease ends within this time, the leader checks only with the shared tick.
FAR_S: Final = 3 * periodic.TICK_S
#: A new leader takes over the leases that exist at its election. In each check, it starts the timers of this many
#: leases.
ADOPTED_PER_CHECK_MAX: Final = 5_000
#: Maximum number of leases in one request to the leader.
RENEWED_AT_ONCE_MAX: Final = 1_000


class Leases:
    """Renews leases on every node, and expires them on the leader.

    The leader measures each lease with its own monotonic clock: from the grant, the last renewal or the leader's
    election, whichever is latest. The leader waits a little longer than the holder of the lease, because their clocks
    may run at different speeds. When a renewal arrives, the leader first asks a majority whether it still leads, and
    only then confirms the renewal.

    A lease that has expired is called doomed: this leader proposes to end the lease, and never renews it again, because
    even a proposal that seems lost may still be committed. The proposal is never sent to a later leader, because the
    later leader may have confirmed a renewal.

    Args:
        machine: holds the state, which lists the leases.
        clock: monotonic time.
        submit_as_leader: submits a command only while this node leads, see `Proposals.submit_as_leader`.
        prove_leadership: takes a deadline in monotonic seconds. Asks a majority whether this node still leads, and
            waits until this node has applied all committed entries. Raises NoLeader.
        requests: sends renewals to the leader. While this node leads, `Leases` answers them.
    """

    def __init__(
        self,
        machine: StateMachine,
        clock: Clock,
        submit_as_leader: Submit,
        prove_leadership: Callable[[float], Awaitable[None]],
        requests: LeaderRequests,
    ) -> None:
        self._machine, self._clock = machine, clock
        self._submit_as_leader, self._prove_leadership, self._requests = submit_as_leader, prove_leadership, requests
        #: The expiry timers of all leases. None unless this node leads.
        self._countdown: _Countdown | None = None
        self._generation = -1
        self._timer: asyncio.TimerHandle | None = None
        #: Leases whose end is proposed and not yet decided.
        self._ending: set[int] = set()
        #: Renewals of the current loop iteration, which go to the leader in one request.
        self._batch: _Batch | None = None
        requests.handle("renew", self._confirm)

    # Methods for the leader.

    def lead(self) -> None:
        """Keep the expiry timers of the leases running.

        Called after each turn of the consensus loop while this node leads.
        """
        if self._countdown is None or self._generation != self._machine.generation:
            self._generation = self._machine.generation
            self._countdown = _Countdown(self._machine, self._clock.monotonic())
        self._start_timer()

    def stop(self) -> None:
        """Stop the expiry timers, because this node no longer leads."""
        self._countdown = None
        self._machine.state.changed_leases = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    async def _confirm(self, _: str, body: Any) -> tuple[int, ...]:
        """Answer the request "renew": return the new lifetime of each lease, in ms.

        A lifetime begins when the request arrives. It is 0 for a lease that can no longer be renewed. Raises NoLeader
        if this node cannot prove that it leads.
        """
        countdown, now_s = self._countdown, self._clock.monotonic()
        if countdown is None:
            raise NoLeader
        leases = [int(lease) for lease in body[:RENEWED_AT_ONCE_MAX]]
        for lease in leases:
            countdown.restart(lease, now_s)
        await self._prove_leadership(now_s + EXPIRE_TIMEOUT_S)
        if self._countdown is not countdown:
            raise NoLeader
        return tuple([countdown.confirmed_ms(lease) for lease in leases])

    def _start_timer(self) -> None:
        countdown = self._countdown
        if countdown is None or not countdown.has_any or (self._timer is not None and not countdown.rests):
            return
        may_rest = countdown.may_rest(now_s := self._clock.monotonic())
        if self._timer is None or not may_rest:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = periodic.call_within(periodic.TICK_S if may_rest else CHECK_S, self._check)
            countdown.rest(now_s, may_rest=may_rest)

    def _check(self) -> None:
        self._timer = None
        countdown = self._countdown
        if countdown is None:
            return
        for lease in countdown.ended(self._clock.monotonic()):
            if lease not in self._ending and not self._end(lease):
                break
        self._start_timer()

    def _end(self, lease: int) -> bool:
        """Propose the end of a lease. Return False if this node cannot propose it now."""
        try:
            future = self._submit_as_leader(ExpireLease(lease), EXPIRE_TIMEOUT_S)
        except (Busy, NoLeader):
            return False
        self._ending.add(lease)
        future.add_done_callback(lambda done: self._ended(lease, done))
        return True

    def _ended(self, lease: int, future: asyncio.Future[Verdict]) -> None:
        self._ending.discard(lease)
        if future.cancelled() or future.exception() is not None:
            log.info("lease_not_ended_yet", extra={"lease": lease})

    # Methods for every node.

    async def renew(self, lease: int, timeout_s: float) -> int:
        """Renew a lease. Return for how many ms it is valid, counted from the start of this call.

        Raises:
            Refused: the lease has ended (stale_token).
            NoLeader, OutcomeUnknown: no leader answered; the lease may have been renewed.
        """
        if self._batch is None:
            self._batch = batch = _Batch()
            batch.task = asyncio.get_running_loop().create_task(self._send(batch))
        batch = self._batch
        place = len(batch.leases)
        batch.leases.append(lease)
        batch.timeout_s = max(batch.timeout_s, timeout_s)
        if len(batch.leases) >= RENEWED_AT_ONCE_MAX:
            self._batch = None
        assert batch.task is not None
        ttl_ms = (await asyncio.shield(batch.task))[place]
        if ttl_ms == 0:
            raise Refused("stale_token", f"lease {lease} has ended")
        return ttl_ms

    async def _send(self, batch: _Batch) -> tuple[int, ...]:
        await asyncio.sleep(0)  # let the other renewals of this loop iteration join the batch
        if self._batch is batch:
            self._batch = None
        answer: tuple[int, ...] = await self._requests.ask("renew", tuple(batch.leases), batch.timeout_s)
        return answer

    def close(self) -> None:
        self.stop()


class _Batch:
    """Leases that are renewed with one request."""

    def __init__(self) -> None:
        self.leases: list[int] = []
        self.timeout_s = 0.0
        self.task: asyncio.Task[tuple[int, ...]] | None = None


class _Countdown:
    """Tracks when each lease expires. Each new leader starts a new countdown.

    A lease that has expired is called doomed: this leader never renews it again (see `Leases`).
    """

    def __init__(self, machine: StateMachine, now_s: float) -> None:
        self._state = machine.state
        self._state.changed_leases = {}
        self._checked_s, self.rests = now_s, False
        #: Leases that existed before this countdown began. Each call of `ended` takes a batch from this queue and
        #: starts their timers, unless a renewal has already done so.
        self._to_adopt = deque(self._state.leases)
        self._ends_ms = TimerQueue()
        self._doomed: set[int] = set()

    @property
    def has_any(self) -> bool:
        return bool(self._state.changed_leases or self._to_adopt or self._ends_ms)

    def may_rest(self, now_s: float) -> bool:
        next_ms = None if self._state.changed_leases or self._to_adopt else self._ends_ms.next_ms()
        return next_ms is not None and next_ms > (now_s + FAR_S) * 1_000

    def rest(self, now_s: float, *, may_rest: bool) -> None:
        """Begin or end a rest. Its tick does not count as a stall."""
        self.rests = may_rest
        self._checked_s = now_s + periodic.TICK_S if may_rest else min(self._checked_s, now_s)

    def restart(self, lease: int, now_s: float) -> None:
        """Restart the timer of a lease, unless the lease has expired. Forget a lease that the state no longer has."""
        row = self._state.leases.get(lease)
        if row is None:
            self._ends_ms.drop(str(lease))
            self._doomed.discard(lease)
        elif lease not in self._doomed:
            self._ends_ms.put(str(lease), _end_ms(now_s, row.ttl_ms))

    def confirmed_ms(self, lease: int) -> int:
        """Return the lifetime in ms that the leader may confirm to the holder, or 0 if the lease is gone or expired."""
        row = self._state.leases.get(lease)
        return 0 if row is None or lease in self._doomed else row.ttl_ms

    def ended(self, now_s: float) -> list[int]:
        """Return the leases that have expired and can no longer be renewed.

        Later calls return them again, until they are removed from the state.

        Call this every CHECK_S, except in a rest. A much longer pause between two calls means that the node was
        stalled and may have missed renewals. All leases are then extended by the length of the pause.
        """
        if self._ends_ms and now_s - self._checked_s > 4 * CHECK_S:
            self._ends_ms.delay(int((now_s - self._checked_s) * 1_000))
        self._checked_s = now_s
        changed, self._state.changed_leases = self._state.changed_leases, {}
        for lease in changed or ():
            self.restart(lease, now_s)
        for _ in range(min(ADOPTED_PER_CHECK_MAX, len(self._to_adopt))):
            lease = self._to_adopt.popleft()
            if str(lease) not in self._ends_ms:
                self.restart(lease, now_s)
        return self._due(now_s)

    def _due(self, now_s: float) -> list[int]:
        due: list[int] = []
        while len(due) < ENDED_PER_CHECK_MAX and (key := self._ends_ms.pop(int(now_s * 1_000))) is not None:
            if int(key) in self._state.leases:
                due.append(int(key))
        self._doomed.update(due)
        # The proposal to end a lease may be lost. So this method returns the lease again after EXPIRE_TIMEOUT_S.
        for lease in due:
            self._ends_ms.put(str(lease), int((now_s + EXPIRE_TIMEOUT_S) * 1_000))
        return due


def _end_ms(now_s: float, ttl_ms: int) -> int:
    return int(now_s * 1_000 + ttl_ms * (1 + CLOCK_RATE_SHARE)) + 1
