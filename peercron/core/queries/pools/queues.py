"""The queue and the rate of a pool. Higher priority comes first, then earlier arrival; repairs not yet begun are last.

A run gets its rank when it first needs a place. While it waits for something else, such as its lock or a node, it is
not in the queue, but keeps its rank. Below `rules.POOL_ORDER`, there are no ranks, and `pool_lines` has the order.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from operator import indexOf

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.pools import PoolIndex, Rank
from peercron.core.model.runs import Run
from peercron.core.queries.namespaces import namespace_of_resource
from peercron.core.queries.runs.lookups import live_runs


def priority_of(state: ClusterState, run: Run) -> int:
    """Return the priority of a live run: that of its job, plus that of its item."""
    delivery = state.deliveries.get(run.delivery)
    of_item = state.items[delivery.queue][delivery.items[0]].priority if delivery is not None else 0
    return priority_with_item(state, state.jobs[run.job_uid].definition, of_item)


def priority_with_item(state: ClusterState, definition: Definition, of_item: int) -> int:
    """Return the priority of a job's run for an item. In a shared pool, a team's items order only their own queue."""
    team = definition.queue.partition("/")[0] if of_item else ""
    is_shared = team in state.namespaces and namespace_of_resource(definition.pool) != team
    return definition.priority + (0 if is_shared and definition.pool else of_item)


def comes_last(state: ClusterState, run: Run) -> bool:
    """Return whether the run is a repair that has not begun, or such a shard of a repair.

    The shards do not give way if they must start together, or if another run of their job waits for their end.
    """
    whole = state.runs.get(run.parent, run)
    if run.attempts or not whole.is_repair or whole.barrier_by_ms:
        return False
    return not run.parent or all(each.is_repair for each in live_runs(state, run.job_uid))


def new_rank(state: ClusterState, name: str, priority: int, *, is_last: bool = False) -> Rank:
    """Return the rank of a run that arrives at the pool now."""
    ranks = state.pool_ranks.get(name)
    return is_last, -priority, next(reversed(ranks.values()))[2] + 1 if ranks else 0


def rank_of(state: ClusterState, name: str, run: Run) -> Rank:
    """Return the run's rank in the pool, or the one that it would get now."""
    known = state.pool_ranks.get(name, {}).get(run.id)
    return known or new_rank(state, name, priority_of(state, run), is_last=comes_last(state, run))


def pool_index(state: ClusterState, name: str) -> PoolIndex:
    """Return the sorted runs of a pool. The index is cached, and rebuilt if its table was replaced by another one."""
    ranks = state.pool_ranks.get(name)
    if ranks is None:
        return PoolIndex({}, ())
    index = state.pool_indexes.get(name)
    if index is None or index.ranks is not ranks:
        index = state.pool_indexes[name] = PoolIndex(ranks, state.pool_lines.get(name, ()))
    return index


def pool_queue(state: ClusterState, name: str) -> Iterator[str]:
    """Yield the ids of the runs that wait for the pool, the next one first."""
    return (run_id for _, run_id in pool_index(state, name).queue.entries)


def runs_ahead(state: ClusterState, name: str, run: Run) -> int:
    """Return how many runs in the pool's queue come before this one, which need not be in the queue."""
    queue = state.pool_lines.get(name)
    if queue is None:
        return 0
    if state.level not in rules.POOL_ORDER:
        return indexOf(queue, run.id) if run.id in queue else len(queue)
    return pool_index(state, name).queue.ahead_of(rank_of(state, name, run))


# The rate of a pool. An attempt counts from its grant until one period after its start was recorded.
#
# The real start lies between the grant and that record, however long the node stalls. So no period has more real starts
# than the rate says. If no start is recorded, the end of the attempt takes its place.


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
