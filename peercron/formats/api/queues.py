"""Queues: items are put, received for a limited time and acked. Items that fail too often become dead letters."""

import base64
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final, Literal, NotRequired, TypedDict

from msgspec import UNSET, Meta, UnsetType

from peercron.core.limits import (
    ATTEMPTS_PER_ITEM,
    ATTEMPTS_PER_ITEM_MAX,
    KEY_BYTES_MAX,
    NAME_LENGTH_MAX,
    PRIORITY_MAX,
    RECEIVED_MAX,
    REPLAYED_MAX,
    VISIBILITY_MS,
)
from peercron.core.model.call_results import CallStatus
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Content, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import (
    JSON_INTEGER_MAX,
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
    Query,
    ValueOf,
    as_integer,
    parsed_by,
    whole_number,
)
from peercron.formats.api.parameters import After, OnlyNamespace, text
from peercron.units import format_duration

QUEUES_LISTED = 1_000
ITEMS_LISTED = 100
ITEMS_LISTED_MAX = 1_000
#: Patterns of the headers Peercron-Call-Headers, Peercron-Callee and Peercron-At.
CALL_HEADERS = "^[A-Za-z0-9+/=]*$"
CALLEE = f"^[!-~]{{0,{KEY_BYTES_MAX}}}$"
UNIX_MS = "^[0-9]{0,15}$"
Attempts = Annotated[int, Meta(ge=0, le=ATTEMPTS_PER_ITEM_MAX, description="0: no limit")]
ItemState = Literal["ready", "in_flight", "delayed", "behind"]
Priority = Annotated[int, Meta(ge=-PRIORITY_MAX, le=PRIORITY_MAX)]


def _item_ids(given: Any) -> list[int]:
    ids = [*map(as_integer, given)] if isinstance(given, list) else None
    if ids is None or any(type(id_) is not int or not 0 < id_ <= JSON_INTEGER_MAX for id_ in ids):
        raise ValueError("must be a list of item ids, which are whole numbers")
    return ids


def _base64(given: Any) -> Any:
    try:
        base64.b64decode(given, validate=True)
    except (TypeError, ValueError):
        raise ValueError("must be base64") from None
    return given


ItemIds = Annotated[list[Number], parsed_by(_item_ids)]


class QueueView(TypedDict):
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
    reason: how the pool of its job, or a delayed item of a group, holds up items; only if so, and not in lists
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
    reason: NotRequired[str]


class QueueList(TypedDict):
    """Queues in order of name.

    total: number of queues on all pages
    next: to get the next page, send this text as `after`; left out on the last page
    """

    queues: list[QueueView]
    total: Count
    next: NotRequired[str]


class QueueBody(JsonObject):
    """Settings of a queue. A setting that is left out gets its default.

    dead_letters: name of the dead-letter queue; default: the queue's name with .dead at its end
    """

    visibility: LeaseDuration | None = format_duration(VISIBILITY_MS)
    max_attempts: Attempts = ATTEMPTS_PER_ITEM
    dead_letters: Annotated[str, Meta(pattern=f"^({NAME})?$")] | None = ""


class QueueDeleted(TypedDict):
    """The queue that was deleted."""

    deleted: Key


class ItemPayload(TypedDict):
    """The payload of an item, in one of two forms."""

    payload: NotRequired[Any]
    payload_base64: NotRequired[Base64]


class ItemView(ItemPayload):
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


class PeekedItem(ItemView):
    """An item and its state.

    state: "behind" means that the item waits for an earlier item of its group, or for the review of its backfill
    """

    state: ItemState


class Peeked(TypedDict):
    """Items of a queue. Those that are ready come first, in the order in which they will be received."""

    queue: Key
    items: list[PeekedItem]


class CallView(TypedDict):
    """A call: an item that a Python job processes. An expired call has only its queue, its id and its status.

    status: "failed" is final; a call that waits for a retry is "queued"; "expired" means that no result is kept
    value: the value that the job returned
    error: why the last attempt has failed; after a success: why the value was dropped; empty: there was no error
    exception: module and name of the exception with which the call has finally failed; empty: it raised none
    arguments: the payload of the item; null: it is binary, or longer than 100 KiB
    run: id of the current or the final run
    nodes: the node of each attempt that has started
    started_at: start of the first attempt
    last_started_at: start of the last attempt
    expires_at: when the result expires; it is dropped earlier if newer results need its room
    group: the group of a call that waits or runs; missing: it has none
    behind: id of the first call of its group, which must end before this one can start; missing: it waits for no call
    reason: how a pool or a lock holds up the call; missing: neither does
    """

    queue: Key
    id: Number
    status: ValueOf[CallStatus]
    value: Any
    error: str
    exception: str
    traceback: str
    arguments: Any
    run: str | None
    nodes: list[str]
    put_at: Instant | None
    started_at: Instant | None
    last_started_at: Instant | None
    finished_at: Instant | None
    expires_at: Instant | None
    group: NotRequired[str]
    behind: NotRequired[Number]
    reason: NotRequired[str]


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
    payload_base64: Annotated[Base64, parsed_by(_base64)] | UnsetType = UNSET
    key: str | None = None
    priority: Priority = 0
    delay: DurationOrSeconds | None = "0s"
    group: str | None = None


class ItemPut(TypedDict):
    """The new item, or the earlier item with the same key.

    added: false if the key was in use, so that nothing was added
    """

    queue: Key
    id: Number
    added: NotRequired[bool]


class WaitingItemBody(JsonObject):
    """An item that waits in the queue.

    id: its id
    key: its deduplication key; if it is given, id is ignored
    """

    id: Count = 0
    key: str | None = None


class RescheduleBody(WaitingItemBody, kw_only=True):
    """An item that waits in the queue, and its new delay.

    delay: time from now until the item can be received
    """

    delay: DurationOrSeconds | None = "0s"


class ItemChanged(TypedDict):
    """The item that was cancelled or rescheduled.

    id: null if no such item waits: it was received, has left the queue, or never existed
    """

    queue: Key
    id: Number | None


class ReceiveBody(JsonObject):
    """How to receive items.

    max: maximum number of items
    visibility: visibility timeout of this delivery; 0s: use the queue's timeout
    wait: how long to wait for the first item
    owner: name of the receiver, for people
    client: a client session; when it ends, the delivery ends too
    """

    max: Annotated[int, Meta(ge=1, le=RECEIVED_MAX), whole_number(0)] = 1
    visibility: DurationOrSeconds | None = "0s"
    wait: DurationOrSeconds | None = "0s"
    owner: str | None = None
    client: Count = 0


class Received(TypedDict):
    """A delivery.

    token: token to ack, nack or extend the items with; null: there was no item
    expires_in: seconds after which others may receive the items, counted from when the request was sent
    """

    token: Number | None
    items: list[ItemView]
    expires_in: NotRequired[ExpiresIn]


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

    items: ItemIds | None = None


class NackItemsBody(NackBody, kw_only=True):
    """The token of a delivery, the ids of its items (default: all), and how they return to the queue."""

    items: ItemIds | None = None


class ExtendItemsBody(ExtendBody, kw_only=True):
    """The token of a delivery, and its new visibility timeout, which starts now.

    visibility: duration of the timeout; 0s restarts the timeout with its previous duration
    items: ignored; the timeout applies to the whole delivery
    """

    items: ItemIds | None = None


class Settled(TypedDict):
    """The rest of a delivery after an ack or nack.

    left: number of the delivery's items that are not acked or nacked yet
    """

    token: Number
    left: Count


class Extended(TypedDict):
    """A delivery that was extended.

    expires_in: seconds until the new visibility timeout expires, counted from when the request was sent
    """

    token: Number
    expires_in: ExpiresIn


class Purged(TypedDict):
    """How many items were deleted."""

    queue: Key
    purged: Count


class ReplayBody(JsonObject):
    """How many dead letters to replay.

    max: maximum number; the oldest come first
    """

    max: Annotated[int, Meta(ge=1, le=REPLAYED_MAX)] = REPLAYED_MAX


class Replayed(TypedDict):
    """How many dead letters were moved back."""

    queue: Key
    replayed: Count


class MoveBody(JsonObject):
    """The job that gets the calls.

    job: its name, or namespace/name
    """

    job: Annotated[str, Meta(min_length=1, max_length=2 * NAME_LENGTH_MAX + 1)]


class Moved(TypedDict):
    """How many calls were moved.

    left: how many are still in the queue; repeat the request for them
    """

    queue: Key
    job: Key
    moved: Count
    left: Count


class QueuesQuery(Query):
    namespace: OnlyNamespace | None = None
    after: After = ""
    limit: Annotated[int, Meta(ge=1, le=10 * QUEUES_LISTED, description="maximum number of queues")] = QUEUES_LISTED


class PeekQuery(Query):
    limit: Annotated[int, Meta(ge=1, le=ITEMS_LISTED_MAX, description="maximum number of items")] = ITEMS_LISTED


class CallQuery(Query):
    wait: Annotated[str, Meta(description="how long to wait for the outcome, like 30s")] = "0s"


def _one_payload(schema: dict[str, Any]) -> None:
    schema["oneOf"] = [{"required": ["payload"]}, {"required": ["payload_base64"]}]


#: Name of a type -> function that extends the type's schema with rules that Python annotations cannot express.
REFINED: Final[Mapping[str, Callable[[dict[str, Any]], None]]] = {"ItemBody": _one_payload}
_QUEUE = "/v1/queues/{namespace}/{name:[^/:]+}"
_ITEM = f"{_QUEUE}/items/{{id:[0-9]{{1,16}}}}"
_ID: Final = {"id": text("id of an item")}
LIST: Final = Endpoint[QueuesQuery, QueueList](
    "listQueues", "GET", "/v1/queues", Scope.READ, Access.LIST, reads=Reads.BLOCKING
)
GET: Final = Endpoint[NoQuery, QueueView]("getQueue", "GET", _QUEUE, Scope.READ, Access.PATH, reads=Reads.BLOCKING)
PUT: Final = Endpoint[QueueBody, QueueView](
    "putQueue",
    "PUT",
    _QUEUE,
    Scope.DATA,
    Access.PATH,
    responses={200: Content(QueueView, headers=("ETag",))},
    headers=("If-Match", "If-None-Match"),
)
DELETE: Final = Endpoint[NoQuery, QueueDeleted](
    "deleteQueue", "DELETE", _QUEUE, Scope.DATA, Access.PATH, headers=("If-Match", "If-None-Match")
)
PUT_ITEM: Final = Endpoint[ItemBody, ItemPut](
    "putItem",
    "POST",
    f"{_QUEUE}/items",
    Scope.DATA,
    Access.PATH,
    responses={200: Content(ItemPut), 201: Content(ItemPut)},
    body=Content(ItemBody, example={"payload": {"to": "x"}, "key": "order-17"}),
    headers=("Peercron-Call", "Peercron-Call-Headers", "Peercron-Callee", "Peercron-One-Run", "Peercron-At"),
)
CANCEL_ITEM: Final = Endpoint[WaitingItemBody, ItemChanged](
    "cancelItem", "POST", f"{_QUEUE}:cancel", Scope.DATA, Access.PATH
)
RESCHEDULE_ITEM: Final = Endpoint[RescheduleBody, ItemChanged](
    "rescheduleItem", "POST", f"{_QUEUE}:reschedule", Scope.DATA, Access.PATH, headers=("Peercron-At",)
)
PEEK: Final = Endpoint[PeekQuery, Peeked](
    "peekItems", "GET", f"{_QUEUE}/items", Scope.READ, Access.PATH, reads=Reads.ONCE
)
PURGE: Final = Endpoint[NoQuery, Purged]("purgeItems", "DELETE", f"{_QUEUE}/items", Scope.DATA, Access.PATH)
GET_ITEM: Final = Endpoint[NoQuery, ItemView](
    "getItem", "GET", _ITEM, Scope.READ, Access.PATH, reads=Reads.ONCE, path_parameters=_ID
)
GET_CALL: Final = Endpoint[CallQuery, CallView](
    "getCall",
    "GET",
    f"{_ITEM}/result",
    Scope.READ,
    Access.PATH,
    reads=Reads.ONCE,
    path_parameters=_ID,
    extra_errors=(409,),
)
ACK_ITEM: Final = Endpoint[AckBody, Settled](
    "ackItem", "POST", f"{_ITEM}:ack", Scope.DATA, Access.PATH, path_parameters=_ID
)
NACK_ITEM: Final = Endpoint[NackBody, Settled](
    "nackItem", "POST", f"{_ITEM}:nack", Scope.DATA, Access.PATH, path_parameters=_ID
)
EXTEND_ITEM: Final = Endpoint[ExtendBody, Extended](
    "extendItem", "POST", f"{_ITEM}:extend", Scope.DATA, Access.PATH, path_parameters=_ID
)
RECEIVE: Final = Endpoint[ReceiveBody, Received]("receiveItems", "POST", f"{_QUEUE}:receive", Scope.DATA, Access.PATH)
REPLAY: Final = Endpoint[ReplayBody, Replayed]("replayItems", "POST", f"{_QUEUE}:replay", Scope.DATA, Access.PATH)
MOVE: Final = Endpoint[MoveBody, Moved]("moveCalls", "POST", f"{_QUEUE}:move", Scope.DATA, Access.PATH)
ACK: Final = Endpoint[AckItemsBody, Settled]("ackItems", "POST", f"{_QUEUE}:ack", Scope.DATA, Access.PATH)
NACK: Final = Endpoint[NackItemsBody, Settled]("nackItems", "POST", f"{_QUEUE}:nack", Scope.DATA, Access.PATH)
EXTEND: Final = Endpoint[ExtendItemsBody, Extended]("extendItems", "POST", f"{_QUEUE}:extend", Scope.DATA, Access.PATH)
