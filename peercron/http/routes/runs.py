"""Routes of runs: list, read, cancel and retry them, and save the checkpoint of an attempt.

The id of a run contains a slash. It may be sent as / or as %2F.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import msgspec
from aiohttp import web

from peercron.config.fields import nearest
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import CancelRun, Checkpoint, RunJob
from peercron.core.model.runs import Run, RunState
from peercron.core.model.tokens import Scope
from peercron.core.queries import runs as run_queries
from peercron.core.queries.incoming_payloads import payload_of
from peercron.core.views import json_rows
from peercron.core.views.history import run_of_row
from peercron.errors import ConfigError, Problem, Refused, RunNotFound
from peercron.http.auth import authenticate_attempt
from peercron.http.body_fields import as_integer, read_fields
from peercron.http.commit import commit
from peercron.http.errors import BadRequest
from peercron.http.interfaces import node_of
from peercron.http.request_parameters import (
    BLOCKING_PARAMETERS,
    READ_PARAMETERS,
    Route,
    fresh_state,
    query_integer,
    with_namespace,
)
from peercron.http.response import blocking_response, json_response
from peercron.http.routes.run_logs import LOG_PARAMETERS, run_log
from peercron.node.cooperative_iteration import list_cooperatively
from peercron.node.history_queries import find_old_run

#: A run, preceded by its pagination cursor. The list of one job's runs has no pages, so its cursors are None.
Listed = tuple[run_queries.Place | None, Run]
_PLACE = re.compile(r"(-1|[0-9]{1,15})~([0-9]{1,15})~(.{1,99})")


async def list_runs(request: web.Request) -> web.Response:
    """List live and recent runs, the newest first. ?job= and ?state= filter the list.

    If there are more runs than `limit`, the response has `next`. Give it as `after` to get the next page. With ?job=,
    the list is not paginated, because few runs are kept for each job.
    """
    node = node_of(request)
    limit = query_integer(request, "limit", 100, low=1, high=1_000)
    run_state, job_name = request.query.get("state"), request.query.get("job")
    if run_state is not None and run_state not in set(RunState):
        states = [state.value for state in RunState]
        message = f"{run_state!r}: must be one of {', '.join(states)}{nearest(run_state, states)}"
        raise BadRequest("query.state", message)

    after = _read_place(request)
    if after is not None and job_name is not None:
        raise BadRequest("query.after", "cannot be combined with `job`; use a larger `limit`")

    async def view() -> dict[str, Any]:
        state = node.state
        runs: Iterator[Listed] = run_queries.placed_runs(state, after)
        if job_name is not None:
            runs = ((None, run) for run in _runs_of(state, with_namespace(job_name)))
        found = [row for row in await list_cooperatively(_choose(runs, run_state, limit + 1)) if row is not None]
        place = found[limit - 1][0] if len(found) > limit else None
        more = {} if place is None else {"next": "~".join(map(str, place))}
        return {"runs": [json_rows.run_view(state, run) for _, run in found[:limit]]} | more

    return await blocking_response(request, view)


def _read_place(request: web.Request) -> run_queries.Place | None:
    """Return the pagination cursor from ?after=, or None if the request is for the first page."""
    text = request.query.get("after")
    if text is None:
        return None
    found = _PLACE.fullmatch(text)
    if found is None:
        raise BadRequest("query.after", f"{text!r:.80}: must be the `next` of the previous page")
    return run_queries.Place(int(found[1]), int(found[2]), found[3])


def _runs_of(state: ClusterState, key: str) -> list[Run]:
    """Return the runs of the job with this key, and of deleted jobs that had the same key."""
    deleted = [uid for uid, deleted_key in reversed(state.deleted_jobs.items()) if deleted_key == key]
    uids = [state.job_uids[key], *deleted] if key in state.job_uids else deleted
    return [run for uid in uids for run in run_queries.runs_of(state, uid)]


def _choose(runs: Iterator[Listed], run_state: str | None, limit: int) -> Iterator[Listed | None]:
    """Yield up to `limit` runs whose state is `run_state`. If `run_state` is None, every run matches.

    Yields None in place of each run that does not match, so that the caller can let other asyncio tasks run.
    """
    for row in runs:
        matches = run_state in (None, row[1].state)
        yield row if matches else None
        limit -= matches
        if not limit:
            return


async def get_run(request: web.Request) -> web.Response:
    """Read a run. For an old run, or a slot that got no run, the response has only what is still known about it."""
    node, run_id = node_of(request), request.match_info["id"]

    async def view() -> dict[str, Any]:
        known = json_rows.find_run_view(node.state, run_id)
        if known is not None:
            return known
        old = await find_old_run(node, run_id)
        if old is None:
            raise RunNotFound(run_id)
        return json_rows.run_view(node.state, run_of_row(old))

    return await blocking_response(request, view)


def _find_run_view(state: ClusterState, run_id: str) -> dict[str, Any]:
    view = json_rows.find_run_view(state, run_id)
    if view is None:
        raise RunNotFound(run_id)
    return view


async def read_payload(request: web.Request) -> web.Response:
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


async def cancel_run(request: web.Request) -> web.Response:
    """Cancel a run. The response comes at once; the run ends when its node has stopped it."""
    await read_fields(request)
    run_id = request.match_info["id"]
    await commit(request, CancelRun(run_id))
    return json_response(json_rows.find_run_view(node_of(request).state, run_id), status=202)


async def retry_run(request: web.Request) -> web.Response:
    """Retry a run that has ended, or a slot that got no run.

    This creates a manual run for the same slot, with the same params if they are still known. The earlier run keeps its
    outcome. In a flow, all steps after this run are run again too, unless `alone` is set.
    """
    fields = await read_fields(request, "alone")
    alone = fields.flag("alone")
    fields.check()
    state, run_id = node_of(request).state, request.match_info["id"]
    done = await commit(request, RunJob(_find_run_view(state, run_id)["job"], again=run_id, alone=alone))
    return json_response(json_rows.find_run_view(state, str(done.value)), status=202)


async def checkpoint(request: web.Request) -> web.Response:
    """Save a checkpoint for the next attempt of a run.

    The field `token` is the fencing token of the attempt that saves the checkpoint. The header `Authorization` must
    have the credential of the same attempt, from its variable PEERCRON_TOKEN.
    """
    body = (await read_fields(request, "token", "data")).values
    token = as_integer(body.get("token"))
    if "data" not in body or type(token) is not int:
        raise ConfigError([Problem("", "must be an object with `token` (a whole number) and `data` (any JSON)")])
    run_id = authenticate_attempt(request, request.match_info["id"], token)
    done = await commit(request, Checkpoint(run_id, token, msgspec.json.encode(body["data"])))
    return json_response({"run": run_id, "token": done.value})


_RUN = "/v1/runs/{id:[^:]+}"
ROUTES = (
    Route("GET", "/v1/runs", list_runs, Scope.READ, BLOCKING_PARAMETERS | {"after", "limit", "state", "job"}),
    Route("GET", f"{_RUN}/log", run_log, Scope.READ, LOG_PARAMETERS),
    Route("GET", f"{_RUN}/payload", read_payload, Scope.READ, READ_PARAMETERS),
    Route("POST", f"{_RUN}:cancel", cancel_run, Scope.RUN),
    Route("POST", f"{_RUN}:retry", retry_run, Scope.RUN),
    Route("POST", f"{_RUN}:checkpoint", checkpoint, None),
    Route("GET", _RUN, get_run, Scope.READ, BLOCKING_PARAMETERS),
)
