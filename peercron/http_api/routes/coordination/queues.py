"""Routes of queues: their settings, items (put, peek, receive), deliveries (ack, nack, extend) and dead letters."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from functools import partial
from itertools import islice

import msgspec
from aiohttp import web

from peercron.core.apply.jobs.jobs import find
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.message_queues import (
    AckItems,
    DeleteQueue,
    ExtendDelivery,
    MoveCalls,
    NackItems,
    PurgeQueue,
    PutQueue,
    ReceiveItems,
    ReplayItems,
)
from peercron.core.limits import REASON_LENGTH_MAX
from peercron.core.model.message_queues import Item, Queue, oldest_ms
from peercron.core.model.tokens import Scope
from peercron.core.queries.queues.calls import consumer_of
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.reasons import coded, words
from peercron.errors import Refused
from peercron.formats.api import queues as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.api.field_types import millis
from peercron.http_api.auth.disconnects import watch_caller
from peercron.http_api.auth.lease_access import check_client_session, check_lease
from peercron.http_api.auth.rights import own_namespace, require
from peercron.http_api.auth.route_access import is_of_team
from peercron.http_api.auth.visible_node import check_readable, visible_node
from peercron.http_api.endpoints import Reply, serves
from peercron.http_api.interfaces import QUEUE_WAITERS, node_of
from peercron.http_api.parsing.preconditions import expected_revision, revision_to_delete
from peercron.http_api.parsing.request_parameters import (
    fresh_state,
    now_ms,
    path_key,
)
from peercron.http_api.requests import calls
from peercron.http_api.requests.parameters import WAIT_MS_MAX
from peercron.http_api.responses.response import revision_etag
from peercron.http_api.server.subrequests import HttpRequest
from peercron.http_api.writes.commit import commit, was_committed_before
from peercron.node.coordination.queue_waiters import ReceiveRequest, receive_items
from peercron.node.replication.commit import TIMEOUT_S
from peercron.system.cooperative_iteration import list_cooperatively
from peercron.units import format_duration
from peercron.views import json_rows
from peercron.views.pagination import page_of_names
from peercron.views.runs.waiting_runs import reason_of_groups, reason_of_items


@serves(api.LIST)
async def list_queues(request: web.Request, query: api.QueuesQuery) -> api.QueueList:
    """List the queues with their item counts and settings, in order of name. ?namespace= selects one namespace.

    If there are more queues than `limit`, the response has `next`. Give it as `after` to get the next page.
    """
    state = visible_node(request).state
    check_readable(request, query.namespace)
    chosen = {queue.key: queue for queue in state.queues.values() if query.namespace in (None, queue.namespace)}
    names, more = page_of_names(chosen, query.after, query.limit)
    queues = await list_cooperatively(queue_view(state, chosen[key]) for key in names)
    page: api.QueueList = {"queues": queues, "total": len(chosen)}
    if more:
        page["next"] = more["next"]
    return page


@serves(api.GET)
async def get_queue(request: web.Request, _: NoQuery) -> api.QueueView:
    """Read the item counts and the settings of a queue."""
    state = node_of(request).state
    queue = _find_queue(state, path_key(request))
    view = queue_view(state, queue)
    job = consumer_of(visible_node(request).state, queue.key) if view["ready"] and state.pool_lines else None
    of_pool = reason_of_items(state, job, now_ms(request)) if job is not None else ""
    if reason := "; ".join(filter(None, [of_pool, reason_of_groups(state, queue.key)])):
        view["reason"] = reason
    return view


def queue_view(state: ClusterState, queue: Queue) -> api.QueueView:
    """Return the JSON of a queue."""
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


@serves(api.PUT)
async def put_queue(request: web.Request, body: api.QueueBody) -> Reply[api.QueueView]:
    """Create a queue, or replace its settings. A missing setting gets its default."""
    key = path_key(request)
    command = PutQueue(
        *_namespace_and_name(request),
        millis(body.visibility),
        body.max_attempts,
        body.dead_letters or "",
        expected_revision(request),
    )
    revision = int((await commit(request, command)).value or 0)
    state, settings = node_of(request).state, (command.visibility_ms, command.max_attempts, command.dead_letters)
    queue = state.queues.get(key) or Queue(command.namespace, command.name, *settings, revision)  # it may be deleted
    return Reply(queue_view(state, queue), headers=revision_etag(revision))


@serves(api.DELETE)
async def delete_queue(request: web.Request, _: NoQuery) -> api.QueueDeleted:
    """Delete an empty queue and its settings. With If-Match, the queue must still have that revision."""
    await commit(request, DeleteQueue(*_namespace_and_name(request), revision_to_delete(request)))
    return {"deleted": path_key(request)}


@serves(api.PUT_ITEM)
async def put_item(request: web.Request, body: api.ItemBody) -> Reply[api.ItemPut]:
    """Put an item into a queue: `payload` (any JSON) or `payload_base64` (bytes). The response has the item's id.

    `key` prevents duplicates: the item is not added if the queue has an item with the same key. The key stays in use
    for a while after that item was acked or became a dead letter. For a duplicate, the response has status 200 instead
    of 201, and the id of the earlier item.
    """
    put = await calls.put_item(HttpRequest(request), body)
    return Reply(put, status=201 if put["added"] else 200)


@serves(api.CANCEL_ITEM)
async def cancel_item(request: web.Request, body: api.WaitingItemBody) -> api.ItemChanged:
    """Delete an item that waits, by its `id` or `key`. Its key is free again."""
    return await calls.cancel_item(HttpRequest(request), body)


@serves(api.RESCHEDULE_ITEM)
async def reschedule_item(request: web.Request, body: api.RescheduleBody) -> api.ItemChanged:
    """Give an item that waits a new `delay`, by its `id` or `key`."""
    return await calls.reschedule_item(HttpRequest(request), body)


@serves(api.PEEK)
async def peek(request: web.Request, query: api.PeekQuery) -> api.Peeked:
    """List items without receiving them, the next ones first.

    The field `state` of an item is "ready", or says why the item cannot be received now.
    """
    state, key = await fresh_state(request), path_key(request)
    _find_queue(state, key)
    return {"queue": key, "items": await list_cooperatively(_peeked_items(state, key, query.limit))}


def _peeked_items(state: ClusterState, key: str, limit: int) -> Iterator[api.PeekedItem]:
    index, now_ms = queue_index(state, key), state.now_ms
    ready = {item.id: item for item in index.first(limit)}
    others = (item for item in tuple(index.items.values()) if item.id not in ready)
    for item in ready.values():
        yield {**item_view(item), "state": "ready"}
    for item in islice(others, limit - len(ready)):
        item_state: api.ItemState = (
            "in_flight" if item.token else "delayed" if item.not_before_ms > now_ms else "behind"
        )
        yield {**item_view(item), "state": item_state}


def item_view(item: Item) -> api.ItemView:
    """Return the JSON of an item. A binary payload is in `payload_base64`, any other in `payload`."""
    payload: api.ItemPayload = (
        {"payload_base64": base64.b64encode(item.payload).decode()}
        if item.binary
        else {"payload": msgspec.Raw(item.payload)}
    )
    return {
        "id": item.id,
        **payload,
        "key": item.key,
        "group": item.group,
        "priority": item.priority,
        "attempts": item.attempts,
        "put_at": json_rows.instant(item.put_ms),
        "not_before": json_rows.instant(item.not_before_ms),
        "origin": item.origin,
        "reason": words(item.reason),
    }


@serves(api.GET_ITEM)
async def get_item(request: web.Request, _: NoQuery) -> api.ItemView:
    """Read one item of a queue, even if it is in flight or delayed."""
    state, key = await fresh_state(request), path_key(request)
    item = state.items.get(key, {}).get(int(request.match_info["id"]))
    if item is None:
        raise Refused("not_found", f"queue {key} has no item {request.match_info['id']}")
    return item_view(item)


@serves(api.RECEIVE)
async def receive(request: web.Request, body: api.ReceiveBody) -> api.Received:
    """Receive up to `max` items, and wait up to `wait` for the first one. If none arrives, the token is null.

    The response has the token of the delivery. Use it to ack, nack or extend the items within `expires_in` seconds;
    after that they are delivered again. Items of one group are delivered one at a time, in order.
    """
    await check_client_session(request, body.client)
    command = ReceiveItems(
        *_namespace_and_name(request),
        body.max,
        millis(body.visibility),
        body.owner or "",
        body.client,
    )
    wait_ms = min(WAIT_MS_MAX, millis(body.wait))
    is_repeated = await was_committed_before(request)
    with watch_caller(request) as is_abandoned:
        wanted = ReceiveRequest(
            command,
            wait_ms / 1_000,
            commit=partial(commit, request),
            was_committed_before=partial(was_committed_before, request),
            is_abandoned=is_abandoned,
        )
        token = await receive_items(request.app[QUEUE_WAITERS], wanted)
    node = node_of(request)
    if token is None or token not in node.state.deliveries:
        return {"token": None, "items": []}
    # A retry gets the same delivery as the first try. Restart the visibility timeout, which has run since that try.
    left_ms = await node.renew(token, TIMEOUT_S) if is_repeated else node.state.leases[token].ttl_ms
    if (delivery := node.state.deliveries.get(token)) is None:  # it has ended during the renewal
        return {"token": None, "items": []}
    items = [item_view(node.state.items[delivery.queue][id_]) for id_ in delivery.items]
    return {"token": token, "expires_in": left_ms / 1_000, "items": items}


async def _ack(request: web.Request, body: api.AckBody) -> api.Settled:
    """Acknowledge items: they are done and leave the queue.

    That is the item in the path, or those in `items`. With neither, it is the whole delivery.
    """
    if (items := await _chosen_items(request, body)) is None:
        return await _nothing_settled(request, body.token)
    done = await commit(request, AckItems(body.token, items))
    return {"token": body.token, "left": int(done.value or 0)}


async def _nack(request: web.Request, body: api.NackBody) -> api.Settled:
    """Put received items back into the queue. After its last attempt, an item becomes a dead letter instead.

    That is the item in the path, or those in `items`. With neither, it is the whole delivery.
    """
    reason = (body.reason or "")[:REASON_LENGTH_MAX]
    if (items := await _chosen_items(request, body)) is None:
        return await _nothing_settled(request, body.token)
    done = await commit(request, NackItems(body.token, items, millis(body.delay), reason))
    return {"token": body.token, "left": int(done.value or 0)}


async def _extend(request: web.Request, body: api.ExtendBody) -> api.Extended:
    """Restart the visibility timeout of a delivery. With `visibility`, the timeout also gets a new duration."""
    await _check_delivery(request, body.token)
    visibility_ms = millis(body.visibility)
    lease = node_of(request).state.leases.get(body.token)
    if visibility_ms and lease is not None and lease.ttl_ms != visibility_ms:
        await commit(request, ExtendDelivery(body.token, visibility_ms))
    # A renewal needs no log entry. It is refused if the delivery has ended or its timeout has passed.
    left_ms = await node_of(request).renew(body.token, TIMEOUT_S)
    return {"token": body.token, "expires_in": left_ms / 1_000}


# Each of these actions has a route for a delivery, and one for a single item.
ack, ack_item = serves(api.ACK)(_ack), serves(api.ACK_ITEM)(_ack)
nack, nack_item = serves(api.NACK)(_nack), serves(api.NACK_ITEM)(_nack)
extend, extend_item = serves(api.EXTEND)(_extend), serves(api.EXTEND_ITEM)(_extend)


async def _chosen_items(request: web.Request, body: api.AckBody) -> tuple[int, ...] | None:
    """Check the token, and return the item ids from the path or the body. Empty: all of the delivery. None: none."""
    await _check_delivery(request, body.token)
    if isinstance(body, api.AckItemsBody | api.NackItemsBody):
        return None if body.items == [] else tuple(body.items or ())
    return (int(request.match_info["id"]),)


async def _nothing_settled(request: web.Request, token: int) -> api.Settled:
    delivery = (await fresh_state(request)).deliveries.get(token)
    if delivery is None or delivery.queue != path_key(request):
        raise Refused("stale_token", words(coded("stale_delivery", token)))
    return {"token": token, "left": len(delivery.items)}


async def _check_delivery(request: web.Request, token: int) -> None:
    """Raise Refused if the token belongs to another queue, or to something else, such as a lock."""
    await check_lease(request, token, "stale_delivery")
    state = node_of(request).state
    delivery = state.deliveries.get(token)
    if delivery is not None and delivery.queue != path_key(request):
        raise Refused("stale_token", f"delivery {token} belongs to queue {delivery.queue}")
    if delivery is None and token in state.leases:
        raise Refused("stale_token", f"{token} is not the token of a delivery")


@serves(api.PURGE)
async def purge(request: web.Request, _: NoQuery) -> api.Purged:
    """Delete all items of a queue, also those in flight."""
    done = await commit(request, PurgeQueue(*_namespace_and_name(request)))
    return {"queue": path_key(request), "purged": int(done.value or 0)}


@serves(api.REPLAY)
async def replay(request: web.Request, body: api.ReplayBody) -> api.Replayed:
    """Move up to `max` dead letters back into their queue, the oldest first."""
    done = await commit(request, ReplayItems(*_namespace_and_name(request), body.max))
    return {"queue": path_key(request), "replayed": int(done.value or 0)}


@serves(api.MOVE)
async def move_calls(request: web.Request, body: api.MoveBody) -> api.Moved:
    """Hand the calls of a queue that no job takes to another job, such as that of the renamed function.

    They keep their ids and delays. One request moves a limited number, the oldest first.
    """
    key, job = path_key(request), body.job if "/" in body.job else f"{own_namespace(request)}/{body.job}"
    require(request, Scope.DATA, job.partition("/")[0])
    if is_of_team(request) and (taker := find(await fresh_state(request), job)) and taker.definition.queue:
        require(request, Scope.DATA, taker.definition.queue.partition("/")[0])
    moved = int((await commit(request, MoveCalls(*_namespace_and_name(request), job))).value or 0)
    return {"queue": key, "job": job, "moved": moved, "left": len(node_of(request).state.items.get(key, ()))}


def _namespace_and_name(request: web.Request) -> tuple[str, str]:
    return request.match_info["namespace"], request.match_info["name"]
