"""Cancels, reschedules and moves the items of a queue, as long as no receiver works on them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.lifecycle import withdraw_flow
from peercron.core.apply.queues.call_results import keep_cancellation
from peercron.core.apply.queues.message_queues import (
    add_to_queue,
    delay_of,
    delete_waiting_item,
    ensure_queue,
    next_place,
    no_queue,
    notify_departure,
    refused_queue,
)
from peercron.core.apply.queues.queue_deliveries import take_back_item
from peercron.core.apply.runs.runs import advance, begin_waiting_flows, end, update_waiting_runs
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.message_queues import CancelItem, MoveCalls, RescheduleItem
from peercron.core.limits import DELAY_MS_MAX, KEY_BYTES_MAX, NAME_LENGTH_MAX, REPLAYED_MAX
from peercron.core.model.flows import ALONE
from peercron.core.model.jobs import Job
from peercron.core.model.message_queues import Item
from peercron.core.model.runs import Run, RunState
from peercron.core.queries.queues.calls import CANCELLED, consumer_of, takes_items, target_of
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


# Hands the calls of a queue that has no job any more to another job, such as that of the renamed function.


@applies(MoveCalls)
def move_calls(state: ClusterState, command: MoveCalls) -> Verdict:
    """Move up to REPLAYED_MAX items to the end of the job's queue, with their ids and delays. Returns how many."""
    key = f"{command.namespace}/{command.name}"
    if key not in state.queues:
        return no_queue(state, key[: 2 * NAME_LENGTH_MAX + 1])
    job = state.jobs.get(state.job_uids.get(command.job_key, ""))
    if job is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_job", command.job_key[: 2 * NAME_LENGTH_MAX + 1])
    if refused := _refusal(state, key, job):
        return refused
    index = queue_index(state, key)
    moved = list(islice(index.items.values(), REPLAYED_MAX))
    if not moved:
        return Done(state.index, 0)
    queue = ensure_queue(state, *job.definition.queue.split("/"))
    for item in moved:
        del index.items[item.id]
        index.discard(item, state.now_ms)
        callee = item.callee and target_of(job.definition)
        add_to_queue(state, queue, replace(item, place=next_place(state), callee=callee))
        state.notify("call", key, str(item.id))
    if not index.items:
        del state.items[key]
    state.queues[key] = replace(state.queues[key], moved_to=queue.key)
    state.touch_queue(command.namespace, command.name)
    return Done(state.index, len(moved))


def _refusal(state: ClusterState, key: str, job: Job) -> Refused | None:
    if not takes_items(job):
        return refuse(state.index, Refusal.INVALID, "job_takes_no_calls", job.key)
    if (consumer := consumer_of(state, key)) is not None:
        return refuse(state.index, Refusal.CONFLICT, "queue_has_job", key, consumer.key)
    if in_flight := queue_index(state, key).in_flight:
        return refuse(state.index, Refusal.CONFLICT, "queue_in_flight", key, in_flight)
    return refused_queue(state, *job.definition.queue.split("/"))
