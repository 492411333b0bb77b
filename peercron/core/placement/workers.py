"""Placement on workers. A group can have thousands, so a run chooses among a few of them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import WORKERS_COMPARED
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member
from peercron.core.model.runs import Run
from peercron.core.placement.eligibility import ineligibility
from peercron.core.placement.missing_job_classes import lacks, refused
from peercron.core.queries.attempts.retries import hash_below
from peercron.core.queries.nodes.workers import matching, with_room, worker_index
from peercron.core.queries.pools.capacity import room_on


def takes_any_worker(definition: Definition) -> bool:
    """Return whether the job runs on workers, and does not name them."""
    return bool(definition.workers) and not (definition.nodes or definition.order or definition.together_on)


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

    free = (each for each in eligible(with_room(state)) if room_on(state, each.info.id))
    found = list(islice(filter(is_preferred, free), WORKERS_COMPARED))
    if not found:
        others = []
        for worker in eligible(available):
            if is_preferred(worker):
                found = [worker]
                break
            others.append(worker)
        found = found or others
    last = state.workers.get(run.attempts[-1].member) if run.attempts else None  # for `retry.on = "same_node"`
    if last is not None and last not in found and not ineligibility(state, definition, last):
        found.append(last)
    return found


def ring(
    state: ClusterState, table: Mapping[str, Sequence[str]], definition: Definition, seed: str
) -> Iterator[Member]:
    """Yield the workers that the table lists for the job's groups, from a position that depends only on the seed.

    If fewer workers of a group match the job's `where`, yield these instead. So the caller must check each worker.
    """
    lists = [table.get(group, ()) for group in definition.workers]
    if where := definition.where:
        lists = [
            min(ids, matching(state, group, where), key=len)
            for group, ids in zip(definition.workers, lists, strict=True)
        ]
    total = sum(map(len, lists))
    first = hash_below(seed, total) if total else 0
    for step in range(total):
        at = (first + step) % total
        for ids in lists:
            if at < len(ids):
                yield state.workers[ids[at]]
                break
            at -= len(ids)
