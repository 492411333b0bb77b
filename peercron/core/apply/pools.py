"""Pools: limits on the live attempts of all jobs in a pool, with a queue for the runs that wait."""

from __future__ import annotations

from itertools import islice, takewhile

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.limits import POOLS_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.rates import NO_RATE, Rate, format_rate
from peercron.core.model.resources import DeclaredPool, resource_key
from peercron.core.model.runs import Run
from peercron.core.names import is_valid_name
from peercron.core.preconditions import refusal_of_existence
from peercron.core.queries.capacity import job_full, pool_full, pool_use
from peercron.core.queries.retries import start_delay
from peercron.core.validation.resources import flaw_of_rate, flaw_of_size


@applies(SetPool)
def set_pool(state: ClusterState, command: SetPool) -> Verdict:
    """Create or resize a pool. Returns its size. If the pool now has room, the planner starts waiting runs."""
    if not is_valid_name(command.name):
        return refuse(state.index, Refusal.INVALID, "invalid_resource_name", command.name)
    exists = command.name in state.pools
    if refused := refusal_of_existence(state, "pool", command.name, if_exists=command.if_exists, exists=exists):
        return refused
    rate = None if command.rate == NO_RATE else command.rate or state.pool_rates.get(command.name)
    if problem := flaw_of_size(command.size) or flaw_of_rate(rate):
        return Refused(state.index, Refusal.INVALID, problem)
    if command.name not in state.pools and len(state.pools) >= POOLS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_pools", POOLS_MAX)
    store_pool(state, command.name, command.size, rate)
    return Done(state.index, command.size)


def store_pool(state: ClusterState, name: str, size: int, rate: Rate | None) -> None:
    state.pools[name] = size
    if rate is None:
        state.pool_rates.pop(name, None)
    else:
        state.pool_rates[name] = rate
    state.record_event("pool", "set", name, size=size, **({"rate": format_rate(rate)} if rate else {}))
    notify_pool_queue(state, name)


@applies(DeletePool)
def delete_pool(state: ClusterState, command: DeletePool) -> Verdict:
    """Delete a pool that no job uses."""
    if command.name not in state.pools:
        return refuse(state.index, Refusal.NOT_FOUND, "no_pool", command.name)
    user = next((job.key for job in state.jobs.values() if job.definition.pool == command.name), None)
    if user is not None:
        return refuse(state.index, Refusal.CONFLICT, "pool_in_use", user, command.name)
    del state.pools[command.name]
    state.pool_rates.pop(command.name, None)
    state.resource_owners.pop(resource_key(DeclaredPool, command.name), None)
    state.record_event("pool", "deleted", command.name)
    return Done(state.index, command.name)


def join_pool_queue(state: ClusterState, run: Run) -> None:
    """Put the run into its pool's queue if it waits for the pool. Otherwise remove it from the queue."""
    job = state.jobs[run.job_uid]
    if not (start_delay(state, job, run) or job_full(state, job, run)) and pool_full(state, job, run):
        queue = state.pool_lines.setdefault(job.definition.pool, {})
        if run.id not in queue:
            _join_before_repairs(state, queue, run)
    else:
        leave_pool_queue(state, run)


def _join_before_repairs(state: ClusterState, queue: dict[str, int], run: Run) -> None:
    """Append the run to the queue. Unless it is a repair, it passes the repairs at the end that have not begun."""
    last = takewhile(lambda run_id: state.runs[run_id].is_repair and not state.runs[run_id].attempts, reversed(queue))
    repairs = [] if run.is_repair else [*last]
    queue[run.id] = state.index
    for run_id in reversed(repairs):
        queue[run_id] = queue.pop(run_id)
    if repairs:
        notify_pool_queue(state, state.jobs[run.job_uid].definition.pool)


def is_missing_in_pool_queue(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether the run must wait for its pool, but is not in the pool's queue yet."""
    pool = job.definition.pool
    return bool(pool_full(state, job, run)) and run.id not in state.pool_lines.get(pool, {})


def leave_pool_queue(state: ClusterState, run: Run) -> None:
    """Remove the run from any pool's queue. The runs behind it may then start."""
    for name in tuple(state.pool_lines) if state.pool_lines else ():
        queue = state.pool_lines[name]
        if queue.pop(run.id, None) is not None:
            if not queue:
                del state.pool_lines[name]
            notify_pool_queue(state, name)


def notify_pool_queue(state: ClusterState, name: str) -> None:
    """Tell the planner which runs in the pool's queue have room now."""
    room = state.pools.get(name, 0) - pool_use(state, name)
    for run_id in islice(state.pool_lines.get(name, {}), max(0, room)):
        state.touch_run(state.runs[run_id])
