"""SyncClient: the client for programs without an event loop. Each call blocks the thread that makes it.

Each class here wraps an asyncio class, as SyncLock wraps Lock. The wrapped objects live in an event loop that runs in
another thread.

The methods here are empty. The decorators `blocking`, `wrapping` and `iterating` replace each of them with a method
that calls the wrapped one. Arguments, results and errors stay the same, but asyncio objects in results are wrapped.
"""

from __future__ import annotations

import atexit
import threading
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, TypeVar

from peercron.client.client import Client
from peercron.client.jobs import Jobs
from peercron.client.loop_thread import (
    BlockingContext,
    BlockingWrapper,
    LoopThread,
    blocking,
    iterate,
    iterating,
    with_signature_of,
    wrapping,
)
from peercron.client.queues import Delivery, Item, Queue
from peercron.client.shared_state import State
from peercron.client.sync_locks import SyncLock
from peercron.errors import PeercronError
from peercron.system.serialization.json_conversion import StoredValue
from peercron.units import Duration

T = TypeVar("T")


class SyncState(BlockingWrapper[State]):
    """`State` with methods that block."""

    @blocking(State.get)
    def get(self) -> None: ...

    @blocking(State.get_as)
    def get_as(self) -> None: ...

    @blocking(State.entry)
    def entry(self) -> None: ...

    @blocking(State.put)
    def put(self) -> None: ...

    @blocking(State.cas)
    def cas(self) -> None: ...

    @blocking(State.incr)
    def incr(self) -> None: ...

    @blocking(State.delete)
    def delete(self) -> None: ...

    @blocking(State.list)
    def list(self) -> None: ...

    @iterating(State.watch)
    def watch(self) -> None: ...


class SyncJobs(BlockingWrapper[Jobs]):
    """`Jobs` with methods that block."""

    @blocking(Jobs.list)
    def list(self) -> None: ...

    @blocking(Jobs.get)
    def get(self) -> None: ...

    @blocking(Jobs.put)
    def put(self) -> None: ...

    @blocking(Jobs.delete)
    def delete(self) -> None: ...

    @blocking(Jobs.pause)
    def pause(self) -> None: ...

    @blocking(Jobs.resume)
    def resume(self) -> None: ...

    @blocking(Jobs.run)
    def run(self) -> None: ...

    @blocking(Jobs.runs)
    def runs(self) -> None: ...

    @blocking(Jobs.find_run)
    def find_run(self) -> None: ...

    @blocking(Jobs.cancel)
    def cancel(self) -> None: ...

    @blocking(Jobs.retry)
    def retry(self) -> None: ...

    @blocking(Jobs.flows)
    def flows(self) -> None: ...

    @blocking(Jobs.find_flow)
    def find_flow(self) -> None: ...

    @blocking(Jobs.retry_flow)
    def retry_flow(self) -> None: ...

    @blocking(Jobs.cancel_flow)
    def cancel_flow(self) -> None: ...

    @blocking(Jobs.dismiss_flow)
    def dismiss_flow(self) -> None: ...

    @blocking(Jobs.backfill)
    def backfill(self) -> None: ...

    @blocking(Jobs.backfills)
    def backfills(self) -> None: ...

    @blocking(Jobs.find_backfill)
    def find_backfill(self) -> None: ...

    @blocking(Jobs.cancel_backfill)
    def cancel_backfill(self) -> None: ...

    @iterating(Jobs.output)
    def output(self) -> None: ...

    @blocking(Jobs.wait)
    def wait(self) -> None: ...


class SyncItem(BlockingContext[Item]):
    """`Item` for a plain `with` block.

    If the item is lost, the block goes on, because a thread cannot be cancelled from outside. So call `check` from time
    to time during long work: it raises LeaseLost if the item was lost. Without `check`, LeaseLost is raised only at the
    end of the block.
    """

    @blocking(Item.ack)
    def ack(self) -> None: ...

    @blocking(Item.nack)
    def nack(self) -> None: ...

    @blocking(Item.extend)
    def extend(self) -> None: ...

    def __init__(self, loop_thread: LoopThread, item: Item) -> None:
        super().__init__(loop_thread, item)
        self.id: int = item.id
        self.payload: StoredValue = item.payload
        self.key: str = item.key
        self.group: str = item.group
        self.attempts: int = item.attempts
        #: Fencing token. Pass it with every database write, so that the database can refuse older tokens.
        self.token: int = item.token

    def payload_as(self, kind: type[T]) -> T:
        """Return the payload as a dataclass or another type. See `Item.payload_as`."""
        return self._inner.payload_as(kind)

    def check(self) -> None:
        """Raise LeaseLost if the item was lost after its `with` block began."""
        self._inner.check()


class SyncDelivery(BlockingWrapper[Delivery]):
    """`Delivery` with methods that block."""

    @blocking(Delivery.ack)
    def ack(self) -> None: ...

    @blocking(Delivery.nack)
    def nack(self) -> None: ...

    @blocking(Delivery.extend)
    def extend(self) -> None: ...

    def __init__(self, loop_thread: LoopThread, delivery: Delivery) -> None:
        super().__init__(loop_thread, delivery)
        self.token: int | None = delivery.token
        self.items: tuple[SyncItem, ...] = tuple(SyncItem(loop_thread, item) for item in delivery)

    def __iter__(self) -> Iterator[SyncItem]:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)


class SyncQueue(BlockingWrapper[Queue]):
    """`Queue` with methods that block.

    >>> for item in client.queue("mail").items():       # doctest: +SKIP
    ...     with item:            # acknowledged at the end of the block, returned to the queue if it fails
    ...         send(item.payload, fencing_token=item.token)
    """

    @blocking(Queue.put)
    def put(self) -> None: ...

    @blocking(Queue.cancel)
    def cancel(self) -> None: ...

    @blocking(Queue.reschedule)
    def reschedule(self) -> None: ...

    @blocking(Queue.status)
    def status(self) -> None: ...

    def receive(
        self, most: int = 1, *, visibility: Duration | None = None, wait: Duration | None = None
    ) -> SyncDelivery:
        """Receive up to `most` items. See `Queue.receive`."""
        delivery = self._loop_thread.call(self._inner.receive(most, visibility=visibility, wait=wait))
        return SyncDelivery(self._loop_thread, delivery)

    def items(self, *, visibility: Duration | None = None) -> Iterator[SyncItem]:
        """Yield items one by one, without end. See `Queue.items`."""
        items = iterate(self._loop_thread, self._inner.items(visibility=visibility))
        return (SyncItem(self._loop_thread, item) for item in items)


class SyncClient(BlockingContext[Client]):
    """`Client` for programs without an event loop. Takes the same arguments.

    Any number of threads may use it at once. It cannot be used after a fork.

    >>> with SyncClient("http://a:8400,http://b:8400") as client:             # doctest: +SKIP
    ...     client.state.put("stock", 7)
    ...     with client.lock("reports/db", wait="10s") as lock:
    ...         write_report(fencing_token=lock.token)

    A lock's owner name ends with the thread's name, as in "host/pid/Thread-2". A program that ends without `close`,
    even by an exception, still releases its locks and items. If the program is killed, the cluster releases them after
    `session_ttl`.
    """

    @wrapping(Client.lock, SyncLock)
    def lock(self) -> None: ...

    @wrapping(Client.queue, SyncQueue)
    def queue(self) -> None: ...

    @blocking(Client.status)
    def status(self) -> None: ...

    @iterating(Client.events)
    def events(self) -> None: ...

    @with_signature_of(Client)
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        client = Client(*args, **kwargs)  # may raise for invalid arguments, so create it before the thread starts
        super().__init__(LoopThread(), client)
        self.label: str = self._inner.label
        self.state: SyncState = SyncState(self._loop_thread, self._inner.state)
        self.jobs: SyncJobs = SyncJobs(self._loop_thread, self._inner.jobs)
        #: Reentrant, because a signal handler may close the client too.
        self._closing = threading.RLock()
        atexit.register(self._close_at_exit)

    def close(self) -> None:
        """Release all locks and items, close the connections, and end the thread of the event loop.

        Does nothing if the client is closed already, or in the child process of a fork.
        """
        if self._loop_thread.is_forked:
            return
        self._loop_thread.check_thread()
        with self._closing:
            atexit.unregister(self._close_at_exit)
            if self._loop_thread.closed:
                return
            try:
                self._loop_thread.call(self._inner.close())
            finally:
                self._loop_thread.close()

    def __exit__(self, *_: object) -> None:
        self.close()

    def _close_at_exit(self) -> None:
        # `close` raises RuntimeError if it must resolve a host name: that needs a new thread, and Python starts no
        # threads at exit. The session then expires by itself.
        with suppress(PeercronError, RuntimeError):
            self.close()
