"""Queues: items are put, received for a limited time and acked. Items that fail too often become dead letters."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final, Literal

from msgspec import UNSET, Meta, UnsetType

from peercron.api.field_types import (
    NAME,
    Base64,
    Count,
    Duration,
    DurationOrSeconds,
    ExpiresIn,
    Instant,
    JsonObject,
    Key,
    LeaseDuration,
    Number,
)
from peercron.core.limits import ATTEMPTS_PER_ITEM, ATTEMPTS_PER_ITEM_MAX, PRIORITY_MAX, RECEIVED_MAX, REPLAYED_MAX
from peercron.http.openapi.operation import Content, Operation, optional
from peercron.http.openapi.parameters import integer, text
from peercron.http.routes.queues import ITEMS_LISTED, ITEMS_LISTED_MAX, QUEUES_LISTED

Attempts = Annotated[int, Meta(ge=0, le=ATTEMPTS_PER_ITEM_MAX, description="0: no limit")]
Priority = Annotated[int, Meta(ge=-PRIORITY_MAX, le=PRIORITY_MAX)]


class QueueView(JsonObject):
    """A queue: its item counts and settings.

    items: number of all items
    ready: items that can be received now
    delayed: items whose delay is not over
    in_flight: items that were received, but not acked or nacked yet
    behind: items that wait for an earlier one of their group
    oldest_at: when the oldest item became available, by its put or by the end of its delay; items that are still
        delayed do not count; null if the queue is empty or if its first 100 items are all delayed
    dead: items in the dead-letter queue
    visibility: how long a received item is hidden from other receivers (visibility timeout)
    max_attempts: how often an item is received before it becomes a dead letter; 0: no limit
    dead_letters: name of the dead-letter queue
    """

    namespace: str
    name: str
    items: Count
    ready: Count
    delayed: Count
    in_flight: Count
    behind: Count
    oldest_at: Instant | None
    dead: Count
    visibility: Duration
    max_attempts: Attempts
    dead_letters: str
    revision: Count


class QueueList(JsonObject):
    """Queues in order of name.

    total: number of queues on all pages
    next: to get the next page, send this text as `after`; left out on the last page
    """

    queues: list[QueueView]
    total: Count
    next: str | UnsetType = UNSET


class QueueBody(JsonObject):
    """Settings of a queue. A setting that is left out gets its default.

    dead_letters: name of the dead-letter queue; default: the queue's name with .dead at its end
    """

    visibility: LeaseDuration | None = "30s"
    max_attempts: Attempts = ATTEMPTS_PER_ITEM
    dead_letters: Annotated[str, Meta(pattern=f"^({NAME})?$")] | None = ""


class QueueDeleted(JsonObject):
    """The queue that was deleted."""

    deleted: Key


class ItemView(JsonObject):
    """An item.

    payload: any JSON; an item that was put as bytes has payload_base64 instead
    key: deduplication key; a put with the same key adds no second item
    group: items of one group are received one at a time, in order
    attempts: how often the item was received
    not_before: the item cannot be received before this instant
    origin: the queue that a dead letter comes from
    reason: why the item was last returned to the queue
    """

    id: Number
    key: str
    group: str
    priority: Priority
    attempts: Count
    put_at: Instant
    not_before: Instant
    origin: str
    reason: str
    payload: Any | UnsetType = UNSET
    payload_base64: Base64 | UnsetType = UNSET


class PeekedItem(ItemView, kw_only=True):
    """An item and its state.

    state: "behind" means that the item waits for an earlier item of its group
    """

    state: Literal["ready", "in_flight", "delayed", "behind"]


class Peeked(JsonObject):
    """Items of a queue. Those that are ready come first, in the order in which they will be received."""

    queue: Key
    items: list[PeekedItem]


class ItemBody(JsonObject):
    """A new item. It needs payload or payload_base64.

    payload: any JSON
    payload_base64: bytes
    key: deduplication key; the put adds nothing if the queue has an item with this key, or if such an item was recently
        acked or became a dead letter
    priority: items with a larger number are received first
    delay: time until the item can be received
    group: items of one group are received one at a time, in order
    """

    payload: Any = UNSET
    payload_base64: Base64 | UnsetType = UNSET
    key: str | None = None
    priority: Priority = 0
    delay: DurationOrSeconds | None = "0s"
    group: str | None = None


class ItemPut(JsonObject):
    """The new item, or the earlier item with the same key."""

    queue: Key
    id: Number


class ReceiveBody(JsonObject):
    """How to receive items.

    max: maximum number of items
    visibility: visibility timeout of this delivery; 0s: use the queue's timeout
    wait: how long to wait for the first item
    owner: name of the receiver, for people
    client: a client session; when it ends, the delivery ends too
    """

    max: Annotated[int, Meta(ge=1, le=RECEIVED_MAX)] = 1
    visibility: DurationOrSeconds | None = "0s"
    wait: DurationOrSeconds | None = "0s"
    owner: str | None = None
    client: Count = 0


class Received(JsonObject):
    """A delivery.

    token: token to ack, nack or extend the items with; null: there was no item
    expires_in: seconds after which others may receive the items, counted from when the request was sent
    """

    token: Number | None
    items: list[ItemView]
    expires_in: ExpiresIn | UnsetType = UNSET


class AckBody(JsonObject):
    """The token of a delivery."""

    token: Number


class NackBody(AckBody, kw_only=True):
    """The token of a delivery, and how its items return to the queue.

    delay: time until the items can be received again
    reason: why the items are returned; a dead letter keeps the reason
    """

    delay: DurationOrSeconds | None = "0s"
    reason: str | None = None


class ExtendBody(AckBody, kw_only=True):
    """The token of a delivery, and its new visibility timeout, which starts now.

    visibility: duration of the timeout; 0s restarts the timeout with its previous duration
    """

    visibility: DurationOrSeconds | None = "0s"


class AckItemsBody(AckBody, kw_only=True):
    """The token of a delivery, and the ids of the items to ack (default: all)."""

    items: list[Number] | None = None


class NackItemsBody(NackBody, kw_only=True):
    """The token of a delivery, the ids of its items (default: all), and how they return to the queue."""

    items: list[Number] | None = None


class ExtendItemsBody(ExtendBody, kw_only=True):
    """The token of a delivery, and its new visibility timeout, which starts now.

    visibility: duration of the timeout; 0s restarts the timeout with its previous duration
    items: ignored; the timeout applies to the whole delivery
    """

    items: list[Number] | None = None


class Settled(JsonObject):
    """The rest of a delivery after an ack or nack.

    left: number of the delivery's items that are not acked or nacked yet
    """

    token: Number
    left: Count


class Extended(JsonObject):
    """A delivery that was extended.

    expires_in: seconds until the new visibility timeout expires, counted from when the request was sent
    """

    token: Number
    expires_in: ExpiresIn


class Purged(JsonObject):
    """How many items were deleted."""

    queue: Key
    purged: Count


class ReplayBody(JsonObject):
    """How many dead letters to replay.

    max: maximum number; the oldest come first
    """

    max: Annotated[int, Meta(ge=1, le=REPLAYED_MAX)] = REPLAYED_MAX


class Replayed(JsonObject):
    """How many dead letters were moved back."""

    queue: Key
    replayed: Count


def _one_payload(schema: dict[str, Any]) -> None:
    schema["oneOf"] = [{"required": ["payload"]}, {"required": ["payload_base64"]}]


#: Name of a type -> function that extends the type's schema with rules that Python annotations cannot express.
REFINED: Final[Mapping[str, Callable[[dict[str, Any]], None]]] = {"ItemBody": _one_payload}
_PUT: Final = Content(ItemBody, example={"payload": {"to": "x"}, "key": "order-17"})
_QUEUE = "/v1/queues/{namespace}/{name}"
_ITEM = f"{_QUEUE}/items/{{id}}"
_ID: Final = {"id": text("id of an item")}
OPERATIONS: Final = {
    "GET /v1/queues": Operation(
        "listQueues",
        {200: QueueList},
        parameters={
            "limit": integer("maximum number of queues", low=1, high=10 * QUEUES_LISTED, default=QUEUES_LISTED)
        },
    ),
    f"GET {_QUEUE}": Operation("getQueue", {200: QueueView}),
    f"PUT {_QUEUE}": Operation(
        "putQueue",
        {200: Content(QueueView, headers=("ETag",))},
        body=optional(QueueBody),
        headers=("If-Match", "If-None-Match"),
    ),
    f"DELETE {_QUEUE}": Operation("deleteQueue", {200: QueueDeleted}),
    f"POST {_QUEUE}/items": Operation(
        "putItem",
        {200: ItemPut, 201: ItemPut},
        body=_PUT,
    ),
    f"GET {_QUEUE}/items": Operation(
        "peekItems",
        {200: Peeked},
        parameters={"limit": integer("maximum number of items", low=1, high=ITEMS_LISTED_MAX, default=ITEMS_LISTED)},
    ),
    f"DELETE {_QUEUE}/items": Operation("purgeItems", {200: Purged}),
    f"GET {_ITEM}": Operation("getItem", {200: ItemView}, parameters=_ID),
    f"POST {_ITEM}:ack": Operation("ackItem", {200: Settled}, body=AckBody, parameters=_ID),
    f"POST {_ITEM}:nack": Operation("nackItem", {200: Settled}, body=NackBody, parameters=_ID),
    f"POST {_ITEM}:extend": Operation("extendItem", {200: Extended}, body=ExtendBody, parameters=_ID),
    f"POST {_QUEUE}:receive": Operation("receiveItems", {200: Received}, body=optional(ReceiveBody)),
    f"POST {_QUEUE}:replay": Operation("replayItems", {200: Replayed}, body=optional(ReplayBody)),
    f"POST {_QUEUE}:ack": Operation("ackItems", {200: Settled}, body=AckItemsBody),
    f"POST {_QUEUE}:nack": Operation("nackItems", {200: Settled}, body=NackItemsBody),
    f"POST {_QUEUE}:extend": Operation("extendItems", {200: Extended}, body=ExtendItemsBody),
}
