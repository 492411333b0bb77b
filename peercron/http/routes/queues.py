"""Routes of queues: their settings, items (put, peek, receive), deliveries (ack, nack, extend) and dead letters."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Any

import msgspec
from aiohttp import web

from peercron.api.field_types import JSON_INTEGER_MAX
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import (
    AckItems,
    DeleteQueue,
    ExtendDelivery,
    NackItems,
    PurgeQueue,
    PutItem,
    PutQueue,
    ReceiveItems,
    ReplayItems,
)
from peercron.core.limits import ATTEMPTS_PER_ITEM, PRIORITY_MAX, REASON_LENGTH_MAX, REPLAYED_MAX, VISIBILITY_MS
from peercron.core.model.message_queues import Item, Queue, oldest_ms
from peercron.core.model.tokens import Scope
from peercron.core.queries.queue_item_runs import queue_index
from peercron.core.reasons import words
from peercron.core.views import json_rows
from peercron.core.views.name_pagination import page_of_names
from peercron.errors import ConfigError, Problem, Refused
from peercron.http.body_fields import BodyFields, as_integer, read_fields
from peercron.http.commit import commit, was_committed_before
from peercron.http.disconnects import is_disconnected
from peercron.http.interfaces import QUEUE_WAITERS, node_of
from peercron.http.request_parameters import (
    BLOCKING_PARAMETERS,
    READ_PARAMETERS,
    Route,
    expected_revision,
    fresh_state,
    path_key,
    query_integer,
)
from peercron.http.response import WAIT_MS_MAX, blocking_response, json_response, revision_etag
from peercron.node.commit import TIMEOUT_S
from peercron.node.cooperative_iteration import list_cooperatively
from peercron.node.queue_waiters import ReceiveRequest, receive_items
from peercron.units import format_duration

QUEUES_LISTED = 1_000
ITEMS_LISTED = 100
ITEMS_LISTED_MAX = 1_000


async def list_queues(request: web.Request) -> web.Response:
    """List the queues with their item counts and settings, in order of name. ?namespace= selects one namespace.

    If there are more queues than `limit`, the response has `next`. Give it as `after` to get the next page.
    """
    node, namespace, after = node_of(request), request.query.get("namespace"), request.query.get("after", "")
    limit = query_integer(request, "limit", QUEUES_LISTED, low=1, high=10 * QUEUES_LISTED)

    async def view() -> dict[str, Any]:
        state = node.state
        chosen = {queue.key: queue for queue in state.queues.values() if namespace in (None, queue.namespace)}
        names, more = page_of_names(chosen, after, limit)
        queues = await list_cooperatively(queue_view(state, chosen[key]) for key in names)
        return {"queues": queues, "total": len(chosen)} | more

    return await blocking_response(request, view)


async def get_queue(request: web.Request) -> web.Response:
    """Read the item counts and the settings of a queue."""
    node, key = node_of(request), path_key(request)
    return await blocking_response(request, lambda: queue_view(node.state, _find_queue(node.state, key)))


def queue_view(state: ClusterState, queue: Queue) -> dict[str, Any]:
    """Return the JSON of a queue. `openapi/queues.py` describes its fields."""
    index = queue_index(state, queue.key)
    oldest = oldest_ms(state.items.get(queue.key, {}).values(), state.now_ms)
    return {
        "namespace": queue.namespace,
        "name": queue.name,
        "items": len(index.items),
        "ready": index.ready,
        "delayed": index.delayed,
        "in_flight": index.in_flight,
        "behind": index.behind,
        "oldest_at": json_rows.instant(oldest),
        "dead": len(state.items.get(f"{queue.namespace}/{queue.dead_letter_name}", ())),
        "visibility": format_duration(queue.visibility_ms),
        "max_attempts": queue.max_attempts,
        "dead_letters": queue.dead_letter_name,
        "revision": queue.revision,
    }


def _find_queue(state: ClusterState, key: str) -> Queue:
    queue = state.queues.get(key)
    if queue is None:
        raise Refused("not_found", f"queue {key} does not exist")
    return queue


async def put_queue(request: web.Request) -> web.Response:
    """Create a queue, or replace its settings. A missing setting gets its default."""
    fields = await read_fields(request, "visibility", "max_attempts", "dead_letters")
    command = PutQueue(
        *_namespace_and_name(request),
        fields.duration_ms("visibility", VISIBILITY_MS),
        fields.integer("max_attempts", ATTEMPTS_PER_ITEM),
        fields.text("dead_letters", ""),
        expected_revision(request),
    )
    fields.check()
    done = await commit(request, command)
    state = node_of(request).state
    view = queue_view(state, _find_queue(state, path_key(request)))
    return json_response(view, headers=revision_etag(int(done.value or 0)))


async def delete_queue(request: web.Request) -> web.Response:
    """Delete an empty queue and its settings."""
    await commit(request, DeleteQueue(*_namespace_and_name(request)))
    return json_response({"deleted": path_key(request)})


async def put_item(request: web.Request) -> web.Response:
    """Put an item into a queue: `payload` (any JSON) or `payload_base64` (bytes). The response has the item's id.

    `key` prevents duplicates: the item is not added if the queue has an item with the same key. The key stays in use
    for a while after that item was acked or became a dead letter. For a duplicate, the response has status 200 instead
    of 201, and the id of the earlier item.
    """
    fields = await read_fields(request, "payload", "payload_base64", "key", "priority", "delay", "group")
    payload, is_binary = _payload(fields.values)
    command = PutItem(
        *_namespace_and_name(request),
        payload,
        is_binary,
        key=fields.text("key", ""),
        priority=fields.integer("priority", 0, low=-PRIORITY_MAX),
        group=fields.text("group", ""),
        delay_ms=fields.duration_ms("delay", 0),
    )
    fields.check()
    done = await commit(request, command)
    id_ = int(done.value or 0)
    is_new = id_ >= done.index
    return json_response({"queue": path_key(request), "id": id_}, status=201 if is_new else 200)


def _payload(body: dict[str, Any]) -> tuple[bytes, bool]:
    """Return the payload of a new item, and whether it is binary (not JSON)."""
    if ("payload" in body) == ("payload_base64" in body):
        raise ConfigError([Problem("payload", "exactly one of payload (any JSON) and payload_base64 is required")])
    if "payload" in body:
        return msgspec.json.encode(body["payload"]), False
    try:
        return base64.b64decode(body["payload_base64"], validate=True), True
    except (TypeError, ValueError, binascii.Error):
        raise ConfigError([Problem("payload_base64", "must be base64")]) from None


async def peek(request: web.Request) -> web.Response:
    """List items without receiving them, the next ones first.

    The field `state` of an item is "ready", or says why the item cannot be received now.
    """
    state, key = await fresh_state(request), path_key(request)
    limit = query_integer(request, "limit", ITEMS_LISTED, low=1, high=ITEMS_LISTED_MAX)
    _find_queue(state, key)
    return json_response({"queue": key, "items": await list_cooperatively(_peeked_items(state, key, limit))})


def _peeked_items(state: ClusterState, key: str, limit: int) -> Iterator[dict[str, Any]]:
    index, now_ms = queue_index(state, key), state.now_ms
    ready = {item.id: item for item in index.first(limit)}
    others = (item for item in tuple(index.items.values()) if item.id not in ready)
    for item in ready.values():
        yield item_view(item) | {"state": "ready"}
    for item in islice(others, limit - len(ready)):
        item_state = "in_flight" if item.token else "delayed" if item.not_before_ms > now_ms else "behind"
        yield item_view(item) | {"state": item_state}


def item_view(item: Item) -> dict[str, Any]:
    """Return the JSON of an item. A binary payload is in `payload_base64`, any other in `payload`."""
    payload = {"payload": msgspec.Raw(item.payload)}
    return {
        "id": item.id,
        **({"payload_base64": base64.b64encode(item.payload).decode()} if item.binary else payload),
        "key": item.key,
        "group": item.group,
        "priority": item.priority,
        "attempts": item.attempts,
        "put_at": json_rows.instant(item.put_ms),
        "not_before": json_rows.instant(item.not_before_ms),
        "origin": item.origin,
        "reason": words(item.reason),
    }


async def get_item(request: web.Request) -> web.Response:
    """Read one item of a queue, even if it is in flight or delayed."""
    state, key = await fresh_state(request), path_key(request)
    item = state.items.get(key, {}).get(int(request.match_info["id"]))
    if item is None:
        raise Refused("not_found", f"queue {key} has no item {request.match_info['id']}")
    return json_response(item_view(item))


async def receive(request: web.Request) -> web.Response:
    """Receive up to `max` items, and wait up to `wait` for the first one. If none arrives, the token is null.

    The response has the token of the delivery. Use it to ack, nack or extend the items within `expires_in` seconds;
    after that they are delivered again. Items of one group are delivered one at a time, in order.
    """
    fields = await read_fields(request, "max", "visibility", "wait", "owner", "client")
    command = ReceiveItems(
        *_namespace_and_name(request),
        fields.integer("max", 1),
        fields.duration_ms("visibility", 0),
        fields.text("owner", ""),
        fields.integer("client", 0),
    )
    wait_ms = min(WAIT_MS_MAX, fields.duration_ms("wait", 0))
    fields.check()
    is_repeated = await was_committed_before(request)
    wanted = ReceiveRequest(
        command,
        wait_ms / 1_000,
        commit=partial(commit, request),
        was_committed_before=partial(was_committed_before, request),
        is_abandoned=partial(is_disconnected, request),
    )
    token = await receive_items(request.app[QUEUE_WAITERS], wanted)
    node = node_of(request)
    delivery = node.state.deliveries.get(token) if token is not None else None
    if token is None or delivery is None:
        return json_response({"token": None, "items": []})
    # A retry gets the same delivery as the first try. Restart the visibility timeout, which has run since that try.
    left_ms = await node.renew(token, TIMEOUT_S) if is_repeated else node.state.leases[token].ttl_ms
    items = [item_view(node.state.items[delivery.queue][id_]) for id_ in delivery.items]
    return json_response({"token": token, "expires_in": left_ms / 1_000, "items": items})


async def ack(request: web.Request) -> web.Response:
    """Acknowledge items: they are done and leave the queue. Without `items`, acknowledge the whole delivery."""
    chosen = await _read_delivery(request)
    done = await commit(request, AckItems(chosen.token, chosen.items))
    return json_response({"token": chosen.token, "left": done.value})


async def nack(request: web.Request) -> web.Response:
    """Put received items back into the queue. After its last attempt, an item becomes a dead letter instead.

    Without `items`, all items of the delivery are put back.
    """
    chosen = await _read_delivery(request, "delay", "reason")
    delay_ms = chosen.fields.duration_ms("delay", 0)
    reason = chosen.fields.text("reason", "")[:REASON_LENGTH_MAX]
    chosen.fields.check()
    done = await commit(request, NackItems(chosen.token, chosen.items, delay_ms, reason))
    return json_response({"token": chosen.token, "left": done.value})


async def extend(request: web.Request) -> web.Response:
    """Restart the visibility timeout of a delivery. With `visibility`, the timeout also gets a new duration."""
    chosen = await _read_delivery(request, "visibility")
    visibility_ms = chosen.fields.duration_ms("visibility", 0)
    chosen.fields.check()
    lease = node_of(request).state.leases.get(chosen.token)
    if visibility_ms and lease is not None and lease.ttl_ms != visibility_ms:
        await commit(request, ExtendDelivery(chosen.token, visibility_ms))
    # A renewal needs no log entry. It is refused if the delivery has ended or its timeout has passed.
    left_ms = await node_of(request).renew(chosen.token, TIMEOUT_S)
    return json_response({"token": chosen.token, "expires_in": left_ms / 1_000})


@dataclass(frozen=True, slots=True)
class _DeliveryItems:
    """The items that a client wants to ack, nack or extend."""

    token: int
    #: Ids of the items. An empty tuple means all items of the delivery.
    items: tuple[int, ...]
    #: All fields of the request body.
    fields: BodyFields


async def _read_delivery(request: web.Request, *more_fields: str) -> _DeliveryItems:
    """Read the delivery's token from the body, and the item ids from the path or the body.

    Raises Refused if the token belongs to another queue, or to something else, such as a lock.
    """
    item_in_path = request.match_info.get("id")
    fields = await read_fields(request, "token", *more_fields, *(() if item_in_path else ("items",)))
    given = fields.values.get("items")
    items = [] if given is None else [*map(as_integer, given)] if isinstance(given, list) else given
    token = fields.integer("token", low=1)
    if not isinstance(items, list) or any(type(id_) is not int or not 0 < id_ <= JSON_INTEGER_MAX for id_ in items):
        raise ConfigError([Problem("items", "must be a list of item ids, which are whole numbers")])
    fields.check()
    state = node_of(request).state
    delivery = state.deliveries.get(token)
    if delivery is not None and delivery.queue != path_key(request):
        raise Refused("stale_token", f"delivery {token} belongs to queue {delivery.queue}")
    if delivery is None and token in state.leases:
        raise Refused("stale_token", f"{token} is not the token of a delivery")
    return _DeliveryItems(token, (int(item_in_path),) if item_in_path else tuple(items), fields)


async def purge(request: web.Request) -> web.Response:
    """Delete all items of a queue, also those in flight."""
    done = await commit(request, PurgeQueue(*_namespace_and_name(request)))
    return json_response({"queue": path_key(request), "purged": done.value})


async def replay(request: web.Request) -> web.Response:
    """Move up to `max` dead letters back into their queue, the oldest first."""
    fields = await read_fields(request, "max")
    items_max = fields.integer("max", REPLAYED_MAX, low=1)
    fields.check()
    done = await commit(request, ReplayItems(*_namespace_and_name(request), items_max))
    return json_response({"queue": path_key(request), "replayed": done.value})


def _namespace_and_name(request: web.Request) -> tuple[str, str]:
    return request.match_info["namespace"], request.match_info["name"]


_QUEUE = "/v1/queues/{namespace}/{name:[^/:]+}"
_ITEM = f"{_QUEUE}/items/{{id:[0-9]{{1,16}}}}"
ROUTES = (
    Route("GET", "/v1/queues", list_queues, Scope.READ, BLOCKING_PARAMETERS | {"after", "namespace", "limit"}),
    Route("POST", f"{_QUEUE}/items", put_item, Scope.DATA),
    Route("GET", f"{_QUEUE}/items", peek, Scope.READ, READ_PARAMETERS | {"limit"}),
    Route("DELETE", f"{_QUEUE}/items", purge, Scope.DATA),
    Route("GET", _ITEM, get_item, Scope.READ, READ_PARAMETERS),
    Route("POST", f"{_ITEM}:ack", ack, Scope.DATA),
    Route("POST", f"{_ITEM}:nack", nack, Scope.DATA),
    Route("POST", f"{_ITEM}:extend", extend, Scope.DATA),
    Route("POST", f"{_QUEUE}:receive", receive, Scope.DATA),
    Route("POST", f"{_QUEUE}:replay", replay, Scope.DATA),
    Route("POST", f"{_QUEUE}:ack", ack, Scope.DATA),
    Route("POST", f"{_QUEUE}:nack", nack, Scope.DATA),
    Route("POST", f"{_QUEUE}:extend", extend, Scope.DATA),
    Route("GET", _QUEUE, get_queue, Scope.READ, BLOCKING_PARAMETERS),
    Route("PUT", _QUEUE, put_queue, Scope.DATA),
    Route("DELETE", _QUEUE, delete_queue, Scope.DATA),
)
