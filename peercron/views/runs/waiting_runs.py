"""Why a run waits for its pool, its lock or its node, and when it can start at the earliest.

The stored reason of a run tells how things were when it began to wait. Queues move on without changing it.
"""

from __future__ import annotations

import math
from datetime import UTC, datetime
from itertools import islice
from typing import Final, NamedTuple

from peercron.access.sight import sight_of
from peercron.core import placement
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import INSTANT_MS_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.locks import Claim
from peercron.core.model.pools import format_rate
from peercron.core.model.runs import Run, RunState
from peercron.core.names import short_name
from peercron.core.part_names import part_name
from peercron.core.queries.locks import FOREIGN_HOLDER, lock_of, lock_taken, namespace_of_claim, waiter_id_of
from peercron.core.queries.pools.capacity import pool_room, pool_use
from peercron.core.queries.pools.queues import next_start_ms, priority_of, priority_with_item, rate_use, runs_ahead
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.reasons import code_of, coded, words
from peercron.core.row_copies import replace
from peercron.units import counted
from peercron.views.teams.team_advice import whom_to_ask

LOCK_CODES: Final = ("lock_held", "lock_queue", "lock_delayed")
#: To estimate when a queue's last item can start, only the priorities of this many items are examined. So the estimate
#: is a lower bound: further items could only make it later.
EXAMINED_MAX: Final = 1_000


class Wait(NamedTuple):
    """The obstacle of a waiting run. It has either `pool` or `lock`."""

    code: str
    sentence: str
    pool: str = ""
    #: In the pool's queue. The next run has 1.
    position: int = 0
    priority: int = 0
    #: The rate allows no earlier start, unless runs ahead leave the queue. None: no rate delays the run.
    earliest_ms: int | None = None
    lock: str = ""
    holder: str = ""


def wait_of(state: ClusterState, run: Run, now_ms: int = 0) -> Wait | None:
    """Return how a run or a shard waits for its pool or its lock now, or None if it waits for neither."""
    job = state.jobs.get(run.job_uid) if run.state is RunState.QUEUED else None
    if job is None or not (name := obstacle_of(state, job, run)):
        return None
    if name == job.definition.pool:
        return _wait_for_pool(state, name, run, max(now_ms, state.now_ms))
    return _wait_for_lock(state, job, run)


def obstacle_of(state: ClusterState, job: Job, run: Run) -> str:
    """Return the name of the pool or the key of the lock that a live run waits for, or "". Cheaper than `wait_of`."""
    pool = job.definition.pool
    if pool in state.pools and run.id in state.pool_lines.get(pool, ()):
        return pool
    if not job.definition.lock or run.state is not RunState.QUEUED:
        return ""
    return lock_of(state, job, run) if code_of(run.reason) in LOCK_CODES or waiter_id_of(state, job, run) else ""


def coded_reason(state: ClusterState, run: Run) -> str:
    """Return the run's stored reason, unless the run now waits for the node whose disk it has filled."""
    job = state.jobs.get(run.job_uid) if run.stays_on and run.state is RunState.QUEUED else None
    return (job is not None and placement.wait_for_filled_disk(state, job, run)) or run.reason


def present_reason(state: ClusterState, run: Run, now_ms: int = 0) -> str:
    """Return the sentence of `wait_of`, or else that of `coded_reason`."""
    if (wait := wait_of(state, run, now_ms)) is not None:
        return wait.sentence
    if code_of(run.reason) == "pool_unknown" and (job := state.jobs.get(run.job_uid)) is not None:
        return words(run.reason) + whom_to_ask(state, job.key, job.definition.pool)
    return words(coded_reason(state, run))


def _wait_for_pool(state: ClusterState, name: str, run: Run, now_ms: int) -> Wait:
    size, used, rate = state.pools[name], pool_use(state, name), state.pool_rates.get(name)
    ahead, priority = runs_ahead(state, name, run), priority_of(state, run)
    start_ms = min(next_start_ms(state, name, now_ms, ahead), INSTANT_MS_MAX)
    earliest_ms = start_ms if start_ms > now_ms and size else None
    if rate and earliest_ms and rate.count - rate_use(state, name, now_ms) < size - used:
        reason, more = coded("pool_rate", name, format_rate(rate)), f"; position {ahead + 1:,} in its queue"
    elif used + ahead >= size:
        reason = coded("pool_full", name, used, size, ahead)
        more = f"; rate {format_rate(rate)}" if rate and earliest_ms else ""
    else:
        reason, more = coded("waits_for_grant"), ""
    when = f"not before {_in_utc(earliest_ms)}, as " if earliest_ms else ""
    sentence = f"{when}{words(reason)}{more}" + (f"; priority {priority}" if priority else "")
    return Wait(code_of(reason), sentence, pool=name, position=ahead + 1, priority=priority, earliest_ms=earliest_ms)


def _wait_for_lock(state: ClusterState, job: Job, run: Run) -> Wait:
    key, reason = lock_of(state, job, run), lock_taken(state, job, run) or coded("waits_for_grant")
    claim = next((each.claim for each in reversed(state.lock_grants.get(key, {}).values()) if not each.free_ms), None)
    code, sentence = code_of(reason), words(reason)
    if claim is None:
        return Wait(code, sentence, lock=key)
    holder = visible_claim(state, key, claim).owner
    if code == "lock_held":
        sentence = words(coded("lock_held", key, holder))
    sentence += f"; it is held by {holder}" if code == "lock_queue" else ""
    return Wait(code, sentence, lock=key, holder=holder)


def visible_claim(state: ClusterState, key: str, claim: Claim) -> Claim:
    """Return a claim on a lock, without its owner if the reader does not see that."""
    is_seen = sight_of(state).key(namespace_of_claim(state, key, claim))
    return claim if is_seen else replace(claim, owner=FOREIGN_HOLDER, client=0, run_id="")


def reason_of_items(state: ClusterState, job: Job, now_ms: int = 0) -> str:
    """Return how the job's pool holds up the items of its queue, or "" if it does not."""
    name, now_ms = job.definition.pool, max(now_ms, state.now_ms)
    if name not in state.pools:
        return ""
    items, room = queue_index(state, job.definition.queue), pool_room(state, name)
    # While the pool has room, an item behind another item of its group waits for that item, not for the pool.
    ready = items.ready if room else due_items(state, job.definition.queue)
    if ready <= room:
        return ""
    sentence = f"{counted(ready, 'item waits', 'items wait')} for pool {name} of job {short_name(job.key)}"
    # The ready items follow the job's queued runs, unless they all have a higher priority.
    queued = [state.runs[each] for each in state.live_runs.get(job.uid, ()) if each in state.pool_lines.get(name, ())]
    oldest = (item for item in islice(items.items.values(), EXAMINED_MAX) if item.group not in items.delayed_groups)
    due = (item.priority for item in oldest if not item.token and item.not_before_ms <= now_ms)
    lowest = min((priority_with_item(state, job.definition, each) for each in due), default=math.inf)
    ahead = max((runs_ahead(state, name, run) + 1 for run in queued if priority_of(state, run) >= lowest), default=0)
    last_ms = min(next_start_ms(state, name, now_ms, ahead + ready - 1), INSTANT_MS_MAX)
    if last_ms > now_ms and state.pools[name]:
        rate = format_rate(state.pool_rates[name])
        return f"{sentence}; at its rate of {rate}, the last one cannot start before {_in_utc(last_ms)}"
    return sentence


def due_items(state: ClusterState, queue: str) -> int:
    """Return how many items wait in a queue, without the delayed ones and those behind them."""
    items = queue_index(state, queue)
    return items.ready + items.behind - items.delayed_groups.behind


def items_before_pool(state: ClusterState, name: str) -> int:
    """Return how many items wait for a pool in the queues of its jobs, which take only few of them as runs."""
    jobs = (state.jobs[uid] for uid in {state.runs[each].job_uid for each in state.pool_lines.get(name, ())})
    return sum(due_items(state, queue) for queue in {job.definition.queue for job in jobs if not job.paused} if queue)


def reason_of_groups(state: ClusterState, queue: str) -> str:
    """Return how delayed items hold up the others of their groups, or "" if none does."""
    index = queue_index(state, queue)
    if (first := index.next_blocking) is None:
        return ""
    behind, others = index.delayed_groups.behind_in(first.group), len(index.delayed_groups) - 1
    items = f"{counted(behind, 'item')} of group {part_name(first.group)} {'waits' if behind == 1 else 'wait'}"
    more = f"; {counted(others, 'more group waits', 'more groups wait')} like this" if others else ""
    return f"{items} behind item {first.id}, which is delayed until {_in_utc(first.not_before_ms)}{more}"


def _in_utc(at_ms: int) -> str:
    return f"{datetime.fromtimestamp(at_ms // 1000, UTC):%Y-%m-%d %H:%M:%S} UTC"
