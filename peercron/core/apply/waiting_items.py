"""Cancels and reschedules single items of a queue, as long as no receiver has them."""

from __future__ import annotations

from peercron.core.apply.call_results import keep_cancellation
from peercron.core.apply.declaration import applies
from peercron.core.apply.message_queues import delay_of, delete_waiting_item, no_queue, notify_departure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.message_queues import CancelItem, RescheduleItem
from peercron.core.limits import DELAY_MS_MAX, KEY_BYTES_MAX, NAME_LENGTH_MAX
from peercron.core.model.message_queues import Item
from peercron.core.model.runs import RunState
from peercron.core.queries.calls import CANCELLED
from peercron.core.queries.queue_item_runs import queue_index
from peercron.core.queries.rewinds import set_now_ms
from peercron.core.row_copies import replace


@applies(CancelItem)
def cancel_item(state: ClusterState, command: CancelItem) -> Verdict:
    """Delete a waiting item. Returns its id, or None if no such item waits."""
    queue = f"{command.namespace}/{command.name}"
    item = _waiting_item(state, queue, command)
    if not isinstance(item, Item):
        return item
    delete_waiting_item(state, queue, item)
    keep_cancellation(state, queue, item)
    notify_departure(state, queue, item, RunState.CANCELLED, CANCELLED)
    return Done(state.index, item.id)


@applies(RescheduleItem)
def reschedule_item(state: ClusterState, command: RescheduleItem) -> Verdict:
    """Give a waiting item another delay. Returns its id, or None if no such item waits."""
    delay_ms = delay_of(state, command)
    if not 0 <= delay_ms <= DELAY_MS_MAX:
        return refuse(state.index, Refusal.INVALID, "delay_range", delay_ms, DELAY_MS_MAX)
    queue = f"{command.namespace}/{command.name}"
    item = _waiting_item(state, queue, command)
    if not isinstance(item, Item):
        return item
    if item.group:
        return refuse(state.index, Refusal.CONFLICT, "item_in_group", item.id)
    index = queue_index(state, queue)
    index.discard(item, state.now_ms)
    set_ms = set_now_ms(state, is_named=command.at_ms is not None and delay_ms > 0)
    index.items[item.id] = replace(item, not_before_ms=state.now_ms + delay_ms, delay_set_ms=set_ms)
    index.add(index.items[item.id], state.now_ms)
    state.touch_queue(command.namespace, command.name)
    return Done(state.index, item.id)


def _waiting_item(state: ClusterState, queue: str, command: CancelItem | RescheduleItem) -> Item | Verdict:
    """Return the item of the command, or else the command's result."""
    if max(len(command.namespace), len(command.name)) > NAME_LENGTH_MAX:
        return no_queue(state, queue[:NAME_LENGTH_MAX])
    if len(command.key.encode("utf-8", "surrogatepass")) > KEY_BYTES_MAX:
        return refuse(state.index, Refusal.INVALID, "item_key_length", KEY_BYTES_MAX)
    index = queue_index(state, queue)
    item = index.items.get(index.keys.get(command.key, 0) if command.key else command.id)
    return item if item is not None and not item.token else Done(state.index)
