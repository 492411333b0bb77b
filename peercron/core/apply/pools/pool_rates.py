"""Records the grants and starts that count against the rate of a pool; see `queries.pools.rates`."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import RATE_COUNT_MAX
from peercron.core.model.rates import Rate
from peercron.core.model.runs import AttemptState, Run
from peercron.core.queries.pools.rates import awaits_start, recent_starts, start_numbers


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
