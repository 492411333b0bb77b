"""The rate of a pool. An attempt counts from its grant until one period after its start was recorded.

The real start lies between the grant and that record, however long the node stalls. So no period has more real starts
than the rate says. If no start is recorded, the end of the attempt takes its place.
"""

from __future__ import annotations

from bisect import bisect_right

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run


def awaits_start(state: ClusterState, run: Run) -> bool:
    """Return whether the run's attempt counts against a rate, and is not known to have started."""
    return run.definition is not None and run.id in state.pool_grants.get(run.definition.pool, ())


def start_numbers(state: ClusterState, name: str) -> range:
    """Return the keys of the pool's `pool_starts`."""
    starts = state.pool_starts.get(name, {})
    end = next(reversed(starts), -1) + 1
    return range(end - len(starts), end)


def recent_starts(state: ClusterState, name: str, now_ms: int) -> int:
    """Return how many starts were recorded in the last period. The pool must have a rate."""
    numbers, starts = start_numbers(state, name), state.pool_starts.get(name, {})
    return len(numbers) - bisect_right(numbers, now_ms - state.pool_rates[name].period_ms, key=starts.__getitem__)


def rate_use(state: ClusterState, name: str, now_ms: int) -> int:
    """Return how many attempts count against the pool's rate, or 0 if it has none."""
    if name not in state.pool_rates:
        return 0
    return len(state.pool_grants.get(name, ())) + recent_starts(state, name, now_ms)


def rate_room_ms(state: ClusterState, name: str, ahead: int) -> int | None:
    """Return the instant from which the pool's rate allows `ahead + 1` further starts.

    Returns None if that instant depends on starts that are not recorded yet.
    """
    rate, numbers = state.pool_rates[name], start_numbers(state, name)
    may_stay = rate.count - len(state.pool_grants.get(name, ())) - ahead - 1
    if may_stay < 0:
        return None
    return state.pool_starts[name][numbers[-1 - may_stay]] + rate.period_ms if may_stay < len(numbers) else 0


def next_start_ms(state: ClusterState, name: str, now_ms: int, ahead: int = 0) -> int:
    """Return the earliest instant, from `now_ms` on, at which the rate lets a run start behind `ahead` other runs."""
    rate = state.pool_rates.get(name)
    if rate is None:
        return now_ms
    periods, position = divmod(ahead, rate.count)
    room_ms = rate_room_ms(state, name, position)
    return (now_ms + rate.period_ms if room_ms is None else max(now_ms, room_ms)) + periods * rate.period_ms
