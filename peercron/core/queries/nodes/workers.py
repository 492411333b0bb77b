"""Finds workers by name and by group, without examining the others."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator, Mapping, Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.node_filter import matches
from peercron.core.limits import FILTERS_KEPT_PER_GROUP
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member
from peercron.core.model.workers import Worker, WorkerIndex
from peercron.core.queries.pools.capacity import room_on


def worker_index(state: ClusterState) -> WorkerIndex:
    """Return the lookup tables of the workers. Callers must not change them."""
    if state.worker_index is None:
        state.worker_index = index_all(state)
    return state.worker_index


def index_all(state: ClusterState) -> WorkerIndex:
    """Build the lookup tables from the rows."""
    index = WorkerIndex()
    for worker in state.workers.values():
        add_to_index(state, index, worker)
    return index


def add_to_index(state: ClusterState, index: WorkerIndex, worker: Worker) -> None:
    index.by_name[worker.info.name] = worker.info.id
    index.unchecked[worker.info.id] = None
    insort(index.groups.setdefault(worker.group, []), worker.info.id)
    if gets_work(state, worker):
        insort(index.available.setdefault(worker.group, []), worker.info.id)


def remove_from_index(index: WorkerIndex, worker: Worker) -> None:
    del index.by_name[worker.info.name]
    index.unchecked.pop(worker.info.id, None)
    for table in (index.groups, index.available, index.with_room):
        _discard(table, worker)


def _discard(table: dict[str, list[str]], worker: Worker) -> None:
    ids = table.get(worker.group, [])
    at = bisect_left(ids, worker.info.id)
    if ids[at : at + 1] == [worker.info.id]:
        del ids[at]
        if not ids:
            del table[worker.group]


def with_room(state: ClusterState) -> Mapping[str, Sequence[str]]:
    """Return group -> sorted ids of its workers that get work and can take another attempt now."""
    index = worker_index(state)
    for worker_id in index.unchecked:
        worker = state.workers[worker_id]
        _discard(index.with_room, worker)
        if gets_work(state, worker) and room_on(state, worker_id):
            insort(index.with_room.setdefault(worker.group, []), worker_id)
    index.unchecked.clear()
    return index.with_room


def matching(state: ClusterState, group: str, where: str) -> Sequence[str]:
    """Return the sorted ids of the group's workers that match the filter, online or not."""
    index = worker_index(state)
    if group not in index.groups:
        return ()
    known = index.matching.setdefault(group, {})
    if where not in known:
        if len(known) >= FILTERS_KEPT_PER_GROUP:
            del known[next(iter(known))]
        known[where] = [each for each in index.groups[group] if matches(where, state.workers[each].info)]
    return known[where]


def match_again(index: WorkerIndex, worker: Worker, *, exists: bool) -> None:
    """Update the results of `matching`, after the worker has joined, gone, or described itself differently."""
    if worker.group not in index.groups:
        index.matching.pop(worker.group, None)
    for where, ids in index.matching.get(worker.group, {}).items():
        at = bisect_left(ids, worker.info.id)
        is_listed = ids[at : at + 1] == [worker.info.id]
        ids[at : at + is_listed] = [worker.info.id] if exists and matches(where, worker.info) else []


def gets_work(state: ClusterState, worker: Worker) -> bool:
    """Return whether the worker is online, and neither stopping nor drained nor removed."""
    return worker.open and not (worker.stopping or worker.removed or worker.info.id in state.drained)


def worker_named(state: ClusterState, name: str) -> Worker | None:
    """Return the worker with this name. No two workers have the same name."""
    return state.workers.get(worker_index(state).by_name.get(name, ""))


def workers_of(state: ClusterState, groups: Iterable[str]) -> list[Worker]:
    """Return all workers of these groups, group by group, in the order of their ids."""
    ids = worker_index(state).groups
    return [state.workers[worker_id] for group in groups for worker_id in ids.get(group, ())]


def nodes_for(state: ClusterState, definition: Definition) -> Sequence[Member]:
    """Return the nodes among which a job's nodes are found: the members, or the workers of the job's groups.

    If the job names its workers in `order` or `nodes`, only these are returned.
    """
    return list(each_node_for(state, definition))


def each_node_for(state: ClusterState, definition: Definition) -> Iterator[Member]:
    """Yield the nodes of `nodes_for`, for callers that need only the first ones."""
    if not definition.workers:
        return iter(state.members.values())
    if names := definition.order or definition.nodes:
        named = [worker_named(state, name) for name in names]
        return (worker for worker in named if worker is not None and worker.group in definition.workers)
    ids = worker_index(state).groups
    return (state.workers[worker_id] for group in definition.workers for worker_id in ids.get(group, ()))
