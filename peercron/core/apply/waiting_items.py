"""Cancels and reschedules single items of a queue, as long as no receiver has begun to work on them."""

from __future__ import annotations

from peercron.core.apply.call_results import keep_cancellation
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.lifecycle import withdraw_flow
from peercron.core.apply.message_queues import delay_of, delete_waiting_item, no_queue, notify_departure
from peercron.core.apply.queue_deliveries import return_items, take_from_delivery
from peercron.core.apply.runs import advance, end, update_waiting_runs
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.message_queues import CancelItem, RescheduleItem
from peercron.core.limits import DELAY_MS_MAX, KEY_BYTES_MAX, NAME_LENGTH_MAX
from peercron.core.model.flows import ALONE
from peercron.core.model.message_queues import Item
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.queues.calls import CANCELLED
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.slots.rewinds import set_now_ms
from peercron.core.reasons import coded
from peercron.core.row_copies import replace


@applies(CancelItem)
def cancel_item(state: ClusterState, command: CancelItem) -> Verdict:
    """Delete a waiting item. Returns its id, or None if no such item waits."""
    queue = f"{command.namespace}/{command.name}"
    item = _waiting_item(state, queue, command)
    if not isinstance(item, Item):
        return item
    item = _taken_back(state, queue, item)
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
    item, index = _taken_back(state, queue, item), queue_index(state, queue)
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
    return item if item is not None and (not item.token or _run_before_pool(state, item)) else Done(state.index)


def _run_before_pool(state: ClusterState, item: Item) -> Run | None:
    """Return the run that has received the item, if it still waits for its first place in a pool."""
    run = state.runs.get(state.deliveries[item.token].owner.removeprefix("run ")) if item.token else None
    if run is None or run.delivery != item.token or run.attempts:
        return None
    return run if any(run.id in ranks for ranks in state.pool_ranks.values()) else None


def _taken_back(state: ClusterState, queue: str, item: Item) -> Item:
    """Return the item as it waits in its queue. A run that was created for it ends, and starts no later step."""
    run = _run_before_pool(state, item)
    if run is None:
        return item
    run = state.runs[run.id] = replace(run, delivery=0)
    return_items(state, queue, take_from_delivery(state, item.token, ()), "", unseen=True)
    if run.posted:
        update_waiting_runs(state, state.jobs[run.job_uid])
    else:
        alone = replace(run, flow=ALONE) if withdraw_flow(state, run) else run
        end(state, alone, RunState.CANCELLED, coded("cancelled_on_request"))
        advance(state, run.job_uid)
    state.touch(run.job_uid)
    return state.items[queue][item.id]
