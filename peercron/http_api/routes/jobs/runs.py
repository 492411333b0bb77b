"""Routes of runs: list, read, cancel and retry them, and save the checkpoint and the defaults of an attempt.

The id of a run contains a slash. It may be sent as / or as %2F.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import msgspec
from aiohttp import web

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.runs import CancelRun, Checkpoint, ReportDefaults, RunJob
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import Run, RunState
from peercron.core.model.task_kinds import is_isolated
from peercron.core.names import short_name
from peercron.core.queries.flows.jobs_of_flow import first_job
from peercron.core.queries.flows.joins import job_of
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.queues.item_runs import queue_of_ended_run
from peercron.core.queries.runs import lookups as run_queries
from peercron.core.queries.runs.incoming_payloads import payload_of
from peercron.core.queries.runs.known_params import flaw_of_retry
from peercron.core.queries.runs.lookups import find_run
from peercron.core.queries.slots.admission import retry_of
from peercron.core.reasons import split_flaw
from peercron.errors import ConfigError, Problem, Refused, RunNotFound
from peercron.first_use import lazy_pattern
from peercron.formats.api import runs as api
from peercron.formats.api.endpoint import NoFields, NoQuery
from peercron.formats.api.field_types import as_integer
from peercron.http_api.auth.auth import authenticate_attempt, catch_up_for_attempt
from peercron.http_api.auth.visible_node import fresh_visible_state, readable_key, visible_node
from peercron.http_api.endpoints import serves, serves_response
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.json_bodies import optional_json_body
from peercron.http_api.parsing.request_parameters import (
    fresh_state,
    now_ms,
)
from peercron.http_api.requests.body_fields import fields_of
from peercron.http_api.responses.errors import BadRequest
from peercron.http_api.responses.response import encoded_list
from peercron.http_api.writes.commit import commit, earlier_result
from peercron.node.history.history_queries import find_old_run
from peercron.node.history.merged_runs import corrections, merged_runs
from peercron.node.port import NodePort
from peercron.node.restores.merged_successes import prepare_retry
from peercron.system.cooperative_iteration import list_cooperatively, merge_cooperatively
from peercron.views import json_rows
from peercron.views.problems.advice import repair_of_ended_run
from peercron.views.problems.repairs import repair_view
from peercron.views.problems.run_repairs import allows_backfill
from peercron.views.runs.history import any_run_view
from peercron.views.runs.shard_summaries import shard_rows

#: A run, preceded by its pagination cursor. The list of one job's runs has no pages, so its cursors are None.
Listed = tuple[run_queries.Place | None, Run | HistoryRow]
_PLACE = lazy_pattern(r"(-1|[0-9]{1,15})~([0-9]{1,15})~(.{1,99})")
_SHARD_NUMBER = lazy_pattern(r"[0-9]{1,9}")


@serves(api.LIST)
async def list_runs(request: web.Request, query: api.RunsQuery) -> api.RunList:
    """List live and recent runs, the newest first. ?job= and ?state= filter the list.

    If there are more runs than `limit`, the response has `next`. Give it as `after` to get the next page. With ?job=,
    the list is not paginated, because few runs are kept for each job.
    """
    node, limit, after = visible_node(request), query.limit, _read_place(query.after)
    if after is not None and query.job is not None:
        raise BadRequest("query.after", "cannot be combined with `job`; use a larger `limit`")
    runs: Iterator[Listed] = run_queries.placed_runs(node.state, after)
    if query.job is not None:
        runs = await _runs_of(node, readable_key(request, query.job))
    elif not sight_of(node.state).is_whole:
        runs = await _runs_of_all_jobs(node.state, after)
    found = [row for row in await list_cooperatively(_choose(runs, query.state, limit + 1)) if row is not None]
    listed = await _corrected(node, [run for _, run in found[:limit]], query.state)
    current = (_current(node.state, run) for run in listed)
    views = (any_run_view(node.state, run, now_ms(request)) for run in current if run is not None)
    page: api.RunList = {"runs": await encoded_list(views)}
    if len(found) > limit and (place := found[limit - 1][0]) is not None:
        page["next"] = "~".join(map(str, place))
    return page


def _read_place(text: str | None) -> run_queries.Place | None:
    """Return the pagination cursor from ?after=, or None if the request is for the first page."""
    if text is None:
        return None
    found = _PLACE.fullmatch(text)
    if found is None:
        raise BadRequest("query.after", f"{text!r:.80}: must be the `next` of the previous page")
    return run_queries.Place(int(found[1]), int(found[2]), found[3])


def _current(state: ClusterState, run: Run | HistoryRow) -> Run | HistoryRow | None:
    """Return a run as it is now. A live one may have changed, and its view also reads its shards from the state."""
    return run_queries.find_run(state, run.id) if isinstance(run, Run) and run.finished_ms is None else run


async def _corrected(node: NodePort, runs: list[Run | HistoryRow], run_state: str | None) -> list[Run | HistoryRow]:
    """Replace each run by its history row if that row corrects the run's outcome.

    If the request filters by `run_state`, leave these runs out instead, because they matched by the wrong state.
    """
    own = [(run.job_key, run.id, run.slot_ms, run.state) for run in runs if isinstance(run, Run)]
    better = await corrections(node, own)
    pairs = ((run, better.get(run.id) if isinstance(run, Run) else None) for run in runs)
    return [row or run for run, row in pairs if row is None or run_state is None]


async def _runs_of(node: NodePort, key: str) -> Iterator[Listed]:
    """Return the runs of the job with this key, and of deleted jobs that had the same key."""
    state = node.state
    deleted = [uid for uid, deleted_key in reversed(state.deleted_jobs.items()) if deleted_key == key]
    uids = [state.job_uids[key], *deleted] if key in state.job_uids else deleted
    lists = [await merged_runs(node, key, uid) for uid in uids]
    return ((None, run) for runs in lists for run in runs)


async def _runs_of_all_jobs(state: ClusterState, after: run_queries.Place | None) -> Iterator[Listed]:
    """Return the runs that each job keeps. The cluster's list of recent runs may be full of foreign ones."""
    uids = [*state.jobs, *state.deleted_jobs]
    lists = (run_queries.places_of_job(state, uid, after) for uid in uids)
    places = await merge_cooperatively(lists, run_queries.age_rank)
    return ((place, run) for place in places if (run := run_queries.find_run(state, place.run_id)) is not None)


def _choose(runs: Iterator[Listed], run_state: str | None, limit: int) -> Iterator[Listed | None]:
    """Yield up to `limit` runs whose state is `run_state`. If `run_state` is None, every run matches.

    Yields None in place of each run that does not match, so that the caller can let other asyncio tasks run.
    """
    for row in runs:
        matches = run_state in (None, row[1].state if isinstance(row[1], Run) else row[1].outcome)
        yield row if matches else None
        limit -= matches
        if not limit:
            return


@serves(api.GET)
async def get_run(request: web.Request, _: NoQuery) -> api.RunView:
    """Read a run. For an old run, or a slot that got no run, the response has only what is still known about it."""
    node, run_id = visible_node(request), request.match_info["id"]
    known = json_rows.find_run_view(node.state, run_id, now_ms(request))
    if known is None:
        if (old := await find_old_run(node, run_id)) is None:
            raise RunNotFound(run_id)
        return any_run_view(node.state, old)
    better = (await corrections(node, [(known["job"], run_id, known["slot"], known["state"])])).get(run_id)
    view = known if better is None else any_run_view(node.state, better)
    repair = None if better and better.outcome == RunState.SUCCEEDED else repair_of_ended_run(node.state, run_id)
    view["repair"] = repair_view(repair) if repair is not None else None
    return view


@serves(api.LIST_SHARDS)
async def list_shards(request: web.Request, query: api.ShardsQuery) -> api.ShardList:
    """List the shards of a run that the cluster keeps in full. ?state= takes one or more states, separated by commas.

    If there are more shards than `limit`, the response has `next`. Give it as `after` to get the next page.
    """
    if query.after is not None and not _SHARD_NUMBER.fullmatch(query.after):
        raise BadRequest("query.after", f"{query.after!r:.80}: must be the `next` of the previous page")
    state, run_id = await fresh_visible_state(request), request.match_info["id"]
    run = run_queries.find_run(state, run_id)
    if run is None:
        if run_queries.find_entry(state, run_id) is not None:
            raise Refused("not_found", f"the cluster keeps no shards of run {run_id}; see `peercron run show {run_id}`")
        raise RunNotFound(run_id)
    states, after = api.states_of(query.state), int(query.after or -1)
    rows = [
        row
        for row in (() if run.parent else shard_rows(state, run))
        if row.n > after
        and (not states or row.state in states)
        and (not query.node or name_of(state, row.member) == query.node)
    ]
    views = (json_rows.shard_view(state, run, row, now_ms(request)) for row in rows[: query.limit])
    page: api.ShardList = {"shards": await encoded_list(views)}
    if len(rows) > query.limit:
        page["next"] = str(rows[query.limit - 1].n)
    return page


def started_run(state: ClusterState, run_id: str) -> api.StartedRun:
    """Return the run that a request has started, or only its id if the cluster no longer keeps the run."""
    return json_rows.find_run_view(state, run_id) or api.RunId(id=run_id)


def _changed_run(state: ClusterState, run_id: str) -> api.RunView:
    """Return the run that a request has changed. Raises RunNotFound if the cluster has dropped it since."""
    if (view := json_rows.find_run_view(state, run_id)) is None:
        raise RunNotFound(run_id)
    return view


async def _run_to_retry(node: NodePort, run_id: str) -> api.RunView:
    if (view := json_rows.find_run_view(node.state, run_id)) is not None:
        return view
    old = None
    with suppress(Refused):
        old = await find_old_run(node, run_id)
    if old is None or old.job_key not in node.state.job_uids:
        raise RunNotFound(run_id)
    first, advice = first_job(node.state, old.job_key), f"`peercron job run {short_name(old.job_key)}` starts a new run"
    if allows_backfill(job_of(node.state, first)):
        advice += f", and `peercron job backfill {short_name(first)}` repairs a slot"
    raise Refused("not_found", f"cannot retry run {run_id}: only the history has it, without its params; {advice}")


@serves_response(api.READ_PAYLOAD)
async def read_payload(request: web.Request, _: NoQuery) -> web.Response:
    """Read the body of the webhook call that started a run."""
    state, run_id = await fresh_state(request), request.match_info["id"]
    run = run_queries.find_run(state, run_id)
    if run is None:
        raise RunNotFound(run_id)
    payload = payload_of(state, run)
    if payload is None:
        dropped = f"the payload of run {run_id} was dropped to make room for newer ones"
        raise Refused("not_found", dropped if run.payload_bytes else f"run {run_id} has no payload")
    # Ignore the payload's media type. Otherwise a browser could show a stranger's HTML as a page of this node.
    return web.Response(body=b"".join(payload.parts), content_type="application/octet-stream")


@serves(api.CANCEL)
async def cancel_run(request: web.Request, _: NoFields) -> api.RunView:
    """Cancel a run. The response comes at once; the run ends when its node has stopped it."""
    run_id = request.match_info["id"]
    await commit(request, CancelRun(run_id))
    return _changed_run(node_of(request).state, run_id)


@serves(api.RETRY)
async def retry_run(request: web.Request, body: api.RunRetryBody) -> api.RunView:
    """Retry a run that has ended, or a slot that got no run.

    This creates a manual run for the same slot, with the same params if they are still known. The earlier run keeps its
    outcome. In a flow, the steps after this run follow, unless `alone` is set. If another run has succeeded for the
    slot, the new run is skipped.
    """
    # For a repeated request, the cluster may have dropped the retried run.
    done = await earlier_result(request) or await commit(request, await _retry_command(request, body))
    return _changed_run(visible_node(request).state, str(done.value))


async def _retry_command(request: web.Request, body: api.RunRetryBody) -> RunJob:
    state, run_id = node_of(request).state, request.match_info["id"]
    run = await _run_to_retry(node_of(request), run_id)
    job = state.jobs.get(state.job_uids.get(run["job"], ""))
    if job is not None and (queue := short_name(queue_of_ended_run(job.definition, manual=run["manual"]))):
        raise Refused(
            "conflict",
            f"cannot retry run {run_id}: the retry would not get its item of queue {queue}; the queue repeats a failed "
            f"item by itself, and dead letters come back with: peercron queue replay {queue}",
        )
    if problem := flaw_of_retry(state, find_run(state, run_id)):
        raise ConfigError([Problem(*split_flaw(problem))])
    if job is not None and run["finished_at"] and not (repair := retry_of(state, run_id)).is_forced:
        await prepare_retry(node_of(request), job, run["slot"], repair.origin)
    return RunJob(run["job"], again=run_id, alone=body.alone, failed_only=body.failed)


@serves(api.REPORT_DEFAULTS)
async def report_defaults(request: web.Request, _: NoQuery) -> api.DefaultsTaken:
    """Save the defaults of an attempt's Python function for later steps.

    A Python job sends this by itself. The header `Authorization` must have the attempt's PEERCRON_TOKEN.
    """
    body = fields_of(await optional_json_body(request), api.DefaultsBody.__struct_fields__)
    token, params = as_integer(body.get("token")), body.get("params")
    if type(token) is not int or not isinstance(params, dict) or not all(type(each) is str for each in params.values()):
        raise ConfigError([Problem("", "must be an object with `token` (a whole number) and `params` (texts by name)")])
    names, positional = body.get("other_names", []), body.get("positional")
    for key, value in (("other_names", names), ("positional", positional or [])):
        if not isinstance(value, list) or not all(type(each) is str for each in value):
            raise ConfigError([Problem(key, "must be a list of texts")])
    await catch_up_for_attempt(request)
    run_id = authenticate_attempt(request, request.match_info["id"], token)
    run = node_of(request).state.runs.get(run_id)
    if run is not None and run.definition is not None and is_isolated(run.definition.task):
        raise Refused("forbidden", "permission denied: only a Python job sets the params of later steps in this way")
    by_position = None if positional is None else tuple(positional or ())
    await commit(request, ReportDefaults(run_id, token, tuple(params.items()), tuple(names), by_position))
    return {"run": run_id}


@serves(api.SAVE_CHECKPOINT)
async def checkpoint(request: web.Request, _: NoQuery) -> api.CheckpointTaken:
    """Save a checkpoint for the next attempt of a run.

    The field `token` is the fencing token of the attempt that saves the checkpoint. The header `Authorization` must
    have the credential of the same attempt, from its variable PEERCRON_TOKEN.
    """
    body = fields_of(await optional_json_body(request), api.CheckpointBody.__struct_fields__)
    token = as_integer(body.get("token"))
    if "data" not in body or type(token) is not int:
        raise ConfigError([Problem("", "must be an object with `token` (a whole number) and `data` (any JSON)")])
    await catch_up_for_attempt(request)
    run_id = authenticate_attempt(request, request.match_info["id"], token)
    done = await commit(request, Checkpoint(run_id, token, msgspec.json.encode(body["data"])))
    return {"run": run_id, "token": int(done.value or 0)}
