"""Stores and drops the rows of workers, and keeps their lookup tables up to date."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.alerts.worker_problems import note_faults
from peercron.core.apply.members.health_results import drop_results_about
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.model.workers import Worker
from peercron.core.queries.nodes.workers import add_to_index, match_again, remove_from_index, worker_named
from peercron.core.row_copies import replace


def store(state: ClusterState, worker: Worker) -> None:
    """Store the row of a worker. Also call this after the worker was drained or undrained."""
    before = state.workers.get(worker.info.id)
    state.workers[worker.info.id] = worker
    note_faults(state, before, worker)
    if state.worker_index is not None:
        if before is not None:
            remove_from_index(state.worker_index, before)
        add_to_index(state, state.worker_index, worker)
        if before is None or before.info != worker.info:
            match_again(state.worker_index, worker, exists=True)
    state.touch_worker(worker.info.id)
    state.touch_group(worker.group)


def rename_worker(state: ClusterState, name: str, why: str) -> None:
    """If a worker has this name, append `why` and the state index to its name, so that another node can have it."""
    worker = worker_named(state, name)
    if worker is None:
        return
    number = state.index
    while worker_named(state, free := _with_suffix(name, why, str(number))):
        number += 1
    store(state, replace(worker, info=replace(worker.info, name=free)))


def return_name(state: ClusterState, name: str) -> None:
    """Give a name that a member has given up back to the worker from which it was taken."""
    if state.level not in rules.WORKER_NAME_RETURN or worker_named(state, name) is not None:
        return
    if worker := next((each for each in state.workers.values() if has_lost_name(each, name)), None):
        store(state, replace(worker, info=replace(worker.info, name=name)))


def has_lost_name(worker: Worker, name: str) -> bool:
    """Return whether a member has taken this name from the worker. Its id begins with its first name."""
    info = worker.info
    is_renamed = info.name == _with_suffix(name, "worker", info.name.rpartition("-")[2])
    return is_renamed and not worker.removed and info.id.rpartition(".")[0] == name


def _with_suffix(name: str, why: str, number: str) -> str:
    suffix = f"-{why}-{number}"
    return name[: NAME_LENGTH_MAX - len(suffix)] + suffix


def forget_if_gone(state: ClusterState, worker_id: str) -> None:
    """Drop the rows of a removed or ephemeral worker if its session and its attempts have ended."""
    worker = state.workers.get(worker_id)
    if worker is None or worker.open or worker_id in state.live_attempts or not (worker.removed or worker.ephemeral):
        return
    state.touch_worker(worker_id)
    state.touch_group(worker.group)
    del state.workers[worker_id]
    if state.worker_index is not None:
        remove_from_index(state.worker_index, worker)
        match_again(state.worker_index, worker, exists=False)
    drop_results_about(state, worker_id)
    for table in (state.drained, state.wellness, state.lacking, state.node_code):
        table.pop(worker_id, None)
