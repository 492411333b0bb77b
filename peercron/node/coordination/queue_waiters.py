"""Long polling of queues: a receiver waits until the node's state has an item, and then proposes `ReceiveItems`.

A waiting receiver costs no log entries. It proposes a command when this node's state shows an item that no earlier
receiver is about to take. When its wait times out, it makes a last try, even if all items are reserved for other
receivers, because their commands can still fail.

Each new item wakes at most one receiver per node, however many are waiting.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from peercron.clock import Clock
from peercron.core.command_result import Done
from peercron.core.commands.message_queues import NackItems, ReceiveItems
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.struct_rows import as_struct
from peercron.errors import Busy, NoLeader, OutcomeUnknown, ProposalError
from peercron.node.coordination.disconnects import IsAbandoned
from peercron.node.port import NodePort
from peercron.node.replication.commit import TIMEOUT_S
from peercron.system.background_tasks import start_task

#: How long a receiver pauses after a failed try to take an item, for example when another node was faster.
RETRY_PAUSE_S: Final = 0.05
#: A queue with waiting receivers is checked at least this often, even if no change of the queue is reported.
CHECK_INTERVAL_S: Final = 30.0
DELIVERY_LOST: Final = "items were handed out, but their visibility timeout ended before the response"


class _Receiver:
    """A request that waits for items of the queue."""

    def __init__(self, items_max: int) -> None:
        self.items_max = items_max
        self.woken: asyncio.Future[None] = asyncio.get_running_loop().create_future()


class QueueWaiters:
    """The receivers that wait at this node for one queue, first come, first served.

    Args:
        node: the node whose state is checked for items.
        clock: wall clock, for delayed items.
        key: "namespace/name" of the queue.
    """

    def __init__(self, node: NodePort, clock: Clock, key: str) -> None:
        self._node, self._clock, self._key = node, clock, key
        self._receivers: deque[_Receiver] = deque()
        #: How many items are reserved for receivers that are about to take them.
        self._reserved = 0
        self._watcher: asyncio.Task[None] | None = None

    def has_free_item(self) -> bool:
        """Tell whether there is an item that no earlier receiver is about to take."""
        return not self._receivers and self._reserved < self._ready()

    def has_item(self) -> bool:
        """Tell whether there is any item, reserved or not."""
        return self._ready() > 0

    def reserve(self, count: int) -> None:
        """Reserve items for a receiver that is about to take them."""
        self._reserved += count

    def end_reservation(self, count: int) -> None:
        """End the reservation of a receiver, whether or not it got items. Wake others for the items that are left."""
        self._reserved -= count
        self._wake()

    async def wait(self, items_max: int, timeout_s: float, *, in_front: bool) -> bool:
        """Wait until an item is free for this receiver. Returns False if there is none within `timeout_s`.

        If the result is True, `items_max` items are reserved for the receiver, even if the queue has fewer. The caller
        must end the reservation.

        With `in_front`, this receiver is served before all other waiting receivers.
        """
        receiver = _Receiver(items_max)
        if in_front:
            self._receivers.appendleft(receiver)
        else:
            self._receivers.append(receiver)
        self._wake()
        if self._receivers and self._watcher is None:
            self._watcher = start_task(self._watch())
        try:
            await asyncio.wait([receiver.woken], timeout=timeout_s)
        except asyncio.CancelledError:
            self._remove(receiver)
            raise
        if receiver.woken.done():
            return True
        self._receivers.remove(receiver)
        return False

    def close(self) -> None:
        if self._watcher is not None:
            self._watcher.cancel()

    def _remove(self, receiver: _Receiver) -> None:
        if receiver.woken.done():
            self.end_reservation(receiver.items_max)
        else:
            self._receivers.remove(receiver)

    def _ready(self) -> int:
        """Return the number of ready items, plus one if the delay of the next delayed item is over."""
        index = queue_index(self._node.state, self._key)
        return index.ready + (index.next_ms is not None and index.next_ms <= self._clock.wall_ms())

    def _wake(self) -> None:
        """Wake receivers in the order of their arrival, until all free items are reserved."""
        ready = self._ready() if self._receivers else 0
        while self._receivers and self._reserved < ready:
            receiver = self._receivers.popleft()
            self._reserved += receiver.items_max
            receiver.woken.set_result(None)

    async def _watch(self) -> None:
        """Wake receivers at each change of the queue, and when a delayed item becomes ready."""
        namespace, _, name = self._key.partition("/")
        try:
            while True:
                self._wake()
                if not self._receivers:
                    return
                next_ms = queue_index(self._node.state, self._key).next_ms
                due_s = (
                    CHECK_INTERVAL_S
                    if next_ms is None
                    else max(RETRY_PAUSE_S, (next_ms - self._clock.wall_ms()) / 1_000)
                )
                await self._node.wait_for(("queue", namespace, name), min(CHECK_INTERVAL_S, due_s))
        finally:
            self._watcher = None


class WaitersByQueue:
    """Keeps one `QueueWaiters` object per queue for a node. Each object exists only while a request uses it."""

    def __init__(self, node: NodePort, clock: Clock) -> None:
        self.node, self.clock = node, clock
        #: Key of the queue -> (its waiters, how many requests use them).
        self._waiters: dict[str, tuple[QueueWaiters, int]] = {}

    def acquire(self, key: str) -> QueueWaiters:
        """Return the waiters of a queue. Call `release` when the request is done."""
        waiters, users = self._waiters.get(key, (None, 0))
        waiters = waiters or QueueWaiters(self.node, self.clock, key)
        self._waiters[key] = waiters, users + 1
        return waiters

    def release(self, key: str) -> None:
        waiters, users = self._waiters[key]
        if users > 1:
            self._waiters[key] = waiters, users - 1
        else:
            del self._waiters[key]
            waiters.close()


@as_struct
class ReceiveRequest:
    """A parsed request to receive items."""

    command: ReceiveItems
    wait_s: float
    #: Proposes a command for this request, and waits until this node has applied it.
    commit: Callable[[ReceiveItems], Awaitable[Done]]
    #: Tells whether an earlier try of this request has already committed its next command.
    was_committed_before: Callable[[], Awaitable[bool]]
    is_abandoned: IsAbandoned


@as_struct
class _Received:
    """The result of one ReceiveItems command."""

    #: Token of the delivery. 0: there was no item, or the delivery was lost.
    token: int = 0
    #: True if the client cannot get the items, because it has disconnected or the visibility timeout is over.
    is_lost: bool = False


async def receive_items(queues: WaitersByQueue, request: ReceiveRequest) -> int | None:
    """Receive items, and wait up to `request.wait_s` for the first one.

    Returns:
        The token of the delivery, or None if the queue had no item for this request or the client has disconnected.

    Raises:
        NoLeader, Busy, Refused: nothing was received.
        OutcomeUnknown: items may have been handed out; they come back after their visibility timeout.
    """
    node, clock, command = queues.node, queues.clock, request.command
    key = f"{command.namespace}/{command.name}"
    deadline_s, was_woken, was_lost = clock.monotonic() + request.wait_s, False, False
    waiters = queues.acquire(key)
    try:
        # If the client is retrying this request, an earlier try may have received items already. Return those.
        while await request.was_committed_before() and not request.is_abandoned():
            waiters.reserve(command.most)
            if token := (await _receive(node, request, waiters)).token:
                return token
        while not request.is_abandoned():
            left_s = deadline_s - clock.monotonic()
            if waiters.has_free_item():
                waiters.reserve(command.most)
            elif left_s <= 0 or not await waiters.wait(command.most, left_s, in_front=was_woken):
                return await _receive_at_timeout(node, request, waiters)
            received = await _receive(node, request, waiters)
            if received.token:
                return received.token
            was_woken, was_lost = True, was_lost or received.is_lost
            await asyncio.sleep(RETRY_PAUSE_S)
    except (NoLeader, Busy) as error:
        if was_lost:
            raise OutcomeUnknown(f"{DELIVERY_LOST}; then: {error}") from error
        raise
    finally:
        queues.release(key)
    return None


async def _receive_at_timeout(node: NodePort, request: ReceiveRequest, waiters: QueueWaiters) -> int | None:
    """Make a last try when the wait is over, so that the response does not wrongly report an empty queue.

    The last items may be reserved for other requests. The commands of those requests can still fail, so this request
    tries to receive the items too.
    """
    await node.read_barrier(TIMEOUT_S)
    if request.is_abandoned() or not waiters.has_item():
        return None
    waiters.reserve(request.command.most)
    received = await _receive(node, request, waiters)
    if received.is_lost:
        raise OutcomeUnknown(DELIVERY_LOST)
    return received.token or None


async def _receive(node: NodePort, request: ReceiveRequest, waiters: QueueWaiters) -> _Received:
    """Propose the command, and end the reservation that the caller made for it.

    If the client has disconnected meanwhile, the items return to the queue at once. Such a delivery does not count
    towards the queue's `max_attempts`.
    """
    command = request.command
    try:
        if request.is_abandoned():
            return _Received(is_lost=True)
        token = int((await request.commit(command)).value or 0)
    finally:
        waiters.end_reservation(command.most)
    if token in node.state.deliveries and request.is_abandoned():
        with suppress(ProposalError):  # if this fails, the visibility timeout returns the items
            await node.propose(NackItems(token, unseen=True), TIMEOUT_S)
        return _Received(is_lost=True)
    return _Received(token) if not token or token in node.state.deliveries else _Received(is_lost=True)
