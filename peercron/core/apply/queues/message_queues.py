"""Queues: their settings, and how items enter, wait and leave. `queue_deliveries` has the receivers' part.

    put:       the item is ready
    received:  ready ─▶ in flight (a delivery holds the item)
    acked:     in flight ─▶ removed; its unique key is kept for a while
    returned:  in flight ─▶ ready, at its old place; after the last attempt: in flight ─▶ dead-letter queue
    replayed:  dead-letter queue ─▶ ready

A delayed item needs no command to become ready. The queue's index compares the item's `not_before_ms` with the time of
the state, and tells receivers when to ask again. So delayed items do not make the log grow, and a new leader has
nothing to plan.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice

from peercron.core import rules
from peercron.core.apply.coordination.leases import drop_lease
from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.message_queues import (
    DeleteQueue,
    PurgeQueue,
    PutItem,
    PutQueue,
    ReplayItems,
    RescheduleItem,
)
from peercron.core.limits import (
    ATTEMPTS_PER_ITEM,
    ATTEMPTS_PER_ITEM_MAX,
    CALL_HEADERS_BYTES_MAX,
    DELAY_MS_MAX,
    DONE_KEYS_KEPT,
    DONE_KEYS_KEPT_PER_QUEUE,
    ITEM_BYTES_MAX,
    ITEMS_BYTES_MAX,
    ITEMS_MAX,
    KEY_BYTES_MAX,
    LEASE_FORM,
    LEASE_MS_MAX,
    LEASE_MS_MIN,
    NAME_LENGTH_MAX,
    PRIORITY_MAX,
    QUEUES_MAX,
    REPLAYED_MAX,
    VISIBILITY_MS,
)
from peercron.core.model.message_queues import DEAD_LETTER_SUFFIX, Item, Queue
from peercron.core.model.runs import RunState
from peercron.core.names import is_valid_name
from peercron.core.preconditions import is_expected
from peercron.core.queries.queues.item_runs import flaw_of_put, queue_index
from peercron.core.queries.slots.rewinds import set_now_ms
from peercron.core.reasons import coded
from peercron.core.row_copies import replace

#: Called with (state, queue, item) for each item that has entered a queue. The function must not start an attempt,
#: grant a lock, or deliver or remove an item.
Arrival = Callable[[ClusterState, Queue, Item], None]
ARRIVALS: list[Arrival] = []

#: Called with (state, queue key, item, outcome, reason) when an item has left its queue for good. If a run waits for
#: the item, the run ends with this outcome. Not called for items without a unique key. No run waits for such an item,
#: because a run's item has the run's id as its key.
Departure = Callable[[ClusterState, str, Item, RunState, str], None]
DEPARTURES: list[Departure] = []

#: Maximum length of a queue's name. It leaves room for DEAD_LETTER_SUFFIX in the name of the dead letter queue.
QUEUE_NAME_MAX = NAME_LENGTH_MAX - len(DEAD_LETTER_SUFFIX)


def add_item(state: ClusterState, put: PutItem) -> int | Refused:
    """Put an item into a queue, and create the queue if necessary. Returns the id of the item, or a refusal.

    If the queue has, or recently had, an item with the same unique key, this function puts nothing and returns the id
    of the known item, whatever `marks_duplicate` says. A command may call this function for several items.
    """
    if put.key and (present := item_with_key(state, f"{put.namespace}/{put.name}", put.key)) is not None:
        return present
    delay_ms = delay_of(state, put)
    item = _new_item(state, put, delay_ms)
    refused = _refused_item(state, item, delay_ms) or refused_queue(state, put.namespace, put.name)
    if refused is not None:
        return refused
    queue = ensure_queue(state, put.namespace, put.name)
    if put.has_lasting_id:
        state.last_place = max(state.last_place, state.now_ms * 1_000 - 1)
    place = next_place(state)
    state.item_count += 1
    state.item_bytes += item.size
    add_to_queue(state, queue, replace(item, id=place, place=place))
    return place


def _new_item(state: ClusterState, put: PutItem, delay_ms: int) -> Item:
    """Return the item of a put, still without an id and a place."""
    return Item(
        id=0,
        place=0,
        payload=put.payload,
        binary=put.binary,
        key=put.key,
        priority=put.priority,
        group=put.group,
        put_ms=state.now_ms,
        not_before_ms=state.now_ms + delay_ms,
        callee=put.callee,
        has_one_run=put.has_one_run,
        delay_set_ms=set_now_ms(state, is_named=put.at_ms is not None) if delay_ms else 0,
        headers=put.headers,
    )


def item_with_key(state: ClusterState, queue_key: str, key: str) -> int | None:
    """Return the id of the item with this unique key, or None.

    This also finds an item that was recently acknowledged or moved to the dead-letter queue.
    """
    present = queue_index(state, queue_key).keys.get(key)
    return present if present is not None else state.done_keys.get(queue_key, {}).get(key)


def add_to_queue(state: ClusterState, queue: Queue, item: Item) -> None:
    """Add an item at the end of a queue. If another item there has the same unique key, add this one without a key."""
    state.items.setdefault(queue.key, {})
    index = queue_index(state, queue.key)
    if item.key in index.keys:
        item = replace(item, key="")
    index.items[item.id] = item
    index.add(item, state.now_ms)
    state.touch_queue(queue.namespace, queue.name)
    for arrival in ARRIVALS:
        arrival(state, queue, item)


def remove_from_queue(state: ClusterState, queue_key: str, item: Item) -> None:
    """Remove an in-flight item from its queue. If the item is being deleted, the caller must also call `forget`."""
    index = queue_index(state, queue_key)
    del index.items[item.id]
    index.remove(item, state.now_ms)
    if item.key:
        _remember_key(state, queue_key, item)
    if not index.items:
        del state.items[queue_key]


def delete_waiting_item(state: ClusterState, queue_key: str, item: Item) -> None:
    """Delete an item that is not in flight."""
    index = queue_index(state, queue_key)
    del index.items[item.id]
    index.discard(item, state.now_ms)
    if not index.items:
        del state.items[queue_key]
    forget(state, item)
    state.touch_queue(*queue_key.split("/"))


def forget(state: ClusterState, item: Item) -> None:
    """Subtract a deleted item from `state.item_count` and `state.item_bytes`."""
    state.item_count -= 1
    state.item_bytes -= item.size


def move_to_dead_letters(state: ClusterState, queue_key: str, item: Item) -> None:
    """Move an in-flight item to the dead letters of its queue."""
    remove_from_queue(state, queue_key, item)
    state.record_event("queue", "dead_letter", queue_key, item=item.id, attempts=item.attempts, reason=item.reason)
    queue = state.queues[queue_key]
    dead_letter_queue = state.queues.get(f"{queue.namespace}/{queue.dead_letter_name}")
    if dead_letter_queue is None:
        dead_letter_queue = _create_queue(state, queue.namespace, queue.dead_letter_name, max_attempts=0)
    letter = replace(
        item, place=next_place(state), token=0, not_before_ms=0, origin=queue_key, progress=None, stays_on=""
    )
    state.item_bytes += letter.size - item.size
    add_to_queue(state, dead_letter_queue, replace(letter, is_held=False))
    reason = coded("dead_letter", dead_letter_queue.key, item.attempts)
    if item.reason:
        reason = coded("dead_letter_because", dead_letter_queue.key, item.attempts, item.reason)
    notify_departure(state, queue_key, item, RunState.FAILED, reason)


def notify_departure(state: ClusterState, queue_key: str, item: Item, outcome: RunState, why: str) -> None:
    """Tell the functions in DEPARTURES that an item has left its queue for good, if the item has a unique key."""
    for departure in DEPARTURES if item.key else ():
        departure(state, queue_key, item, outcome, why)


def next_place(state: ClusterState) -> int:
    """Return the position (`Item.place`) for an item that is added at the end of a queue.

    It is larger than all earlier positions, including those in a restored snapshot.
    """
    state.last_place = max(state.last_place + 1, state.index)
    return state.last_place


@applies(PutItem)
def put_item(state: ClusterState, command: PutItem) -> Verdict:
    """Put an item into a queue. Returns the id of the item."""
    queue_key = f"{command.namespace}/{command.name}"
    if command.marks_duplicate and command.key and (present := item_with_key(state, queue_key, command.key)):
        return Done(state.index, -present)
    if state.level in rules.WHOLE_INPUT and (
        flaw := flaw_of_put(state, queue_key, command.payload, binary=command.binary)
    ):
        return Refused(state.index, Refusal.LIMIT, flaw)
    put = add_item(state, command)
    return put if isinstance(put, Refused) else Done(state.index, put)


def delay_of(state: ClusterState, command: PutItem | RescheduleItem) -> int:
    """Return how long the item of a command waits, in ms. An instant in the past means at once."""
    return command.delay_ms if command.at_ms is None else max(0, command.at_ms - state.now_ms)


def no_queue(state: ClusterState, key: str) -> Refused:
    return refuse(state.index, Refusal.NOT_FOUND, "no_queue", key)


def ensure_queue(state: ClusterState, namespace: str, name: str) -> Queue:
    """Return a queue, and create it if necessary. Ask `refused_queue` first."""
    return state.queues.get(f"{namespace}/{name}") or _create_queue(state, namespace, name)


def _create_queue(state: ClusterState, namespace: str, name: str, max_attempts: int = ATTEMPTS_PER_ITEM) -> Queue:
    queue = Queue(namespace, name, VISIBILITY_MS, max_attempts, "", state.index)
    state.queues[queue.key] = queue
    return queue


def _remember_key(state: ClusterState, queue_key: str, item: Item) -> None:
    """Remember the unique key of a processed item or a dead letter, so that a repeated put is recognized.

    If the queue then remembers too many keys, drop the oldest ones.
    """
    keys = state.done_keys.setdefault(queue_key, {})
    keys.pop(item.key, None)
    keys[item.key] = item.id
    kept = min(DONE_KEYS_KEPT_PER_QUEUE, DONE_KEYS_KEPT // len(state.queues))
    while len(keys) > kept:
        del keys[next(iter(keys))]


def _refused_item(state: ClusterState, item: Item, delay_ms: int) -> Refused | None:
    flaw = _flaw(item, delay_ms)
    if flaw:
        return Refused(state.index, Refusal.INVALID, flaw)
    if len(item.payload) > ITEM_BYTES_MAX:
        return refuse(state.index, Refusal.LIMIT, "payload_too_large", len(item.payload), ITEM_BYTES_MAX)
    if state.item_count >= ITEMS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_items", ITEMS_MAX)
    if state.item_bytes + item.size > ITEMS_BYTES_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_item_bytes", ITEMS_BYTES_MAX)
    return None


def _flaw(item: Item, delay_ms: int) -> str:
    if len(item.key.encode()) > KEY_BYTES_MAX:
        return coded("item_key_length", KEY_BYTES_MAX)
    if len(item.group.encode()) > KEY_BYTES_MAX:
        return coded("group_length", KEY_BYTES_MAX)
    if len(item.callee.encode()) > KEY_BYTES_MAX:
        return coded("callee_length", KEY_BYTES_MAX)
    if len(item.headers) > CALL_HEADERS_BYTES_MAX or not item.headers.isascii():
        return coded("call_headers", CALL_HEADERS_BYTES_MAX)
    if not -PRIORITY_MAX <= item.priority <= PRIORITY_MAX:
        return coded("priority_range", item.priority, -PRIORITY_MAX, PRIORITY_MAX)
    return "" if 0 <= delay_ms <= DELAY_MS_MAX else coded("delay_range", delay_ms, DELAY_MS_MAX)


def refused_queue(state: ClusterState, namespace: str, name: str) -> Refused | None:
    """Return why a queue with this name cannot be created, or None if it can be created or already exists."""
    if f"{namespace}/{name}" in state.queues:
        return None
    for what, text, longest in (("namespace", namespace, NAME_LENGTH_MAX), ("name", name, QUEUE_NAME_MAX)):
        if not is_valid_name(text) or len(text) > longest:
            return refuse(state.index, Refusal.INVALID, "invalid_name", what, longest, text[:NAME_LENGTH_MAX])
    if len(state.queues) >= QUEUES_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_queues", QUEUES_MAX)
    return None


@applies(PutQueue)
def put_queue(state: ClusterState, command: PutQueue) -> Verdict:
    """Create a queue or replace its settings. Returns its revision."""
    key = f"{command.namespace}/{command.name}"
    present = state.queues.get(key)
    revision = present.revision if present is not None else 0
    if not is_expected(state, command.if_revision, revision):
        return refuse(state.index, Refusal.CONFLICT, "queue_revision", key, revision)
    refused = refused_queue(state, command.namespace, command.name) or _refused_settings(state, command)
    if refused is not None:
        return refused
    queue = Queue(
        namespace=command.namespace,
        name=command.name,
        visibility_ms=command.visibility_ms,
        max_attempts=command.max_attempts,
        dead_letters=command.dead_letters,
        revision=revision,
        moved_to=present.moved_to if present is not None else "",
    )
    if queue != present:
        state.queues[key] = replace(queue, revision=state.index)
        state.touch_queue(command.namespace, command.name)
    return Done(state.index, state.queues[key].revision)


@applies(DeleteQueue)
def delete_queue(state: ClusterState, command: DeleteQueue) -> Verdict:
    """Delete an empty queue."""
    key = f"{command.namespace}/{command.name}"
    if key not in state.queues:
        return no_queue(state, key)
    if not is_expected(state, command.if_revision, state.queues[key].revision):
        return refuse(state.index, Refusal.CONFLICT, "queue_revision", key, state.queues[key].revision)
    if key in state.items:
        return refuse(state.index, Refusal.CONFLICT, "queue_not_empty", key, len(state.items[key]))
    del state.queues[key]
    state.done_keys.pop(key, None)
    state.touch_queue(command.namespace, command.name)
    return Done(state.index)


@applies(PurgeQueue)
def purge_queue(state: ClusterState, command: PurgeQueue) -> Verdict:
    """Delete all items of a queue. Returns how many."""
    key = f"{command.namespace}/{command.name}"
    if key not in state.queues:
        return no_queue(state, key)
    items = state.items.pop(key, {})
    state.queue_indexes.pop(key, None)
    # There can be a million items, so update the totals in one step instead of calling `forget` for each item.
    state.item_count -= len(items)
    state.item_bytes -= sum([item.size for item in items.values()])
    why = coded("queue_purged", key)
    for item in items.values():
        if item.token and state.deliveries.pop(item.token, None) is not None:
            drop_lease(state, item.token)
        notify_departure(state, key, item, RunState.CANCELLED, why)
    state.touch_queue(command.namespace, command.name)
    return Done(state.index, len(items))


@applies(ReplayItems)
def replay_items(state: ClusterState, command: ReplayItems) -> Verdict:
    """Move dead letters back to the end of the queue from which they came, and reset their attempts. Returns how many
    were moved.
    """
    key = f"{command.namespace}/{command.name}"
    queue = state.queues.get(key)
    if queue is None:
        return no_queue(state, key)
    if not 0 < command.most <= REPLAYED_MAX:
        return refuse(state.index, Refusal.INVALID, "replay_max_range", REPLAYED_MAX, command.most)
    dead_letter_key = f"{queue.namespace}/{queue.dead_letter_name}"
    dead = state.items.get(dead_letter_key, {}).values()
    letters = list(islice((item for item in dead if item.origin == key and not item.token), command.most))
    _take_dead_letters(state, dead_letter_key, letters)
    for item in letters:
        place = next_place(state)
        add_to_queue(state, queue, replace(item, place=place, attempts=0, not_before_ms=0, origin="", reason=""))
    return Done(state.index, len(letters))


def _take_dead_letters(state: ClusterState, dead_letter_key: str, letters: list[Item]) -> None:
    """Remove these dead letters from their queue. None of them may be in flight."""
    if not letters:
        return
    index = queue_index(state, dead_letter_key)
    for item in letters:
        del index.items[item.id]
        index.discard(item, state.now_ms)
    del state.items[dead_letter_key]
    if index.items:
        # Reinsert the queue at the end of `state.items`, because release 0.2.0 does so. The order of this table must be
        # the same on all members.
        state.items[dead_letter_key] = index.items
    state.touch_queue(*dead_letter_key.split("/"))


def _refused_settings(state: ClusterState, command: PutQueue) -> Refused | None:
    flaw, dead = "", command.dead_letters
    if not LEASE_MS_MIN <= command.visibility_ms <= LEASE_MS_MAX:
        flaw = coded("visibility_range", LEASE_FORM, command.visibility_ms)
    elif not 0 <= command.max_attempts <= ATTEMPTS_PER_ITEM_MAX:
        flaw = coded("max_attempts_range", command.max_attempts, ATTEMPTS_PER_ITEM_MAX)
    elif dead and (not is_valid_name(dead) or len(dead) > QUEUE_NAME_MAX or dead == command.name):
        flaw = coded("invalid_dead_letters", dead[:NAME_LENGTH_MAX])
    return Refused(state.index, Refusal.INVALID, flaw) if flaw else None
