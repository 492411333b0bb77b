"""Gives the turn of a run to the most urgent item of its job.

A run takes its item when it is created. It may then wait for its lock, a node or an earlier flow, and their queues know
no priorities. So a run that has not begun only keeps a turn, and exchanges its item when it starts.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.pools.pool_queues import rank_again
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.message_queues import Item, rank_of_item
from peercron.core.model.runs import Run, RunState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.queries.queues.calls import callee_mismatch
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.row_copies import replace


def take_most_urgent_item(state: ClusterState, job: Job, run: Run) -> Run | None:
    """Exchange the item of a starting run for the job's most urgent item. Returns the run's new row.

    The most urgent item is the next item of the queue, or the item of another waiting run. Returns None if the run
    keeps its item.
    """
    if not run.delivery or state.level not in rules.URGENT_ITEMS or (own := _free_item_of(state, job, run)) is None:
        return None
    index = queue_index(state, job.definition.queue)
    held = [(item, each) for each in live_runs(state, job.uid) if (item := _free_item_of(state, job, each)) is not None]
    first, holder = min(held, key=lambda pair: rank_of_item(pair[0]))
    head = None if job.paused else index.next
    if head is not None and rank_of_item(head) < rank_of_item(first) and _fits_any_run(job, head):
        index.take()
        first = replace(head, attempts=head.attempts + 1)
        index.items[own.id] = replace(own, token=0, attempts=own.attempts - 1)
        index.give_back(index.items[own.id], state.now_ms)
    elif holder.id == run.id:
        return None
    else:
        holder = _hand_over(state, job, own, holder)
        if job.definition.pool:
            rank_again(state, job, [holder])
    state.touch_queue(*job.definition.queue.split("/"))
    state.touch(job.uid)
    return _hand_over(state, job, first, run)


def with_progress(job: Job, run: Run, item: Item) -> Run:
    """Return a run without attempts, with what the earlier runs of its call have left."""
    progress = item.progress if isinstance(job.definition.task, ClassTask) else None
    if progress is None:
        return replace(run, checkpoint=b"", failed_on=()) if run.checkpoint or run.failed_on else run
    return replace(run, checkpoint=progress.checkpoint, failed_on=progress.failed_on)


def _free_item_of(state: ClusterState, job: Job, run: Run) -> Item | None:
    """Return the item of a run that has not begun, if the job's other waiting runs could take that item instead."""
    delivery = state.deliveries.get(run.delivery)
    if delivery is None or delivery.queue != job.definition.queue or run.state is not RunState.QUEUED:
        return None
    if run.attempts or run.definition is not None or run.posted or run.is_repair or run.stays_on:
        return None
    item = state.items.get(delivery.queue, {}).get(delivery.items[0])  # a purge deletes the items before the deliveries
    return item if item is not None and _fits_any_run(job, item) else None


def _fits_any_run(job: Job, item: Item) -> bool:
    """Return False for the item of one of the job's slots, of a single node, or of another function."""
    return not (item.key.startswith(f"{job.uid}/") or item.stays_on or callee_mismatch(job, item))


def _hand_over(state: ClusterState, job: Job, item: Item, run: Run) -> Run:
    """Put an item into the delivery of a run, and return the run's new row.

    If the item became due after the run's slot, the slot moves forward to that time.
    """
    delivery = state.deliveries[run.delivery]
    state.deliveries[run.delivery] = replace(delivery, items=(item.id,))
    state.items[delivery.queue][item.id] = replace(item, token=run.delivery)
    slot_ms = max(run.slot_ms, min(state.now_ms, max(item.put_ms, item.not_before_ms)))
    if (flow := state.flows.get(run.id)) is not None:
        state.flows[flow.id] = replace(flow, slot_ms=slot_ms, created_ms=max(flow.created_ms, slot_ms))
    state.runs[run.id] = with_progress(job, replace(run, slot_ms=slot_ms), item)
    return state.runs[run.id]
