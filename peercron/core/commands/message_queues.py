"""Commands for queues: settings, items and deliveries."""

from __future__ import annotations

from peercron.core.commands.declaration import KEY, NAME, PLACE, Bound, Command, command
from peercron.core.limits import CALL_HEADERS_BYTES_MAX, ITEM_BYTES_MAX, OWNER_LENGTH_MAX
from peercron.core.stored_format import since


@command("put_queue", since=2, bounds={**PLACE, "dead_letters": NAME})
class PutQueue(Command):
    """Create a queue or replace its settings; see `model.message_queues.Queue`. The result is the queue's revision."""

    namespace: str
    name: str
    visibility_ms: int
    max_attempts: int
    dead_letters: str = ""
    #: Refuse the command (conflict) unless the queue has this revision. 0: the queue must not exist.
    #: None: do not check.
    if_revision: int | None = None


@command("delete_queue", since=2)
class DeleteQueue(Command):
    """Delete a queue. Refused (conflict) while the queue has items."""

    namespace: str
    name: str
    #: Refuse the command (conflict) unless the queue has this revision. None: do not check.
    if_revision: int | None = since(5, default=None)


@command(
    "put_item",
    since=2,
    is_data=True,
    bounds={
        **PLACE,
        "payload": Bound(ITEM_BYTES_MAX, "bytes"),
        "key": KEY,
        "group": KEY,
        "callee": KEY,
        "headers": Bound(CALL_HEADERS_BYTES_MAX, "bytes"),
    },
)
class PutItem(Command):
    """Put an item into a queue, and create the queue if necessary. The result is the item's id.

    `key` prevents duplicates. If the queue has, or recently had, an item with the same `key`, nothing is added, and the
    result is the id of that item.
    """

    namespace: str
    name: str
    payload: bytes
    #: True: the payload is arbitrary bytes. False: the payload is JSON text.
    binary: bool = False
    key: str = ""
    priority: int = 0
    group: str = ""
    delay_ms: int = 0
    #: True: the result for a duplicate is the negative id of the earlier item.
    marks_duplicate: bool = since(5, default=False)
    #: True: the id is at least the time in microseconds, so that a cluster that is founded anew does not repeat it.
    has_lasting_id: bool = since(5, default=False)
    #: The item is ready at this instant, and `delay_ms` is ignored. None: `delay_ms` counts.
    at_ms: int | None = since(5, default=None)
    #: See `model.message_queues.Item`.
    callee: str = since(5, default="")
    has_one_run: bool = since(5, default=False)
    headers: str = since(6, default="")


@command("cancel_item", since=5, is_data=True, bounds={**PLACE, "key": KEY})
class CancelItem(Command):
    """Delete an item that waits, and free its key. The result is its id, or None if no such item waits."""

    namespace: str
    name: str
    #: The item has this id, or this key if one is given.
    id: int = 0
    key: str = ""


@command("reschedule_item", since=5, is_data=True, bounds={**PLACE, "key": KEY})
class RescheduleItem(Command):
    """Let an item that waits become ready after `delay_ms`. The other fields and the result are as in `CancelItem`."""

    namespace: str
    name: str
    id: int = 0
    key: str = ""
    delay_ms: int = 0
    #: As in `PutItem`.
    at_ms: int | None = None


@command("receive", since=2, is_data=True, bounds={**PLACE, "owner": Bound(OWNER_LENGTH_MAX)})
class ReceiveItems(Command):
    """Receive up to `most` items. The result is the token of the delivery, or None if no item is ready."""

    namespace: str
    name: str
    most: int = 1
    #: Visibility timeout: how long the items are hidden from other receivers. 0: use the queue's default.
    visibility_ms: int = 0
    #: Human-readable name of the receiver.
    owner: str = ""
    #: Id of a client session. When that session ends, the delivery ends too. 0: no session.
    client: int = 0


@command("ack", since=2, is_data=True)
class AckItems(Command):
    """Remove processed items of a delivery from the queue.

    The result is the number of items that the delivery still has.
    """

    token: int
    #: Ids of the items. Empty: all items of the delivery.
    items: tuple[int, ...] = ()


@command("nack", since=2, is_data=True)
class NackItems(Command):
    """Return items of a delivery to the queue. Items that have reached `max_attempts` become dead letters instead.

    The result is the number of items that the delivery still has.
    """

    token: int
    #: Ids of the items. Empty: all items of the delivery.
    items: tuple[int, ...] = ()
    delay_ms: int = 0
    reason: str = ""
    #: True: the items never reached the receiver, so this delivery does not count towards `max_attempts`.
    unseen: bool = False


@command("extend", since=2, is_data=True)
class ExtendDelivery(Command):
    """Change the visibility timeout of a delivery, and restart the timeout."""

    token: int
    visibility_ms: int


@command("take_item", since=2)
class TakeItem(Command):
    """Start a run for the next item of a job's queue.

    In mode queue, each run has its own item in the queue. If a run of this job waits for the next item, that run
    continues, and no new run starts.

    The planner proposes this when one of the job's nodes has capacity for another item.
    """

    job_uid: str


@command("purge", since=2)
class PurgeQueue(Command):
    """Delete all items of a queue, including those in flight. The result is the number of deleted items."""

    namespace: str
    name: str


@command("replay", since=2)
class ReplayItems(Command):
    """Move dead letters back to their original queue, oldest first. The result is the number of moved items."""

    #: Namespace and name of the queue to which the items return.
    namespace: str
    name: str
    #: Maximum number of items to move.
    most: int


@command("move_calls", since=6)
class MoveCalls(Command):
    """Hand the items of a queue without a job to this job. The result is the number of moved items."""

    namespace: str
    name: str
    job_key: str
