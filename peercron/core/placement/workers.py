"""Placement on workers. A group can have thousands, so a run chooses among a few of them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import WORKERS_COMPARED
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member
from peercron.core.model.runs import Run
from peercron.core.placement.eligibility import ineligibility
from peercron.core.placement.missing_job_classes import lacks, refused
from peercron.core.queries.retries import hash_below
from peercron.core.queries.workers import with_room, worker_index


def takes_any_worker(definition: Definition) -> bool:
    """Return whether the job runs on workers, and does not name them."""
    return bool(definition.workers) and not (definition.nodes or definition.order)


def some_workers(state: ClusterState, definition: Definition, run: Run) -> list[Member]:
    """Return the eligible workers among which the run's next attempt is placed. Empty: no worker is eligible.

    These are the first WORKERS_COMPARED that have room, from a position that depends on the run. If none has room, a
    full one is returned. Workers that are suspect or lack the job's class come last, as among members.
    """
    if state.stage is not None and state.stage.ending:
        return []
    seed, available = f"{run.id}\n{len(run.attempts)}", worker_index(state).available

    def eligible(table: Mapping[str, Sequence[str]]) -> Iterator[Member]:
        return (each for each in ring(state, table, definition, seed) if not ineligibility(state, definition, each))

    def is_preferred(worker: Member) -> bool:
        return not (worker.suspect or lacks(state, run.definition or definition, worker) or refused(run, worker))

    found = list(islice(filter(is_preferred, eligible(with_room(state))), WORKERS_COMPARED))
    if not found:
        others = []
        for worker in eligible(available):
            if is_preferred(worker):
                found = [worker]
                break
            others.append(worker)
        found = found or others
    last = state.workers.get(run.attempts[-1].member) if run.attempts else None  # for `retry.on = "same_node"`
    is_missing = last is not None and all(each is not last for each in found)
    return list(chain(found, [last] if last and is_missing and not ineligibility(state, definition, last) else []))


def ring(
    state: ClusterState, table: Mapping[str, Sequence[str]], definition: Definition, seed: str
) -> Iterator[Member]:
    """Yield the workers that the table lists for the job's groups, from a position that depends only on the seed."""
    lists = [table.get(group, ()) for group in definition.workers]
    total = sum(map(len, lists))
    first = hash_below(seed, total) if total else 0
    for step in range(total):
        at = (first + step) % total
        for ids in lists:
            if at < len(ids):
                yield state.workers[ids[at]]
                break
            at -= len(ids)
