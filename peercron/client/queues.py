"""Queues: programs put items in, receive them, and acknowledge them when the work is done.

An item that is not acknowledged within the visibility timeout is delivered again, or becomes a dead letter.
"""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncGenerator, Iterator
from types import TracebackType
from typing import Final, TypeVar

from peercron.client.connection import AsyncConnection
from peercron.client.endpoints import call
from peercron.client.leases import TRANSIENT, ClientLease, Grant, RenewedLease
from peercron.client.request_encoding import format_duration, name_parameters, seconds
from peercron.client.session import SessionManager
from peercron.clock import LeaseClock
from peercron.core.item_pauses import default_item_pause_ms
from peercron.errors import LeaseLost, PeercronError, Refused
from peercron.formats.api import queues as api
from peercron.formats.api.endpoint import Endpoint, In, NoQuery, Out
from peercron.system.serialization.json_conversion import StoredValue, from_json, to_json
from peercron.units import Duration

T = TypeVar("T")
#: The longest wait of one receive request. A client that waits longer sends another one.
WAIT_S: Final = 20.0
#: Pause before `Queue.items` receives again after a temporary error.
PAUSE_S: Final = 0.2
#: A delivery is stale if more than this share of its visibility timeout has passed. The client restarts the timeout of
#: a stale delivery before `Queue.receive` returns, and before the `async with` block of an item starts.
STALE_SHARE: Final = 0.2
#: If the `async with` block of an item raises an exception, the item is nacked with the exception's repr as the reason.
#: The reason is truncated to this many characters.
REASON_LENGTH_MAX: Final = 200


class Queue:
    """One queue.

    >>> mail = client.queue("mail")                                             # doctest: +SKIP
    >>> await mail.put({"to": "a@b.example"}, key="welcome-17")                 # doctest: +SKIP
    >>> async for item in mail.items():                                         # doctest: +SKIP
    ...     async with item:            # acknowledged at the end of the block, returned to the queue if it fails
    ...         await send(item.payload, fencing_token=item.token)
    """

    def __init__(self, connection: AsyncConnection, sessions: SessionManager, name: str, owner: str) -> None:
        self._connection, self._sessions, self._name, self._owner = connection, sessions, name, owner

    async def put(
        self,
        payload: object,
        *,
        key: str | None = None,
        priority: int = 0,
        delay: Duration | None = None,
        group: str | None = None,
    ) -> int:
        """Put an item into the queue and return its id.

        Args:
            payload: bytes, or any JSON value. The value may also contain datetimes, timedeltas and dataclasses.
            key: deduplication key. If the queue has an item with this key, nothing is added, and the id of that item is
                returned. The queue remembers the key for a while after the item was acknowledged.
            priority: items with a larger priority come first.
            delay: the item cannot be received before this time has passed.
            group: items of a group are delivered one at a time, strictly in order.
        """
        body = api.ItemBody(key=key, priority=priority, delay=_delay(delay), group=group)
        if isinstance(payload, bytes):
            body.payload_base64 = base64.b64encode(payload).decode()
        else:
            body.payload = payload
        return (await call(self._connection, api.PUT_ITEM, body, self._path))["id"]

    async def cancel(self, item: int | str, /) -> bool:
        """Delete a waiting item or call, given by its id or its key. Returns False if no such item waits."""
        body = api.WaitingItemBody(*_id_and_key(item))
        return (await call(self._connection, api.CANCEL_ITEM, body, self._path))["id"] is not None

    async def reschedule(self, item: int | str, /, *, delay: Duration | None = None) -> bool:
        """Let a waiting item become ready after `delay` from now. Otherwise like `cancel`."""
        body = api.RescheduleBody(*_id_and_key(item), delay=_delay(delay))
        return (await call(self._connection, api.RESCHEDULE_ITEM, body, self._path))["id"] is not None

    async def receive(
        self,
        most: int = 1,
        *,
        visibility: Duration | None = None,
        wait: Duration | None = None,
    ) -> Delivery:
        """Receive up to `most` items. The delivery is empty if none became available within `wait`.

        Acknowledge the items within the visibility timeout, or extend the timeout. Otherwise other clients can receive
        them.

        Without `visibility`, the queue's own timeout applies, and the items are tied to this client's session. They
        return to the queue early if the client is closed or the session is lost.
        """
        clock = LeaseClock()
        until_s = clock.monotonic() + (0.0 if wait is None else seconds(wait))
        while True:
            delivery = await self._receive(most, visibility, max(0.0, min(WAIT_S, until_s - clock.monotonic())))
            if delivery is not None and (delivery.token is not None or clock.monotonic() >= until_s):
                return delivery

    async def _receive(self, most: int, visibility: Duration | None, wait_s: float) -> Delivery | None:
        """Send one receive request. Returns None if the delivery or its session expired before it could be used."""
        session = await self._sessions.current() if visibility is None else None
        body = api.ReceiveBody(most, wait=format_duration(wait_s), owner=self._owner)
        if session is not None:
            body.client = session.id
        else:
            body.visibility = format_duration(visibility or 0)
        sent_s = LeaseClock().monotonic()
        try:
            answer = await call(self._connection, api.RECEIVE, body, self._path, answer_s=wait_s)
        except Refused as error:
            if session is None or error.code != "stale_token":
                raise
            self._sessions.mark_ended(session)
            return None
        delivery = Delivery(self._connection, self._name, answer, sent_s, session)
        return delivery if await delivery.extend_if_stale() else None

    async def items(self, *, visibility: Duration | None = None) -> AsyncGenerator[Item, None]:
        """Yield items one by one, forever. Use each item as a context manager, or call its `ack` or `nack`."""
        while True:
            try:
                delivery = await self.receive(visibility=visibility, wait=WAIT_S)
            except TRANSIENT:
                await asyncio.sleep(PAUSE_S)
                continue
            for item in delivery:
                yield item

    async def status(self) -> api.QueueView:
        """Return how many items are ready, delayed, in flight and so on."""
        return await call(self._connection, api.GET, NoQuery(), self._path)

    @property
    def _path(self) -> dict[str, str]:
        return name_parameters("queue", self._name)


class Delivery:
    """Items that were received together. They share one fencing token, which is larger than all earlier tokens."""

    def __init__(
        self, connection: AsyncConnection, queue: str, answer: api.Received, sent_s: float, session: ClientLease | None
    ) -> None:
        self._connection = connection
        self.queue: str = queue
        #: When this session ends, the delivery ends too. None: the delivery belongs to no session.
        self.session: ClientLease | None = session
        self.token: int | None = answer["token"]
        self.grant: Grant = Grant(sent_s, float(answer.get("expires_in") or 0.0))
        self.items: tuple[Item, ...] = tuple(Item(self, row) for row in answer["items"])

    def __iter__(self) -> Iterator[Item]:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)

    @property
    def expires_in_s(self) -> float:
        """Visibility timeout in seconds. It begins when the items are requested, and again with each extension."""
        return self.grant.ttl_s

    async def extend_if_stale(self) -> bool:
        """Extend the delivery if STALE_SHARE of its visibility timeout has passed. Returns False if it has expired."""
        now_s = LeaseClock().monotonic()
        if self.token is not None and now_s - self.grant.sent_s > self.grant.ttl_s * STALE_SHARE:
            try:
                self.grant = Grant(now_s, await self.extend())
            except Refused as error:
                if error.code != "stale_token":
                    raise
                return False
        return True

    async def ack(self) -> None:
        """Acknowledge all items.

        Raises Refused (stale_token) if the delivery has expired. Other clients may then receive the items.
        """
        if self.token is not None:  # without items there is no token
            await _call(self, api.ACK, api.AckItemsBody(self.token))

    async def nack(self, *, delay: Duration | None = None, reason: str = "") -> None:
        """Return all items to the queue. An item that has no attempts left becomes a dead letter."""
        if self.token is not None:
            await _call(self, api.NACK, api.NackItemsBody(self.token, delay=_delay(delay), reason=reason))

    async def extend(self) -> float:
        """Restart the visibility timeout and return it in seconds.

        Raises Refused (stale_token) if the delivery has expired.
        """
        return float((await _call(self, api.EXTEND, api.ExtendItemsBody(self.token or 0)))["expires_in"])


class Item:
    """One received item.

    It can be used in an `async with` block. While the block runs, the item's visibility timeout is extended again and
    again. At the end of the block, the item is acknowledged. If the block fails, the item returns to the queue instead,
    and waits there 5 s, then 30 s, 3 min, and 15 min each further time.
    If the item is lost, the block is cancelled and raises LeaseLost.
    """

    def __init__(self, delivery: Delivery, row: api.ItemView) -> None:
        self._delivery = delivery
        self._lease: RenewedLease | None = None
        self._is_in_block = False
        #: "acknowledged" or "returned to the queue" once this object has done that.
        self._outcome = ""
        self.id: int = row["id"]
        self.payload: StoredValue = (
            base64.b64decode(row["payload_base64"]) if "payload_base64" in row else row["payload"]
        )
        self.key: str = row["key"]
        self.group: str = row["group"]
        #: How often the item was delivered, this time included.
        self.attempts: int = row["attempts"]

    @property
    def token(self) -> int:
        """Fencing token. Pass it with every database write, so that the database can refuse older tokens."""
        return self._delivery.token or 0

    def payload_as(self, kind: type[T]) -> T:
        """Convert the payload to `kind`, such as a dataclass. Raises TypeError if the payload does not fit that type.

        >>> item.payload_as(Order).placed                                       # doctest: +SKIP
        """
        return from_json(self.payload, kind, f"item {self.id}")

    async def ack(self) -> None:
        """Acknowledge the item.

        Raises Refused (stale_token) if the item was already acknowledged or returned to the queue, or if its visibility
        timeout has expired. After the timeout, other clients may receive the item.
        """
        await _call(self._delivery, api.ACK_ITEM, api.AckBody(self.token), id=str(self.id))
        await self._finish("acknowledged")

    async def nack(self, *, delay: Duration | None = None, reason: str = "") -> None:
        """Return the item to the queue. If it has no attempts left, it becomes a dead letter."""
        body = api.NackBody(self.token, delay=_delay(delay), reason=reason)
        await _call(self._delivery, api.NACK_ITEM, body, id=str(self.id))
        await self._finish("returned to the queue")

    async def _finish(self, outcome: str) -> None:
        """Stop extending the visibility timeout, so that a block that has called `ack` or `nack` ends normally."""
        self._outcome = outcome
        if self._lease is not None and not self._lease.ended:
            await self._lease.stop()

    async def extend(self) -> float:
        """Restart the visibility timeout of all items of this delivery and return it in seconds."""
        return await self._delivery.extend()

    def check(self) -> None:
        """Raise LeaseLost if the item was lost after its `async with` block began."""
        if self._lease is not None and not (self._outcome and self._is_in_block):
            self._lease.check()

    async def begin(self) -> RenewedLease:
        """Keep extending the visibility timeout until `end` is called.

        Raises LeaseLost if the item is already lost or finished, and RuntimeError if another block works on it.
        """
        if self._outcome:
            raise LeaseLost(f"item {self.id} cannot be used again: it was {self._outcome}; receive the next one")
        if self._is_in_block:
            raise RuntimeError(f"item {self.id} is in another block already; let each thread or task receive its own")
        self._delivery._connection.check_loop()  # noqa: SLF001 - a method would be public
        self._is_in_block = True
        try:
            return await self._begin()
        except BaseException:
            self._is_in_block = False
            raise

    async def _begin(self) -> RenewedLease:
        delivery, what = self._delivery, f"item {self.id}"
        try:
            is_ours = await delivery.extend_if_stale()
        except TRANSIENT:
            is_ours = True  # the item is ours until its visibility timeout is over, and `lease.held` checks that
        lease = RenewedLease(what, delivery.grant, delivery.extend, parent=delivery.session)
        if not is_ours or not lease.held:
            await lease.stop()
            raise LeaseLost(f"{what} was lost before its block began")
        self._lease = lease
        return lease

    async def end(self, error: BaseException | None) -> None:
        """Stop extending the visibility timeout. Acknowledge the item, or return it to the queue if there was an error.

        If the item cannot be returned, this method raises no error: the item comes back after its visibility timeout.
        """
        lease = self._lease
        if lease is None:
            raise RuntimeError(f"cannot end the block of item {self.id}: it has not begun; call `begin` first")
        try:
            await lease.stop()
            if not lease.lost and not self._outcome:
                await (self.ack() if error is None else self._return_after(error))
        except PeercronError as failure:
            if isinstance(failure, Refused) and failure.code == "stale_token":
                lease.lost = f"item {self.id} was lost before it was done: others may receive it"
            elif error is None:
                raise
        finally:
            self._is_in_block = False

    async def _return_after(self, error: BaseException) -> None:
        """Return the item to the queue. After a cancellation or an exit, its work has not failed and needs no pause."""
        pause = f"{default_item_pause_ms(self.attempts)}ms" if isinstance(error, Exception) else None
        await self.nack(delay=pause, reason=repr(error)[:REASON_LENGTH_MAX])

    def settle(self, error: BaseException | None) -> None:
        """Raise LeaseLost if the item was lost, unless the block failed with an error of its own."""
        if self._lease is not None:
            self._lease.finish_block(error)

    async def __aenter__(self) -> Item:
        (await self.begin()).guard_block()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.end(error)
        self.settle(error)


def _id_and_key(item: int | str) -> tuple[int, str | None]:
    """Return an id or a key. A UUID is a key, although `int` would make an id of it."""
    sent = to_json(item)
    return (0, sent) if isinstance(sent, str) else (int(item), None)


def _delay(delay: Duration | None) -> str:
    return "0s" if delay is None else format_duration(delay)


async def _call(delivery: Delivery, endpoint: Endpoint[In, Out], body: In, **path: str) -> Out:
    """Send a request to a route of the delivery's queue. `path` has further parameters of the path."""
    connection = delivery._connection  # noqa: SLF001 - a method would be public, or private to `Delivery` alone
    return await call(connection, endpoint, body, name_parameters("queue", delivery.queue) | path)
