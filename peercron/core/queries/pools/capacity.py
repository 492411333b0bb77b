"""Limits on attempts that run at the same time: per job, per node, and per pool of jobs.

A run that finds its pool full waits in the pool's queue; see `queries.pools.queues`. The numbers of live attempts are
not replicated, because each member can count the attempts itself.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import CALLS_PER_UNSTARTED, NODE_RUNS_MAX, NODE_UNSTARTED_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.members import Member
from peercron.core.model.policies import Guarantee
from peercron.core.model.pools import format_rate
from peercron.core.model.runs import AttemptState, Run
from peercron.core.model.task_kinds import HttpTask, TcpTask
from peercron.core.queries.locks import is_first_in_lock_queue, waiter_id_of
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.pools.queues import rate_use, runs_ahead
from peercron.core.reasons import coded

#: Key prefixes in `count_all`. A prefix plus a member's id counts the member's attempts that have not started: _CALLS
#: for repeatable calls, and _PROCESSES for all others.
_PROCESSES, _CALLS = "\r", "\t"


def job_full(state: ClusterState, job: Job, run: Run) -> str:
    """Return why the run must wait for other runs of its job (`concurrency.per_job`), or "" if it need not wait."""
    most = job.definition.concurrency.per_job
    if not most or live_attempts_of(state, job.uid) < most:
        return ""
    return coded("job_full", most)


def per_node_of(state: ClusterState, definition: Definition) -> int:
    """Return the job's `concurrency.per_node`, or the default that its application has declared. 0: no limit."""
    if definition.concurrency.per_node or definition.for_each is None:
        return definition.concurrency.per_node
    job = state.jobs.get(state.job_uids.get(definition.key, ""))
    return job.default_per_node if job is not None else 0


def limit_on_node(state: ClusterState, definition: Definition, member: Member | None) -> int:
    """Return the job's `concurrency.per_node` for a node. Each attached process of an application counts as a node."""
    return per_node_of(state, definition) * (1 if member is None else max(1, member.processes))


def node_full(state: ClusterState, definition: Definition, member_id: str) -> str:
    """Return a reason if the member has reached the job's limit `concurrency.per_node`, or else ""."""
    if not per_node_of(state, definition):
        return ""
    most = limit_on_node(state, definition, find_node(state, member_id))
    uid = state.job_uids.get(definition.key, "")
    return coded("node_full", most) if live_attempts_of(state, uid, member_id) >= most else ""


def room_on(state: ClusterState, member_id: str) -> int:
    """Return how many more attempts the member can take now.

    A member is full while it has as many live attempts as its setting `runs_max` allows. It is also full while
    NODE_UNSTARTED_MAX of these attempts have not started. Without this second limit, a burst of attempts could keep a
    slow node so busy that its session expires. For the second limit, CALLS_PER_UNSTARTED HTTP or TCP calls count as one
    attempt.
    """
    if state.level not in rules.NODE_CAPACITY:
        return NODE_RUNS_MAX
    counts = attempt_counts(state)
    processes, calls = counts.get(_PROCESSES + member_id, 0), counts.get(_CALLS + member_id, 0)
    room = NODE_UNSTARTED_MAX - processes - calls // CALLS_PER_UNSTARTED
    if room <= 0:
        return 0
    places = places_left(state, member_id)
    return max(0, places) if places < room else room


def is_repeatable_call(run: Run) -> bool:
    """Return whether the run's attempts are HTTP or TCP calls that are made again if they are lost.

    A node can be assigned more of these calls at a time than other attempts. Calls with at_most_once do not qualify:
    if the node crashes, they are lost for good, even those that have not started.
    """
    definition = run.definition
    if definition is None or definition.guarantee is Guarantee.AT_MOST_ONCE:
        return False
    return isinstance(definition.task, (HttpTask, TcpTask))


def has_room_for(state: ClusterState, run_id: str, member_id: str) -> bool:
    """Return whether the member can take the run now.

    If the member has a queue of runs that wait for room, it takes only runs from this queue, and the first waiter of a
    lock. Otherwise runs with one lock could go from one queue to the other for ever, and none would start.
    """
    if not room_on(state, member_id):
        return False
    queue = state.room_queues.get(member_id)
    if queue is None or run_id in queue:
        return True
    return state.level in rules.LOCK_WAITERS_TAKE_ROOM and is_first_in_lock_queue(state, run_id)


def awaited_members(state: ClusterState, run_id: str) -> set[str]:
    """Return the ids of the members in whose queues the run waits for room, or its keys in `worker_queues`.

    The result may be out of date: an edit of the job, a health check or a limit per node can change which members the
    run should wait for.
    """
    members = {member_id for member_id, queue in state.room_queues.items() if run_id in queue}
    return members.union(state.awaited_workers.get(run_id, ()))


def places_left(state: ClusterState, member_id: str) -> int:
    """Return how many more attempts the member's setting `runs_max` allows.

    The result is negative if the setting was lowered below the number of live attempts.
    """
    member = find_node(state, member_id)
    most = NODE_RUNS_MAX if member is None else member.info.runs_max
    return most - len(state.live_attempts.get(member_id, ()))


def pool_full(state: ClusterState, job: Job, run: Run) -> str:
    """Return why the run must wait for its pool, or "" if the pool has room or the job has no pool."""
    name = job.definition.pool
    if not name:
        return ""
    size = state.pools.get(name)
    if size is None:
        return coded("pool_unknown", name)
    used, ahead = pool_use(state, name), runs_ahead(state, name, run)
    has_no_rank = state.level in rules.POOL_TURNS and state.level not in rules.POOL_ORDER
    if has_no_rank and (waiter_id_of(state, job, run) or awaited_members(state, run.id)):
        ahead = 0
    room = pool_room(state, name)
    if ahead < room:
        return ""
    if room < size - used:
        return coded("pool_rate", name, format_rate(state.pool_rates[name]))
    return coded("pool_full", name, used, size, ahead)


def pool_room(state: ClusterState, name: str) -> int:
    """Return how many more attempts the size and the rate of the pool allow now."""
    room = state.pools.get(name, 0) - pool_use(state, name)
    if (rate := state.pool_rates.get(name)) is not None:
        room = min(room, rate.count - rate_use(state, name, state.now_ms))
    return max(0, room)


def blocks_pool(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether the run is in its pool's queue although it has a place. It must start, or leave the queue."""
    is_queued = run.id in state.pool_lines.get(job.definition.pool, ()) and state.level in rules.POOL_ORDER
    return is_queued and not pool_full(state, job, run)


def pool_use(state: ClusterState, name: str) -> int:
    """Return the number of live attempts that count against the pool's size."""
    return attempt_counts(state).get(_pool_key(name), 0)


def live_attempts_of(state: ClusterState, job_uid: str, member_id: str = "") -> int:
    """Return the number of live attempts of a job on a member, or on all members if `member_id` is empty."""
    return attempt_counts(state).get(f"{job_uid}\n{member_id}" if member_id else job_uid, 0)


def occupy(state: ClusterState, run: Run, member_id: str) -> None:
    """Count one more attempt of the run on this member."""
    if state.occupied is not None:
        for key in _keys(run, member_id):
            state.occupied[key] = state.occupied.get(key, 0) + 1


def release(state: ClusterState, run: Run, member_id: str) -> None:
    """Stop counting the run's attempt on this member."""
    if state.occupied is not None:
        for key in _keys(run, member_id):
            _decrement(state.occupied, key)


def count_as_started(state: ClusterState, run: Run) -> None:
    """Stop counting the run's live attempt as unstarted. Call this before the attempt's state changes."""
    attempt = run.live_attempt
    if state.occupied is not None and attempt is not None and attempt.state is AttemptState.ASSIGNED:
        _decrement(state.occupied, _unstarted_key(run, attempt.member))


def count_all(state: ClusterState) -> dict[str, int]:
    """Count the live attempts of each job, node and pool, under the keys that `_keys` returns."""
    found: dict[str, int] = {}
    for member_id, held in state.live_attempts.items():
        for run_id in held:
            for key in _keys(state.runs[run_id], member_id):
                found[key] = found.get(key, 0) + 1
    return found


def attempt_counts(state: ClusterState) -> dict[str, int]:
    """Return the result of `count_all`, which `apply` keeps up to date from now on."""
    if state.occupied is None:
        state.occupied = count_all(state)
    return state.occupied


def _keys(run: Run, member_id: str) -> list[str]:
    keys = [run.job_uid, f"{run.job_uid}\n{member_id}"]
    if run.definition is not None and run.definition.pool:
        keys.append(_pool_key(run.definition.pool))
    if run.attempts and run.attempts[-1].state is AttemptState.ASSIGNED:
        keys.append(_unstarted_key(run, member_id))
    return keys


def _decrement(counts: dict[str, int], key: str) -> None:
    counts[key] -= 1
    if not counts[key]:
        del counts[key]


def _unstarted_key(run: Run, member_id: str) -> str:
    return (_CALLS if is_repeatable_call(run) else _PROCESSES) + member_id


def _pool_key(name: str) -> str:
    return f"\n{name}"
