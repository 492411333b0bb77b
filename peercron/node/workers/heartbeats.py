"""Passes the heartbeats of this voter's workers to the leader in batches, and the confirmations back.

These messages between members are no log entries.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

from peercron.consensus.driver import Driver
from peercron.consensus.member_leases import Session
from peercron.formats.wire.worker_messages import Confirmed, Waiting
from peercron.node.workers.connections import ServedWorker
from peercron.node.workers.leases import WorkerLeases
from peercron.system.background_tasks import Tasks
from peercron.system.cooperative_iteration import iterate_cooperatively

#: The kinds of messages between members: (batch id, sessions), and (batch id, positions that are not confirmed).
BATCH, BATCH_CONFIRMED = "heartbeats", "heartbeats_confirmed"
MAIL: Final = frozenset({BATCH, BATCH_CONFIRMED})
#: The first heartbeat of a connection waits only this long for others, because its worker may have no lease.
#: While the leader owes an answer, it waits as long as any other: more batches would only make a slow leader slower.
FIRST_WAITS_S: Final = 0.02
#: Maximum number of unanswered batches that a voter remembers. The oldest is forgotten first.
BATCHES_REMEMBERED: Final = 64

#: (number of the voter's first session in this process, count). An answer to an earlier process matches no batch.
BatchId = tuple[int, int]


class HeartbeatRelay:
    """Repeats each worker's newest heartbeat in every batch until the leader confirms it.

    So neither a lost message nor a new leader makes the workers look for another voter.

    Args:
        driver: carries messages between members.
        every_s: the time between two batches.
        process: a number that no other process of this member has.
        leases: returns the leases while this node leads, and None otherwise.
    """

    def __init__(self, driver: Driver, every_s: float, process: int, leases: Callable[[], WorkerLeases | None]) -> None:
        self._driver, self._every_s, self._process, self._leases = driver, every_s, process, leases
        #: Worker -> number of its newest heartbeat, if that is not confirmed yet.
        self._unconfirmed: dict[ServedWorker, int] = {}
        #: Worker -> number of the heartbeat that was confirmed last.
        self._confirmed: dict[ServedWorker, int] = {}
        #: The batches without an answer, each with the numbers that it stands for.
        self._batches: dict[BatchId, list[tuple[ServedWorker, int]]] = {}
        self._count = 0
        self._timer: asyncio.TimerHandle | None = None
        self._is_hurried = False
        self._tasks = Tasks()

    def add(self, worker: ServedWorker, number: int, *, is_first: bool) -> None:
        """Put a heartbeat into the next batch."""
        if worker in self._unconfirmed and self._driver.replica.kernel.leader is not None:
            worker.send(Waiting())
        self._unconfirmed[worker] = number
        hurries = is_first and (self._process, self._count) not in self._batches
        if self._timer is None or (hurries and not self._is_hurried):
            self._schedule(hurried=hurries)

    def forget(self, worker: ServedWorker) -> None:
        self._unconfirmed.pop(worker, None)
        self._confirmed.pop(worker, None)

    def on_mail(self, peer: str, kind: str, body: Any) -> None:
        """Handle a message of the kinds in MAIL."""
        batch_id, content = body
        if kind == BATCH_CONFIRMED:
            if (batch := self._batches.pop(batch_id, None)) is not None:
                self._tasks.start(self._tell_workers(batch, frozenset(content)))
        elif (leases := self._leases()) is not None:
            leases.heard(content)
            self._tasks.start(self._answer(leases, peer, batch_id, content))

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._tasks.cancel()

    def _schedule(self, *, hurried: bool) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._is_hurried = hurried
        self._timer = asyncio.get_running_loop().call_later(FIRST_WAITS_S if hurried else self._every_s, self._forward)

    def _forward(self) -> None:
        self._timer = None
        if not self._unconfirmed:
            return
        self._schedule(hurried=False)
        if (leader := self._driver.replica.kernel.leader) is None:
            return
        self._count += 1
        batch_id = self._process, self._count
        batch = self._batches[batch_id] = list(self._unconfirmed.items())
        if len(self._batches) > BATCHES_REMEMBERED:
            del self._batches[next(iter(self._batches))]
        self._mail(leader, BATCH, (batch_id, tuple([(worker.id, worker.session) for worker, _ in batch])))

    async def _answer(self, leases: WorkerLeases, peer: str, batch_id: BatchId, sessions: tuple[Session, ...]) -> None:
        if (left_out := await leases.confirm(sessions)) is not None:
            self._mail(peer, BATCH_CONFIRMED, (batch_id, tuple(left_out)))

    async def _tell_workers(self, batch: list[tuple[ServedWorker, int]], left_out: frozenset[int]) -> None:
        # Confirm the number that was in the batch. A later heartbeat was sent after the leader began its count.
        async for at, (worker, number) in iterate_cooperatively(enumerate(batch)):
            if at not in left_out and worker in self._unconfirmed:
                if number != self._confirmed.get(worker):  # several batches to a slow leader have the same heartbeat
                    self._confirmed[worker] = number
                    worker.send(Confirmed(number))
                if self._unconfirmed[worker] == number:
                    del self._unconfirmed[worker]

    def _mail(self, peer: str, kind: str, body: Any) -> None:
        if peer == self._driver.replica.me:
            self.on_mail(peer, kind, body)
        else:
            self._driver.replica.mail(peer, kind, body)
            self._driver.schedule_turn()
