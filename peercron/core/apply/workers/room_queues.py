"""Runs that wait until a worker has room.

A run that any worker of a group may take waits in the one queue of this group. A run for particular workers waits in
their queues. A worker with room also takes runs that have not waited, because the first ones may not be meant for it.
"""

from __future__ import annotations

from itertools import islice

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import ROOM_TRIES_MAX
from peercron.core.model.workers import Worker, queue_of_group


def wait_for_workers(state: ClusterState, run_id: str, keys: tuple[str, ...]) -> None:
    """Put the run into these queues, where it keeps its position, and remove it from all other queues of workers."""
    for key in state.awaited_workers.get(run_id, ()):
        if key not in keys:
            del state.worker_queues[key][run_id]
            if not state.worker_queues[key]:
                del state.worker_queues[key]
            state.touch_worker_queue(key)
    for key in keys:
        state.worker_queues.setdefault(key, {}).setdefault(run_id, state.index)
    if keys:
        state.awaited_workers[run_id] = keys
    else:
        state.awaited_workers.pop(run_id, None)


def first_waiting(state: ClusterState, worker: Worker) -> list[str]:
    """Return the ROOM_TRIES_MAX runs that have waited longest for the worker or for its group."""
    queues = [state.worker_queues.get(key, {}) for key in (worker.info.id, queue_of_group(worker.group))]
    first = [entry for queue in queues for entry in islice(queue.items(), ROOM_TRIES_MAX)]
    return [run_id for run_id, _ in sorted(first, key=lambda entry: entry[1])[:ROOM_TRIES_MAX]]
