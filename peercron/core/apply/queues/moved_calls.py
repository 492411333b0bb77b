"""Hands the calls of a queue that has no job any more to another job, such as that of the renamed function."""

from __future__ import annotations

from itertools import islice

from peercron.core.apply.declaration import applies
from peercron.core.apply.queues.message_queues import add_to_queue, ensure_queue, next_place, no_queue, refused_queue
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.message_queues import MoveCalls
from peercron.core.limits import NAME_LENGTH_MAX, REPLAYED_MAX
from peercron.core.model.jobs import Job
from peercron.core.queries.queues.calls import consumer_of, takes_items, target_of
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.row_copies import replace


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
