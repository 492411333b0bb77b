"""Creates, changes and deletes pools, which limit the attempts of all their jobs."""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.apply.pools.pool_queues import store_rate
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.limits import POOLS_MAX
from peercron.core.model.pools import NO_RATE, Rate, format_rate
from peercron.core.model.resources import DeclaredPool, resource_key
from peercron.core.names import is_valid_name
from peercron.core.preconditions import refusal_of_existence
from peercron.core.validation.resources import flaw_of_rate, flaw_of_size


@applies(SetPool)
def set_pool(state: ClusterState, command: SetPool) -> Verdict:
    """Create or resize a pool. Returns its size. If the pool now has room, the planner starts waiting runs."""
    if not is_valid_name(command.name):
        return refuse(state.index, Refusal.INVALID, "invalid_resource_name", command.name)
    exists = command.name in state.pools
    if refused := refusal_of_existence(state, "pool", command.name, if_exists=command.if_exists, exists=exists):
        return refused
    if command.keeps_size and not exists:
        return refuse(state.index, Refusal.NOT_FOUND, "pool_needs_size", command.name)
    size = state.pools[command.name] if command.keeps_size else command.size
    rate = None if command.rate == NO_RATE else command.rate or state.pool_rates.get(command.name)
    if problem := flaw_of_size(size) or flaw_of_rate(rate):
        return Refused(state.index, Refusal.INVALID, problem)
    if command.name not in state.pools and len(state.pools) >= POOLS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_pools", POOLS_MAX)
    store_pool(state, command.name, size, rate)
    return Done(state.index, size)


def store_pool(state: ClusterState, name: str, size: int, rate: Rate | None) -> None:
    state.pools[name] = size
    store_rate(state, name, rate)
    state.record_event("pool", "set", name, size=size, **({"rate": format_rate(rate)} if rate else {}))
    state.touch_pool(name)


@applies(DeletePool)
def delete_pool(state: ClusterState, command: DeletePool) -> Verdict:
    """Delete a pool that no job uses."""
    if command.name not in state.pools:
        return refuse(state.index, Refusal.NOT_FOUND, "no_pool", command.name)
    user = next((job.key for job in state.jobs.values() if job.definition.pool == command.name), None)
    if user is not None:
        return refuse(state.index, Refusal.CONFLICT, "pool_in_use", user, command.name)
    del state.pools[command.name]
    store_rate(state, command.name, None)
    state.touch_pool(command.name)
    state.resource_owners.pop(resource_key(DeclaredPool, command.name), None)
    state.record_event("pool", "deleted", command.name)
    return Done(state.index, command.name)
