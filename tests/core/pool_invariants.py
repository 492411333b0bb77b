"""Invariants of the ranks and rates of pools, and of the locks that runs wait for."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RATE_COUNT_MAX
from peercron.core.queries.locks import lock_of


def pool_violations(state: ClusterState) -> Iterator[str]:
    for name, ranks in state.pool_ranks.items():
        runs = [state.runs[run_id] for run_id in ranks if run_id in state.unplaced and run_id in state.runs]
        if len([run for run in runs if state.jobs[run.job_uid].definition.pool == name]) < max(1, len(ranks)):
            yield f"{list(ranks)} have ranks in pool {name}, but do not all wait for it"
        arrivals = [rank[2] for rank in ranks.values()]
        if arrivals != sorted(set(arrivals)):
            yield f"the arrivals at pool {name} do not ascend: {arrivals}"
        ordered, index = sorted((rank, run_id) for run_id, rank in ranks.items()), state.pool_indexes.get(name)
        queued = [entry for entry in ordered if entry[1] in state.pool_lines.get(name, ())]
        if index and index.ranks is ranks and (index.waiting.entries, index.queue.entries) != (ordered, queued):
            yield f"the index of pool {name} differs from its rows"
    for name, queue in state.pool_lines.items() if state.level in rules.POOL_ORDER else ():
        if not queue.keys() <= state.pool_ranks.get(name, {}).keys():
            yield f"a run in the queue of pool {name} has no rank"
    yield from _rates(state)
    for key, waiters in state.lock_waiters.items():
        for run in [state.runs.get(each.claim.run_id) for each in waiters.values() if each.is_run]:
            if run and run.job_uid in state.jobs and lock_of(state, state.jobs[run.job_uid], run) != key:
                yield f"run {run.id} waits for lock {key}, which it does not need"


def _rates(state: ClusterState) -> Iterator[str]:
    if not state.pool_grants.keys() | state.pool_starts.keys() <= state.pool_rates.keys() <= state.pools.keys():
        yield "starts are counted for a pool without a rate, or a rate has no pool"
    for name, grants in state.pool_grants.items():
        if not grants.items() <= {pair for held in state.live_attempts.values() for pair in held.items()}:
            yield f"the rate of pool {name} waits for an attempt that has ended"
    for name, starts in state.pool_starts.items():
        instants = [*starts.values(), state.now_ms]
        if instants != sorted(instants) or len(starts) > RATE_COUNT_MAX:
            yield f"the starts of pool {name} are too many, out of order, or in the future"
