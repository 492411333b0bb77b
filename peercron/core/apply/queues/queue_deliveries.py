"""Deliveries: items that a receiver holds under one token until it settles (acks or nacks) them.

If the visibility timeout or the client session of the receiver ends first, the remaining items return to the queue. A
run holds its item without a timeout.
"""

from __future__ import annotations

from collections.abc import Iterable

from peercron.core import rules
from peercron.core.apply.coordination.leases import ENDS, begin_lease, drop_lease, refusal_of_ttl
from peercron.core.apply.declaration import applies
from peercron.core.apply.modes.queue import note_on_run
from peercron.core.apply.queues.call_results import call_of, keep_result
from peercron.core.apply.queues.message_queues import (
    delete_waiting_item,
    forget,
    move_to_dead_letters,
    no_queue,
    notify_departure,
    remove_from_queue,
)
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.message_queues import AckItems, ExtendDelivery, NackItems, ReceiveItems
from peercron.core.dropped_results import split_dropped
from peercron.core.limits import (
    DELAY_MS_MAX,
    LEASE_FORM,
    LEASE_MS_MAX,
    LEASE_MS_MIN,
    OWNER_LENGTH_MAX,
    REASON_LENGTH_MAX,
    RECEIVED_BYTES_MAX,
    RECEIVED_MAX,
)
from peercron.core.model.leases import Lease, LeaseKind
from peercron.core.model.message_queues import Delivery, Item, Queue
from peercron.core.model.policies import Retry
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.attempts.retries import has_failed_for_good, item_pause_ms, pause_as_asked_ms
from peercron.core.queries.queues.call_retries import NextTry, call_of_run, next_try, progress_after
from peercron.core.queries.queues.calls import has_had_its_run
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.slots.rewinds import set_now_ms
from peercron.core.reasons import coded, free_text, shortened, stored
from peercron.core.row_copies import replace

VISIBILITY_TIMEOUT = coded("visibility_timeout")


@applies(ReceiveItems)
def receive_items(state: ClusterState, command: ReceiveItems) -> Verdict:
    """Receive items. Returns the token of the delivery, or None if no item is ready."""
    key = f"{command.namespace}/{command.name}"
    queue = state.queues.get(key)
    if queue is None:
        return no_queue(state, key)
    ttl_ms = command.visibility_ms or queue.visibility_ms
    refused = _refusal(state, command) or refusal_of_ttl(state, ttl_ms, command.client, "visibility")
    if refused is not None:
        return refused
    if not queue_index(state, key).ready:
        return Done(state.index, None)
    lease = Lease(LeaseKind.DELIVERY, ttl_ms, command.namespace, command.name, command.client)
    assert state.index > state.last_token, "each delivery needs a new token"
    state.last_token = create_delivery(state, queue, command.most, command.owner)
    begin_lease(state, lease)
    return Done(state.index, state.last_token)


def create_delivery(state: ClusterState, queue: Queue, most: int, owner: str) -> int:
    """Create a delivery of the next items and return its token.

    At least one item must be ready. The caller creates the lease, unless the receiver is a run.
    """
    token, index = state.index, queue_index(state, queue.key)
    taken: dict[int, None] = {}
    size = 0
    while len(taken) < most and (item := index.next) is not None:
        size += len(item.payload)
        if taken and size > RECEIVED_BYTES_MAX:
            break
        index.take()
        index.items[item.id] = replace(item, token=token, attempts=item.attempts + 1)
        taken[item.id] = None
        where = (
            coded("item_received", item.id, queue.key, owner) if owner else coded("item_in_flight", item.id, queue.key)
        )
        note_on_run(state, queue.key, item, where)
    state.deliveries[token] = Delivery(queue.key, tuple(taken), owner, state.now_ms)
    state.touch_queue(queue.namespace, queue.name)
    return token


@applies(AckItems)
def ack_items(state: ClusterState, command: AckItems) -> Verdict:
    """Remove processed items from the queue. Returns how many items the delivery still has."""
    delivery = state.deliveries.get(command.token)
    if delivery is None or not _holds(delivery, command.items):
        return _stale_delivery(state, command.token)
    _remove_done_items(state, delivery, take_from_delivery(state, command.token, command.items))
    return Done(state.index, _remaining(state, command.token))


@applies(NackItems)
def nack_items(state: ClusterState, command: NackItems) -> Verdict:
    """Return items to the queue. Items that have no attempt left become dead letters instead.

    Returns how many items the delivery still has.
    """
    delivery = state.deliveries.get(command.token)
    if delivery is None or not _holds(delivery, command.items):
        return _stale_delivery(state, command.token)
    if not 0 <= command.delay_ms <= DELAY_MS_MAX:
        return refuse(state.index, Refusal.INVALID, "delay_range", command.delay_ms, DELAY_MS_MAX)
    items, reason = take_from_delivery(state, command.token, command.items), free_text(state.level, command.reason)
    return_items(state, delivery.queue, items, reason, command.delay_ms, unseen=command.unseen)
    return Done(state.index, _remaining(state, command.token))


@applies(ExtendDelivery)
def extend_delivery(state: ClusterState, command: ExtendDelivery) -> Verdict:
    """Set a new visibility timeout for the delivery. The timeout counts from now."""
    if command.token not in state.deliveries or command.token not in state.leases:
        return _stale_delivery(state, command.token)
    if not LEASE_MS_MIN <= command.visibility_ms <= LEASE_MS_MAX:
        return refuse(state.index, Refusal.INVALID, "visibility_range", LEASE_FORM, command.visibility_ms)
    state.leases[command.token] = replace(state.leases[command.token], ttl_ms=command.visibility_ms)
    state.touch_lease(command.token)
    return Done(state.index, command.token)


def take_from_delivery(state: ClusterState, token: int, wanted: tuple[int, ...]) -> tuple[int, ...]:
    """Remove the `wanted` items from a delivery, or all its items if `wanted` is empty. Returns their ids.

    The delivery ends when its last item is removed.
    """
    delivery = state.deliveries[token]
    gone = dict.fromkeys(wanted or delivery.items)
    left = tuple([id_ for id_ in delivery.items if id_ not in gone])
    if left:
        state.deliveries[token] = replace(delivery, items=left)
    else:
        del state.deliveries[token]
        drop_lease(state, token)
    queue = state.queues[delivery.queue]
    state.touch_queue(queue.namespace, queue.name)
    return tuple(gone)


def return_items(
    state: ClusterState, queue_key: str, items: Iterable[int], reason: str, delay_ms: int = 0, *, unseen: bool = False
) -> None:
    """Return items to their old places in the queue. Items that have no attempt left become dead letters instead.

    Call `take_from_delivery` for the items first. `unseen`: True if no receiver got the items. Then their delivery does
    not count as an attempt.
    """
    most, kept = state.queues[queue_key].max_attempts, stored(state.level, shortened(reason, REASON_LENGTH_MAX))
    for id_ in items:
        item = state.items[queue_key][id_]
        item = replace(item, attempts=item.attempts - int(unseen), reason=item.reason if unseen else kept)
        if most and item.attempts >= most and not unseen:
            state.items[queue_key][id_] = item
            move_to_dead_letters(state, queue_key, item)
        else:
            delayed = replace(item, token=0, not_before_ms=state.now_ms + delay_ms, delay_set_ms=set_now_ms(state))
            _return_item(state, queue_key, delayed)


def settle_item(state: ClusterState, token: int, reason: str, *, done: bool, delay_ms: int = 0) -> None:
    """If `done`, remove the item of an ended run. Otherwise return the item to the queue, where it waits `delay_ms`.

    Does nothing if the item was settled before.
    """
    delivery = state.deliveries.get(token)
    if delivery is None:
        return
    items = take_from_delivery(state, token, ())
    if done:
        _remove_done_items(state, delivery, items)
    else:
        return_items(state, delivery.queue, items, reason, delay_ms)


def pause_of_item_ms(state: ClusterState, run: Run, outcome: RunState) -> int:
    """Return how long the item of a run waits for its next delivery after this outcome.

    Only a failure causes a pause. The item of a lost or cancelled run is ready at once.
    """
    delivery = state.deliveries.get(run.delivery)
    if delivery is None or state.level not in rules.ITEM_PAUSES or outcome not in {RunState.FAILED, RunState.TIMED_OUT}:
        return 0
    retry = run.definition.retry if run.definition is not None else Retry()
    usual_ms = item_pause_ms(retry, state.items[delivery.queue][delivery.items[0]].attempts)
    return pause_as_asked_ms(run, usual_ms, state.level)


def settle_item_of_run(
    state: ClusterState, run: Run, outcome: RunState, reason: str, result: str, dropped: str
) -> bool:
    """Settle the queue item of a run that has just ended. `result`, `dropped`: see `AttemptFinished`.

    Returns whether the item is a call that waits for a retry which its job expects. There are three cases:

    - The item was created for the run (mode queue). It becomes a dead letter if a node had received it and the run
      neither succeeded nor was cancelled. Otherwise it is deleted.
    - The item is a call. It is deleted after a success, and otherwise `queries.queues.call_retries` decides.
    - The run was created for another item. The item is deleted after a success. After any other outcome, `return_items`
      returns it to the queue. But it becomes a dead letter at once if the exit code is not worth a retry, or if it
      was put for one run only.
    """
    if not run.delivery and not run.posted:
        return False
    _pin_item(state, run)
    kept, is_retried = call_of(state, run), False
    if outcome is not RunState.SUCCEEDED and (call := call_of_run(state, run)) is not None:
        is_retried = _settle_call(state, run, next_try(state, run, outcome, *call), reason)
    else:
        _settle_item_of_run(state, run, outcome, reason)
    if kept is not None:
        if outcome is RunState.SUCCEEDED and not dropped:
            dropped = split_dropped(reason)[1]
        keep_result(state, run, kept, outcome, dropped if outcome is RunState.SUCCEEDED else reason, result)
    return is_retried


def take_back_item(state: ClusterState, run: Run) -> None:
    """Return the item of a waiting run to its queue, without counting the delivery. A call keeps its progress."""
    _pin_item(state, run)
    call_of(state, run)  # adds the run's attempts to the item
    if run.attempts and (call := call_of_run(state, run)) is not None:
        _settle_call(state, run, NextTry(counts=False), call[0].reason)
    else:
        queue = state.deliveries[run.delivery].queue
        return_items(state, queue, take_from_delivery(state, run.delivery, ()), "", unseen=True)


def _pin_item(state: ClusterState, run: Run) -> None:
    """Copy the run's `stays_on` to its queue item, so that the item's next run is pinned to the same node."""
    if run.stays_on and not run.posted and (delivery := state.deliveries.get(run.delivery)) is not None:
        items = state.items[delivery.queue]
        items[delivery.items[0]] = replace(items[delivery.items[0]], stays_on=run.stays_on)


def _settle_call(state: ClusterState, run: Run, again: NextTry | None, reason: str) -> bool:
    """Return a call to its queue, or make it a dead letter. Returns whether its job expects the retry."""
    queue = state.deliveries[run.delivery].queue
    (id_,) = take_from_delivery(state, run.delivery, ())
    item = replace(state.items[queue][id_], reason=stored(state.level, shortened(reason, REASON_LENGTH_MAX)))
    if again is None:
        move_to_dead_letters(state, queue, item)
        return False
    waiting = replace(
        item,
        token=0,
        attempts=item.attempts - int(not again.counts),
        not_before_ms=state.now_ms + again.delay_ms,
        delay_set_ms=set_now_ms(state),
        progress=progress_after(state, run, item),
    )
    state.item_bytes += waiting.size - item.size
    _return_item(state, queue, waiting)
    return again.is_expected


def _settle_item_of_run(state: ClusterState, run: Run, outcome: RunState, reason: str) -> None:
    delivery = state.deliveries.get(run.delivery)
    is_final = outcome is RunState.FAILED and has_failed_for_good(run)
    if delivery is not None and outcome is not RunState.SUCCEEDED:
        is_final = is_final or has_had_its_run(state.items[delivery.queue][delivery.items[0]], run)
    if not run.posted and not is_final:
        delay_ms = pause_of_item_ms(state, run, outcome)
        settle_item(state, run.delivery, reason, done=outcome is RunState.SUCCEEDED, delay_ms=delay_ms)
    elif run.posted and not run.delivery:
        remove_item_of_run(state, run)
    elif delivery is not None and not is_final and outcome in {RunState.SUCCEEDED, RunState.CANCELLED}:
        _remove_done_items(state, delivery, take_from_delivery(state, run.delivery, ()))
    elif delivery is not None:
        kept = stored(state.level, shortened(reason, REASON_LENGTH_MAX))
        for id_ in take_from_delivery(state, run.delivery, ()):
            move_to_dead_letters(state, delivery.queue, replace(state.items[delivery.queue][id_], reason=kept))


def remove_item_of_run(state: ClusterState, run: Run) -> None:
    """Delete the queue item that stands for this run, even while a delivery holds the item."""
    index = queue_index(state, run.posted)
    id_ = index.keys.get(run.id)
    if id_ is None:
        return
    item = state.items[run.posted][id_]
    if item.token:
        take_from_delivery(state, item.token, (id_,))
        remove_from_queue(state, run.posted, item)
        forget(state, item)
    else:
        delete_waiting_item(state, run.posted, item)


def _remove_done_items(state: ClusterState, delivery: Delivery, items: Iterable[int]) -> None:
    for id_ in items:
        item = state.items[delivery.queue][id_]
        remove_from_queue(state, delivery.queue, item)
        forget(state, item)
        done = coded("item_done_by", delivery.owner) if delivery.owner else coded("item_done")
        notify_departure(state, delivery.queue, item, RunState.SUCCEEDED, done)


def _return_item(state: ClusterState, queue_key: str, item: Item) -> None:
    index = queue_index(state, queue_key)
    index.items[item.id] = item
    index.give_back(item, state.now_ms)
    reason = item.reason or coded("item_returned")
    note_on_run(state, queue_key, item, coded("item_waits_again", item.id, queue_key, reason))


def _end_delivery(state: ClusterState, token: int, _: Lease) -> None:
    delivery = state.deliveries[token]
    return_items(state, delivery.queue, take_from_delivery(state, token, ()), VISIBILITY_TIMEOUT)


ENDS[LeaseKind.DELIVERY] = _end_delivery


def _remaining(state: ClusterState, token: int) -> int:
    delivery = state.deliveries.get(token)
    return len(delivery.items) if delivery is not None else 0


def _refusal(state: ClusterState, command: ReceiveItems) -> Refused | None:
    if not 0 < command.most <= RECEIVED_MAX:
        return refuse(state.index, Refusal.INVALID, "receive_max_range", command.most, RECEIVED_MAX)
    if len(command.owner) > OWNER_LENGTH_MAX:
        return refuse(state.index, Refusal.INVALID, "owner_length", OWNER_LENGTH_MAX)
    return None


def _holds(delivery: Delivery, items: tuple[int, ...]) -> bool:
    return all(id_ in delivery.items for id_ in items)


def _stale_delivery(state: ClusterState, token: int) -> Refused:
    return refuse(state.index, Refusal.STALE_TOKEN, "stale_delivery", token)
