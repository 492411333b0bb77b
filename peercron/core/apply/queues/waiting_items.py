"""Cancels and reschedules single items of a queue, as long as no receiver works on them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.lifecycle import withdraw_flow
from peercron.core.apply.queues.call_results import keep_cancellation
from peercron.core.apply.queues.message_queues import delay_of, delete_waiting_item, no_queue, notify_departure
from peercron.core.apply.queues.queue_deliveries import take_back_item
from peercron.core.apply.runs.runs import advance, begin_waiting_flows, end, update_waiting_runs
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
    with _taken_back(state, queue, item) as waiting:
        delete_waiting_item(state, queue, waiting)
        keep_cancellation(state, queue, waiting)
        notify_departure(state, queue, waiting, RunState.CANCELLED, CANCELLED)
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
    with _taken_back(state, queue, item) as waiting:
        index = queue_index(state, queue)
        index.discard(waiting, state.now_ms)
        set_ms = set_now_ms(state, is_named=command.at_ms is not None and delay_ms > 0)
        index.items[item.id] = replace(waiting, not_before_ms=state.now_ms + delay_ms, delay_set_ms=set_ms)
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
    return item if item is not None and (not item.token or _waiting_run(state, item)) else Done(state.index)


def _waiting_run(state: ClusterState, item: Item) -> Run | None:
    """Return the run that has received the item, if it waits for an attempt."""
    run = state.runs.get(state.deliveries[item.token].owner.removeprefix("run ")) if item.token else None
    if run is None or run.delivery != item.token:
        return None
    if state.level in rules.CANCELLABLE_WAITS:
        return run if run.state is RunState.QUEUED else None
    return run if not run.attempts and any(run.id in ranks for ranks in state.pool_ranks.values()) else None


@contextmanager
def _taken_back(state: ClusterState, queue: str, item: Item) -> Iterator[Item]:
    """Yield the item as it waits in its queue. A run that was created for it ends, and starts no later step.

    The run ends after the block, because the next run may start then, and must not take a cancelled or delayed item.
    """
    run, ends_last = _waiting_run(state, item), state.level in rules.CANCELLABLE_WAITS
    if run is None:
        yield item
        return
    emptied = state.runs[run.id] = replace(run, delivery=0, not_before_ms=0 if run.attempts else run.not_before_ms)
    take_back_item(state, run)
    if run.posted:
        update_waiting_runs(state, state.jobs[run.job_uid])
    elif not ends_last:
        _end_alone(state, emptied)
    state.touch(run.job_uid)
    yield state.items[queue][item.id]
    if ends_last and not run.posted:
        _end_alone(state, emptied)
        begin_waiting_flows(state, run.job_uid)


def _end_alone(state: ClusterState, run: Run) -> None:
    alone = replace(run, flow=ALONE) if withdraw_flow(state, run) else run
    end(state, alone, RunState.CANCELLED, coded("cancelled_on_request"))
    advance(state, run.job_uid)
