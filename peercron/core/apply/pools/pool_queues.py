"""Runs join and leave the queues of their pools, and count against their rates; see `queries.pools.queues`."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import takewhile

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RATE_COUNT_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.pools import Rate
from peercron.core.model.runs import AttemptState, Run
from peercron.core.placement.shard_actions import SHARED
from peercron.core.queries.attempts.retries import start_delay
from peercron.core.queries.pools.capacity import job_full, pool_full
from peercron.core.queries.pools.queues import (
    awaits_start,
    comes_last,
    pool_index,
    priority_of,
    rank_of,
    recent_starts,
    start_numbers,
)
from peercron.core.queries.slots.admission import review_pending


def join_pool_queue(state: ClusterState, run: Run) -> None:
    """Put the run into its pool's queue if it waits for the pool. Otherwise remove it from the queue."""
    job = state.jobs[run.job_uid]
    if not job.definition.pool and state.level in rules.POOL_ORDER:
        return
    waits = not (start_delay(state, job, run) or job_full(state, job, run)) and bool(pool_full(state, job, run))
    if state.level in rules.POOL_ORDER:
        if give_rank(state, job, run):
            _set_queued(state, job.definition.pool, run.id, is_queued=waits and not review_pending(state, job, run))
    elif not waits:
        leave_pool_queue(state, run)
    elif run.id not in (queue := state.pool_lines.setdefault(job.definition.pool, {})):
        _join_before_repairs(state, queue, run)


def give_rank(state: ClusterState, job: Job, run: Run) -> bool:
    """Give a waiting run its rank, unless it has one. Returns False if it needs no place in a pool now."""
    name = job.definition.pool
    if not name or state.level not in rules.POOL_ORDER:
        return False
    if run.not_before_ms > state.now_ms or (not run.parent and (run.definition or job.definition).mode in SHARED):
        leave_pool_queue(state, run)
        return False
    ranks = state.pool_ranks.setdefault(name, {})
    if run.id not in ranks:
        rank = rank_of(state, name, run)
        pool_index(state, name).waiting.add(rank, run.id)
        ranks[run.id] = rank
    return True


def _set_queued(state: ClusterState, name: str, run_id: str, *, is_queued: bool) -> None:
    if is_queued == (run_id in state.pool_lines.get(name, ())):
        return
    index = pool_index(state, name)
    if is_queued:
        index.queue.add(index.ranks[run_id], run_id)
        state.pool_lines.setdefault(name, {})[run_id] = state.index
    else:
        index.queue.remove(index.ranks[run_id])
        _drop_from_queue(state, name, run_id)
    state.touch_pool(name)


def _drop_from_queue(state: ClusterState, name: str, run_id: str) -> None:
    del state.pool_lines[name][run_id]
    if not state.pool_lines[name]:
        del state.pool_lines[name]


def _join_before_repairs(state: ClusterState, queue: dict[str, int], run: Run) -> None:
    """Append the run to the queue. Unless it is a repair, it passes the repairs at the end that have not begun."""
    last = takewhile(lambda run_id: state.runs[run_id].is_repair and not state.runs[run_id].attempts, reversed(queue))
    repairs = [] if run.is_repair else [*last]
    queue[run.id] = state.index
    for run_id in reversed(repairs):
        queue[run_id] = queue.pop(run_id)
    state.touch_pool(state.jobs[run.job_uid].definition.pool)


def is_missing_in_pool_queue(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether the run must wait for its pool, but is not in the pool's queue yet."""
    pool = job.definition.pool
    return bool(pool_full(state, job, run)) and run.id not in state.pool_lines.get(pool, {})


def leave_pool_queue(state: ClusterState, run: Run) -> None:
    """Remove the run from any pool's queue, and drop its rank. The runs behind it may then start."""
    pools = state.pool_ranks or state.pool_lines
    for name in [name for name in pools if run.id in pools[name]] if pools else ():
        if name not in state.pool_ranks:
            _drop_from_queue(state, name, run.id)
            state.touch_pool(name)
            continue
        _set_queued(state, name, run.id, is_queued=False)
        index = pool_index(state, name)
        index.waiting.remove(index.ranks.pop(run.id))
        if not index.ranks:
            del state.pool_ranks[name], state.pool_indexes[name]


def rank_again(state: ClusterState, job: Job, runs: Iterable[Run]) -> None:
    """Give these runs of the job their present ranks. Those that have a rank keep their arrival."""
    name = job.definition.pool
    for run in [run for run in runs if run.id in state.unplaced and give_rank(state, job, run)]:
        is_last, _, arrival = state.pool_ranks[name][run.id]
        state.pool_ranks[name][run.id] = (is_last and comes_last(state, run), -priority_of(state, run), arrival)
    state.pool_indexes.pop(name, None)
    state.touch_pool(name)


def rank_waiting_runs(state: ClusterState) -> None:
    """Give ranks to the runs that began to wait below `rules.POOL_ORDER`. Those in a queue arrive in its order."""
    queued = {run_id: name for name, queue in state.pool_lines.items() for run_id in queue}
    state.pool_lines = {}
    for run_id in [*(run_id for run_id in state.unplaced if run_id not in queued), *queued]:
        run = state.runs[run_id]
        if give_rank(state, state.jobs[run.job_uid], run) and run_id in queued:
            _set_queued(state, queued[run_id], run_id, is_queued=True)


# Records the grants and starts that count against the rate of a pool; see `queries.pools.queues`.


def store_rate(state: ClusterState, name: str, rate: Rate | None) -> None:
    """Set or remove the pool's rate. A first rate also counts the attempts that are granted, but have not started."""
    if rate is None:
        for table in (state.pool_rates, state.pool_grants, state.pool_starts):
            table.pop(name, None)
        return
    is_first, state.pool_rates[name] = name not in state.pool_rates, rate
    for held in state.live_attempts.values() if is_first else ():
        for run in map(state.runs.__getitem__, held):
            if _pool_of(run) == name and run.attempts[-1].state is not AttemptState.STARTED:
                count_grant(state, run)


def count_grant(state: ClusterState, run: Run) -> None:
    """Count the run's new attempt against the rate of its pool, if there is one."""
    if state.pool_rates and (name := _pool_of(run)) in state.pool_rates:
        state.pool_grants.setdefault(name, {})[run.id] = run.attempts[-1].token
        state.touch_pool(name)


def count_start(state: ClusterState, run: Run) -> None:
    """Begin the period of the run's attempt, which has started or ended. A second call does nothing."""
    if not state.pool_grants or not awaits_start(state, run):
        return
    name = _pool_of(run)
    del state.pool_grants[name][run.id]
    if not state.pool_grants[name]:
        del state.pool_grants[name]
    numbers, kept = start_numbers(state, name), min(recent_starts(state, name, state.now_ms), RATE_COUNT_MAX - 1)
    starts = state.pool_starts.setdefault(name, {})
    for number in numbers[: len(numbers) - kept]:
        del starts[number]
    starts[numbers.stop] = state.now_ms
    state.touch_pool(name)


def keep_starts(state: ClusterState, restored: ClusterState) -> None:
    """Give a restored state the starts since its snapshot, so that a restore gives no new allowance."""
    for name in restored.pool_rates:
        earlier = list(restored.pool_starts.get(name, {}).values())
        later = [at_ms for at_ms in state.pool_starts.get(name, {}).values() if not earlier or at_ms > earlier[-1]]
        if later:
            restored.pool_starts[name] = dict(enumerate([*earlier, *later][-RATE_COUNT_MAX:]))


def _pool_of(run: Run) -> str:
    return run.definition.pool if run.definition is not None else ""
