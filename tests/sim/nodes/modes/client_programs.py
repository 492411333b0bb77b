"""Programs that use keys, queues and locks during the simulation, and record the answers."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from peercron.core.commands.locks import AcquireLock, ForsakeLock, ReleaseLock
from peercron.core.commands.message_queues import AckItems, NackItems, PutItem, PutQueue, ReceiveItems
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.locks import Claim, LockKind
from peercron.errors import OutcomeUnknown, Refused
from peercron.node import NodeApi
from peercron.node.replication.commit import TIMEOUT_S
from tests.sim.nodes.clients import NO_EFFECT, Request, commit, write
from tests.sim.nodes.modes.jobs import FED_QUEUE, NAMESPACE, STOCK

if TYPE_CHECKING:
    from tests.sim.nodes.modes.workload import ModesWork

#: Errors that a program may get instead of a result.
UNANSWERED = (*NO_EFFECT, OutcomeUnknown)


class Program:
    def __init__(self, work: ModesWork) -> None:
        self.work, self.rng = work, work.rng

    async def sleep(self, low_s: float, high_s: float) -> None:
        await asyncio.sleep(self.rng.uniform(low_s, high_s))

    async def ask(self, request: Request) -> Any:
        return await self.work.clients.ask(self.work.any_host(), request)

    async def depth(self, queue: str) -> int | None:
        """Ask a random node for the number of items in the queue. None: the node did not answer."""
        try:
            found: int = await self.ask(_depth(queue))
        except UNANSWERED:
            return None
        return found


# Conditions.

WRITERS = 2
#: Values around the threshold of the condition.
VALUES = (3, 9, 10, 11, 30)


class ConditionWriter(Program):
    """Writes to the key that a condition reads, and records the revision of each answered write."""

    def __init__(self, work: ModesWork) -> None:
        super().__init__(work)
        #: (revision, value) of the answered writes. `unknown` counts the others.
        self.written: list[tuple[int, int]] = []
        self.unknown = 0

    def start(self) -> None:
        for _ in range(WRITERS):
            self.work.go(self._write_values())

    async def _write_values(self) -> None:
        while not self.work.over:
            await self.sleep(0.3, 5.0)
            value = self.rng.choice(VALUES)
            request = self.work.once(PutKey(NAMESPACE, STOCK, str(value).encode()))
            revision = await self.work.repeat(request)
            if revision is None:
                self.unknown += 1
            else:
                self.written.append((revision, value))


# Queues.

QUEUE = "mail"
VISIBILITY_MS = 6_000
GROUPS = ("g0", "g1")
CONSUMERS = 3


@dataclass(slots=True)
class Delivery:
    """The delivery of an item to a consumer, and how the consumer settled it."""

    item: str
    token: int
    call_s: float
    ret_s: float
    #: When the acknowledgement was sent. None: there was none, or it certainly had no effect.
    ack_call_s: float | None = None
    #: When the consumer learned whether its request to acknowledge the item, or to give it back, had succeeded. None:
    #: never.
    ack_ret_s: float | None = None
    #: True: the acknowledgement succeeded. False: the acknowledgement was refused, or the consumer gave the item back.
    #: None: anything else.
    acked: bool | None = None
    nacked: bool = False


class QueuePrograms(Program):
    """Producers and consumers of a queue with ordered groups. Each group has one producer."""

    def __init__(self, work: ModesWork) -> None:
        super().__init__(work)
        #: Group -> its items, in the order in which they were put into the queue.
        self.put: dict[str, list[str]] = {group: [] for group in GROUPS}
        self.deliveries: list[Delivery] = []
        self._ids: dict[str, int] = {}
        self._producing = len(GROUPS)

    def start(self) -> None:
        self.work.go(self._begin())

    async def _begin(self) -> None:
        await self.sleep(5, 15)
        if await self.work.repeat(write(PutQueue(NAMESPACE, QUEUE, VISIBILITY_MS, 0))) is None:
            return
        for group in GROUPS:
            self.work.go(self._produce(group))
        for _ in range(CONSUMERS):
            self.work.go(self._consume())

    async def _produce(self, group: str) -> None:
        while not self.work.over:
            await self.sleep(0.5, 4.0)
            item = f"{group}-{len(self.put[group])}"
            self.put[group].append(item)
            await self.work.repeat(write(PutItem(NAMESPACE, QUEUE, item.encode(), binary=True, key=item, group=group)))
        self._producing -= 1

    async def _consume(self) -> None:
        while not (self.work.over and await self._is_drained()):
            await self.sleep(0.1, 1.0)
            for delivery in await self._receive():
                await self.sleep(0.05, 1.5)
                await self._settle(delivery)

    async def _is_drained(self) -> bool:
        too_late = self.work.now_s > self.work.until_s + 120
        return self._producing == 0 and (too_late or await self.depth(QUEUE) == 0)

    async def _receive(self) -> list[Delivery]:
        call_s = self.work.now_s
        try:
            taken = await self.ask(_receive(ReceiveItems(NAMESPACE, QUEUE, self.rng.choice((1, 1, 3)))))
        except UNANSWERED:
            return []
        if taken is None:
            return []
        token, items = taken
        found = [Delivery(item, token, call_s, self.work.now_s) for item in items.values()]
        self.deliveries += found
        self._ids |= {item: id_ for id_, item in items.items()}
        return found

    async def _settle(self, delivery: Delivery) -> None:
        fate = self.rng.random()
        items = (self._ids[delivery.item],)
        if fate < 0.08:
            return  # the consumer never settles this item
        delivery.nacked = fate < 0.15
        command = NackItems(delivery.token, items) if delivery.nacked else AckItems(delivery.token, items)
        call_s = self.work.now_s
        if not delivery.nacked:
            delivery.ack_call_s = call_s
        try:
            await self.ask(write(command))
        except NO_EFFECT:
            delivery.ack_call_s = None
        except OutcomeUnknown:
            return
        except Refused as error:
            self._refused(delivery, error, call_s)
        else:
            delivery.acked, delivery.ack_ret_s = not delivery.nacked, self.work.now_s

    def _refused(self, delivery: Delivery, error: Refused, call_s: float) -> None:
        delivery.acked, delivery.ack_ret_s = False, self.work.now_s
        if error.code != "stale_token" or self.work.now_s < delivery.call_s + VISIBILITY_MS / 1_000:
            self.work.cluster.violation(
                "delivery", f"the request at {call_s:.3f}s to settle {delivery} was refused: {error}"
            )


class QueueFeeder(Program):
    """Puts items into the queue of the job `fed`."""

    def __init__(self, work: ModesWork) -> None:
        super().__init__(work)
        self.count = 0

    def start(self) -> None:
        self.work.go(self._produce())

    async def _produce(self) -> None:
        while not self.work.over:
            await self.sleep(0.5, 6.0)
            put = await self.work.repeat(write(PutItem(NAMESPACE, FED_QUEUE, b"{}", key=f"fodder-{self.count}")))
            self.count += put is not None
        while self.work.now_s < self.work.until_s + 120 and await self.depth(FED_QUEUE) != 0:
            await self.sleep(0.5, 1.5)


# Locks.


@dataclass(frozen=True, slots=True)
class Kind:
    name: str
    kind: LockKind
    permits: int


KINDS = (Kind("one", LockKind.MUTEX, 1), Kind("some", LockKind.SEMAPHORE, 2))
HOLDERS = 4


@dataclass(slots=True)
class Hold:
    """A lock that a program certainly held from `from_s` to `to_s`. The program first asked for the lock at
    `asked_s`.
    """

    lock: str
    token: int
    client: str
    asked_s: float
    from_s: float
    to_s: float


class LockPrograms(Program):
    """Programs that hold a mutex or a semaphore for a while. Each computes by itself how long its lease lasts."""

    def __init__(self, work: ModesWork) -> None:
        super().__init__(work)
        self.holds: list[Hold] = []

    def start(self) -> None:
        for number in range(HOLDERS):
            self.work.go(self._use(f"p{number}"))

    async def _use(self, client: str) -> None:
        await self.sleep(10, 20)
        turn = 0
        while not self.work.over:
            await self.sleep(0.2, 4.0)
            turn += 1
            ttl_ms = self.rng.choice((2_000, 5_000))
            claim = Claim(f"{client}/{turn}/main", ttl_ms, f"{client}-{turn}", delay_ms=self.rng.choice((0, 500)))
            await self._hold(client, self.rng.choice(KINDS), claim, wait=self.rng.random() < 0.6)

    async def _hold(self, client: str, kind: Kind, claim: Claim, *, wait: bool) -> None:
        asked_s = self.work.now_s
        got = await self._acquire(kind, claim, wait=wait)
        if got is None:
            return
        token, sure_until_s = got
        hold = Hold(kind.name, token, client, asked_s, self.work.now_s, sure_until_s)
        if hold.to_s > hold.from_s:
            self.holds.append(hold)
        await self._keep(hold, claim.ttl_ms)

    async def _keep(self, hold: Hold, ttl_ms: int) -> None:
        """Renew the lock for a while, then release it or let it expire."""
        ends_s = self.work.now_s + self.rng.uniform(0.2, 8.0)
        while self.work.now_s < ends_s:
            await self.sleep(0.1, ttl_ms / 3_000)
            call_s = self.work.now_s
            try:
                left_ms = await self.ask(_renew(hold.token))
            except UNANSWERED:
                continue
            except Refused as error:
                self._over(hold, error)
                return
            if call_s >= hold.to_s:
                # From `hold.to_s` until this renewal, the program was not sure that it had the lock. A new hold begins.
                hold = Hold(hold.lock, hold.token, hold.client, hold.asked_s, self.work.now_s, 0.0)
                self.holds.append(hold)
            hold.to_s = call_s + left_ms / 1_000
        if self.rng.random() < 0.85:
            await self._release(hold)

    async def _release(self, hold: Hold) -> None:
        call_s = self.work.now_s
        try:
            await self.ask(write(ReleaseLock(NAMESPACE, hold.lock, hold.token)))
        except UNANSWERED:
            pass
        except Refused as error:
            self._over(hold, error)
        hold.to_s = min(hold.to_s, call_s)

    def _over(self, hold: Hold, error: Refused) -> None:
        if error.code != "stale_token" or self.work.now_s < hold.to_s:
            self.work.cluster.violation("lock lost early", f"{hold} at {self.work.now_s:.3f}s: {error}")

    async def _acquire(self, kind: Kind, claim: Claim, *, wait: bool) -> tuple[int, float] | None:
        """Return the token, and the time until which the lease surely lasts. None: the lock was not granted.

        The time is 0 if an earlier request may have got the lock, because the start of the lease is then unknown.
        """
        command = AcquireLock(NAMESPACE, kind.name, claim, wait=wait, kind=kind.kind, permits=kind.permits)
        gives_up_s = self.work.now_s + self.rng.uniform(1, 30)
        first, standing = True, None
        while self.work.now_s < gives_up_s:
            call_s = self.work.now_s
            try:
                value, index = await self.ask(_acquire(command))
            except OutcomeUnknown:
                first = False
            except NO_EFFECT:
                pass
            except Refused as error:
                if error.code != "not_ready":  # `not_ready`: the node got a new session, so ask again
                    self._not_now(error)
                    return None
            else:
                if isinstance(value, int):
                    return value, call_s + claim.ttl_ms / 1_000 if first else 0.0
                first, standing = False, (int(value), index)
            await self.sleep(0.2, 1.0)
        if standing is not None:
            await self._abandon(kind, *standing)
        return None

    def _not_now(self, error: Refused) -> None:
        if error.code != "locked":
            self.work.cluster.violation("refused", f"acquire: {error.code} {error}")

    async def _abandon(self, kind: Kind, waiter: int, served: int) -> None:
        try:
            await self.ask(write(ForsakeLock(NAMESPACE, kind.name, waiter, served, release=True)))
        except (*UNANSWERED, Refused):
            return


# Requests. They call the same methods of the node as the HTTP server does.


def _acquire(command: AcquireLock) -> Request:
    """Return a request that acquires a lock for a client of the node, as the node's HTTP server does."""

    async def request(node: NodeApi) -> Any:
        member, session = next(
            ((m.info.id, m.session) for m in node.state.members.values() if m.info.name == node.name), ("", 0)
        )
        done = await commit(node, replace(command, member=member, session=session))
        return done.value, done.index

    return request


def _renew(token: int) -> Request:
    async def request(node: NodeApi) -> Any:
        return await node.renew(token, TIMEOUT_S)

    return request


def _receive(command: ReceiveItems) -> Request:
    async def request(node: NodeApi) -> Any:
        token: Any = (await commit(node, command)).value
        delivery = node.state.deliveries.get(token) if token is not None else None
        if delivery is None:
            return None
        items = node.state.items[delivery.queue]
        return token, {id_: items[id_].payload.decode() for id_ in delivery.items}

    return request


def _depth(queue: str) -> Request:
    async def request(node: NodeApi) -> Any:
        await node.read_barrier(TIMEOUT_S)
        return len(node.state.items.get(f"{NAMESPACE}/{queue}", {}))

    return request
