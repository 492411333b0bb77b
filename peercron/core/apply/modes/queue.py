"""Mode queue: a slot puts an item into the job's queue, and the receiver of the item does the work of the run.

    admit ─▶ QUEUED, its item in the queue ─▶ RUNNING, received by a node of the job ─▶ done: ended_runs and ledger
                  │        ▲                         │
                  │        └── returned ─────────────┤
                  │                                  └─ max_attempts reached: run fails, item becomes a dead letter
                  └─▶ received by a consumer outside the job, which acks it (done) or returns it

The item's unique key is the run's id, so each slot has one item and one outcome. One command creates the run and its
item, and one command ends both. Only a repair, and a run that waits for earlier flows, get their items at their turn.

Unless the job's overlap is `allow`, all items of the job belong to one group. The queue then delivers an item only when
the item before it has left the queue. This order also applies to consumers outside the job.
"""

from __future__ import annotations

from peercron.core.apply.queues.message_queues import add_item, delete_waiting_item
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refused
from peercron.core.commands.message_queues import PutItem
from peercron.core.model.jobs import Job
from peercron.core.model.message_queues import Item
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import Run
from peercron.core.queries.queues.item_runs import payload_of, posted_run, queue_index, slot_of_item, waits_in_queue
from peercron.core.queries.slots.admission import has_begun, is_unreviewed
from peercron.core.reasons import coded, stored
from peercron.core.row_copies import replace


def put_item_for_run(state: ClusterState, job: Job, run: Run, *, delay_ms: int = 0) -> str:
    """Put an item for a live run into the job's queue. Returns "" on success, or the reason for the failure."""
    key = job.definition.queue
    namespace, _, name = key.partition("/")
    group = "" if job.definition.overlap is Overlap.ALLOW else job.uid
    priority = -1 if run.is_repair and not group else 0  # the items of slots go before those of repairs
    state.runs[run.id] = replace(run, posted=key)
    if run.is_repair and not run.origin:
        _drop_former_items(state, key, run)
    put = PutItem(namespace, name, payload_of(run), key=run.id, priority=priority, group=group, delay_ms=delay_ms)
    item = add_item(state, put)
    if isinstance(item, Refused):
        return coded("item_refused", key, item.detail)
    if item not in queue_index(state, key).items:
        return coded("item_done_before", key, item)
    note_on_run(state, key, queue_index(state, key).items[item], coded("item_waits", item, key))
    update_hold(state, state.runs[run.id])
    return ""


def update_hold(state: ClusterState, run: Run) -> None:
    """Keep the run's item from all consumers while a review of its backfill may skip the run. Otherwise release it."""
    if not (run.posted and run.is_repair):
        return
    index, is_held = queue_index(state, run.posted), is_unreviewed(state, run) and not has_begun(run)
    item = index.items.get(index.keys.get(run.id, 0))
    if item is not None and item.is_held != is_held:
        index.update(replace(item, is_held=is_held), state.now_ms)
        state.touch_queue(*run.posted.split("/"))


def _drop_former_items(state: ClusterState, queue_key: str, repair: Run) -> None:
    """Delete the dead letters of the repair's slot, also replayed ones that wait. The repair does their work."""
    queue = state.queues.get(queue_key)
    for key in (queue_key, f"{queue.namespace}/{queue.dead_letter_name}") if queue is not None else ():
        waiting = [item for item in state.items.get(key, {}).values() if item.key and not item.token]
        for item in waiting:
            if slot_of_item(state, repair.job_uid, item) == repair.slot_ms:
                delete_waiting_item(state, key, item)


def note_on_run(state: ClusterState, queue_key: str, item: Item, where: str) -> None:
    """If a run waits for the item, set the run's `reason` to `where`, a text that tells users where the item is."""
    run = posted_run(state, queue_key, item)
    if run is not None and waits_in_queue(run):
        state.runs[run.id] = replace(run, reason=stored(state.level, where))
