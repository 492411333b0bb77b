"""Routes of workers: list them with counts by group and rolling runs, and drain, remove and confirm them down."""

from __future__ import annotations

from collections.abc import Iterator

from aiohttp import web

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import ConfirmDown, DrainMember
from peercron.core.commands.workers import RemoveOfflineWorkers, RemoveWorker
from peercron.core.limits import WORKERS_MAX, WORKERS_REMOVED_AT_ONCE
from peercron.core.model.workers import Worker
from peercron.core.names import matches
from peercron.core.queries.nodes.workers import worker_index, worker_named
from peercron.core.queries.runs.lookups import find_entry, find_run
from peercron.errors import Refused, RunNotFound
from peercron.formats.api import hosts
from peercron.formats.api import workers as api
from peercron.formats.api.endpoint import NoQuery
from peercron.formats.api.members import ConfirmedDown
from peercron.http_api.auth.route_access import check_group
from peercron.http_api.auth.visible_node import fresh_visible_state, visible_node
from peercron.http_api.endpoints import serves, serves_response
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import fresh_state, now_ms
from peercron.http_api.responses.polled_results import polled_response, reused
from peercron.http_api.responses.response import encoded_list
from peercron.http_api.routes.cluster.members import find_member
from peercron.http_api.writes.commit import commit, was_committed_before
from peercron.overview.hosts import hosts_overview
from peercron.system.cooperative_iteration import filter_cooperatively
from peercron.views.name_lists import first_names
from peercron.views.pagination import page_of_names
from peercron.views.workers.hosts import run_hosts
from peercron.views.workers.workers import state_of, worker_summary, worker_view


@serves(api.LIST)
async def list_workers(request: web.Request, query: api.WorkersQuery) -> api.WorkerList:
    """Count the workers by group, and list those that match the filters.

    If more than `limit` match, the response has `next`. Give it as `after` to get the next page.
    """
    state = visible_node(request).state
    found = await filter_cooperatively(lambda worker: _is_chosen(state, worker, query), state.workers.values())
    names, more = page_of_names((worker.info.name for worker in found), query.after or "", query.limit)
    summary = worker_summary(state, query.group)
    page: api.WorkerList = {
        "counts": summary["counts"],
        "groups": summary["groups"],
        "group_count": summary["group_count"],
        "matching": len(found),
        "workers": await encoded_list(_views(state, names)),
    }
    if more:
        page["next"] = more["next"]
    return page


def _is_chosen(state: ClusterState, worker: Worker, query: api.WorkersQuery) -> bool:
    key, has_value, value = query.tag.partition("=")
    states = {state_of(worker), "drained" * (worker.info.id in state.drained), "faulty" * worker.is_faulty, None}
    if not worker.removed:
        states.add("online" if worker.open else "offline")
    return (
        query.group in ("", worker.group)
        and query.state in states
        and (not query.name or matches(query.name, worker.info.name))
        and (not query.tag or any(tag == key and (not has_value or text == value) for tag, text in worker.info.tags))
    )


def _views(state: ClusterState, names: list[str]) -> Iterator[api.WorkerView]:
    """Yield the JSON of those workers that still exist. The state may change between two of them."""
    for name in names:
        if (worker := worker_named(state, name)) is not None:
            yield worker_view(state, worker)


@serves_response(hosts.OVERVIEW)
async def get_hosts_overview(request: web.Request, query: hosts.HostsQuery) -> web.Response:
    """Read the groups of workers with their last runs, and list the rolling runs."""
    state, listed = await fresh_visible_state(request), query.workers.split(",")
    return polled_response(request, await reused(request, lambda: hosts_overview(state, listed, now_ms(request))))


@serves_response(hosts.OF_RUN)
async def get_run_hosts(request: web.Request, _: NoQuery) -> web.Response:
    """Read the window and the failure budget of a run with shards, and its outcome on each host."""
    state, run_id = await fresh_state(request), request.match_info["id"]
    if (run := find_run(state, run_id)) is not None:
        return polled_response(request, run_hosts(state, run))
    if find_entry(state, run_id) is not None:
        raise Refused("not_found", f"the cluster keeps no shards of run {run_id}; see `peercron run show {run_id}`")
    raise RunNotFound(run_id)


@serves(api.GET)
async def get_worker(request: web.Request, _: NoQuery) -> api.WorkerView:
    """Read a worker."""
    state = visible_node(request).state
    return worker_view(state, _require_worker(state, request.match_info["name"]))


@serves(api.DRAIN)
async def drain_worker(request: web.Request, _: NoQuery) -> api.WorkerView:
    """Drain a worker: it gets no new work. Its live attempts continue.

    For a group of teams, the scope jobs in each of their namespaces is enough. So it is for undraining and removing.
    """
    return await _set_drained(request, is_drained=True)


@serves(api.UNDRAIN)
async def undrain_worker(request: web.Request, _: NoQuery) -> api.WorkerView:
    """End the drain of a worker: it gets work again."""
    return await _set_drained(request, is_drained=False)


async def _set_drained(request: web.Request, *, is_drained: bool) -> api.WorkerView:
    name = request.match_info["name"]
    await commit(
        request, DrainMember(_own_worker(request, await fresh_visible_state(request), name).info.id, is_drained)
    )
    state = visible_node(request).state
    return worker_view(state, _require_worker(state, name))


@serves(api.REMOVE)
async def remove_worker(request: web.Request, _: NoQuery) -> api.WorkerRemoved:
    """Remove a worker. Its key becomes invalid, and its attempts end with its lease.

    Its host can join again as a new worker, with a valid token and an empty data directory.
    """
    state, word = await fresh_visible_state(request), request.match_info["name"]
    removed = [id_ for id_, name in node_of(request).state.removed_workers.items() if word in (id_, name)]
    is_repeated = removed and await was_committed_before(request)
    worker_id = removed[-1] if is_repeated else _own_worker(request, state, word).info.id
    done = await commit(request, RemoveWorker(worker_id))
    running = len(node_of(request).state.live_attempts.get(worker_id, ()))
    return {"removed": str(done.value), "id": worker_id, "running": running}


@serves(api.REMOVE_OFFLINE)
async def remove_offline(request: web.Request, body: api.RemoveOfflineBody) -> api.OfflineRemoved:
    """Remove all workers of a group that are stopped or lost. They cannot return with their data directories."""
    state = await fresh_visible_state(request)
    groups, is_seen = sorted(worker_index(state).groups), sight_of(state).group(body.group)
    if is_seen:
        check_group(request, node_of(request).state, body.group)
    if not is_seen or (body.group not in groups and not await was_committed_before(request)):
        known = f"the groups are {first_names(groups)}" if groups else "there are no workers"
        raise Refused("not_found", f"group {body.group} has no workers; {known}")
    removed = 0
    for _ in range(WORKERS_MAX // WORKERS_REMOVED_AT_ONCE + 1):
        done = await commit(request, RemoveOfflineWorkers(body.group))
        assert isinstance(done.value, int), "RemoveOfflineWorkers returns a number"
        removed += done.value
        if done.value < WORKERS_REMOVED_AT_ONCE:
            break
    return {"group": body.group, "removed": removed}


@serves(api.CONFIRM_DOWN)
async def confirm_down(request: web.Request, _: NoQuery) -> ConfirmedDown:
    """Confirm that a worker's host is off, so that its disconnected attempts are lost at once.

    If they still run, their runs are then alive twice, and their locks have two holders. Refused while the worker's
    session is open, unless it has moved to another host and left attempts on the earlier one.
    """
    worker = _require_worker(await fresh_state(request), request.match_info["name"])
    done = await commit(request, ConfirmDown(worker.info.id))
    assert isinstance(done.value, int), "ConfirmDown returns a number"
    return {"name": worker.info.name, "lost": done.value}


def _own_worker(request: web.Request, state: ClusterState, word: str) -> Worker:
    """Return a worker that the sender may drain and remove. Raises Refused."""
    worker = _require_worker(state, word)
    check_group(request, node_of(request).state, worker.group)
    return worker


def _require_worker(state: ClusterState, word: str) -> Worker:
    """Return the worker with this id or name. Raises Refused if there is none."""
    # The id comes first, because a worker can choose a name that is the id of another one.
    for worker in filter(None, (state.workers.get(word), worker_named(state, word))):
        if sight_of(state).group(worker.group):
            return worker
    if find_member(state, word) is not None:
        raise Refused("not_found", f"{word} is a member, not a worker; use `peercron member` or /v1/members")
    raise Refused("not_found", f"worker {word} does not exist; `peercron worker list` shows the workers")
