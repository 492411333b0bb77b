"""Routes of pools. A pool limits how many attempts of its jobs run at the same time."""

from __future__ import annotations

from aiohttp import web

from peercron.access.rights import Rights, sees_pool
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.model.pools import NO_RATE, format_rate, parse_rate
from peercron.core.model.tokens import Scope
from peercron.core.queries.namespaces import namespace_of_uid
from peercron.core.queries.pools.capacity import pool_use
from peercron.core.queries.pools.queues import pool_queue
from peercron.errors import ConfigError, Problem, Refused
from peercron.formats.api import pools_and_calendars as api
from peercron.formats.api.endpoint import NoQuery
from peercron.http_api.auth.rights import rights_of
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.preconditions import expected_existence
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.writes.commit import commit
from peercron.views.runs.waiting_runs import items_before_pool


def pool_view(state: ClusterState, name: str, rights: Rights) -> api.Pool:
    """Return the JSON of a pool: its size, how many places are taken, and the waiting runs, the next one first."""
    queue = [run_id for run_id in pool_queue(state, name) if rights.has(Scope.READ, namespace_of_uid(state, run_id))]
    view: api.Pool = {"name": name, "size": state.pools[name], "used": pool_use(state, name), "waiting": queue}
    if items := items_before_pool(state, name):
        view["waiting_items"] = items
    if rate := state.pool_rates.get(name):
        view["rate"] = format_rate(rate)
    return view


@serves(api.LIST_POOLS)
async def list_pools(request: web.Request, _: NoQuery) -> api.PoolList:
    """List the pools in order of name."""
    state, rights = await fresh_state(request), rights_of(request)
    return {"pools": [pool_view(state, name, rights) for name in sorted(state.pools) if sees_pool(state, rights, name)]}


@serves(api.GET_POOL)
async def get_pool(request: web.Request, _: NoQuery) -> api.Pool:
    """Read a pool."""
    state, name = await fresh_state(request), request.match_info["name"]
    if name not in state.pools:
        raise Refused("not_found", f"pool {name} does not exist", state.index)
    return pool_view(state, name, rights_of(request))


@serves(api.PUT_POOL)
async def put_pool(request: web.Request, body: api.PoolBody) -> api.Pool:
    """Create a pool, or change its size or rate."""
    name = request.match_info["name"]
    if body.size is None and body.rate is None:
        raise ConfigError([Problem("size", f"must be {api.SIZE_FORM}")])
    rate = None if body.rate is None else parse_rate(body.rate)
    command = SetPool(name, body.size or 0, expected_existence(request, "pool"), rate, keeps_size=body.size is None)
    done = await commit(request, command)
    if name in (state := node_of(request).state).pools:
        return pool_view(state, name, rights_of(request))
    deleted: api.Pool = {"name": name, "size": int(done.value or 0), "used": 0, "waiting": []}
    return deleted if rate is None or rate == NO_RATE else deleted | {"rate": format_rate(rate)}


@serves(api.DELETE_POOL)
async def delete_pool(request: web.Request, _: NoQuery) -> api.RowDeleted:
    """Delete a pool. Refused while a job uses it."""
    name = request.match_info["name"]
    await commit(request, DeletePool(name))
    return {"deleted": name}
