"""Limits of the credential of a run on a worker: it covers its own run, and the data of its job's namespace.

A worker may be stolen, so its runs get less than the runs on members, which can read everything. The runs in a team's
namespace have the same limits on members. So has the worker token of an application, which can also define and claim
the application's jobs. These callers get only the routes that are listed here, and never a new one by its class.
"""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.queries.namespaces import namespace_of_uid
from peercron.core.struct_rows import as_struct
from peercron.daemon.http.rights import namespace_in_path
from peercron.errors import Refused
from peercron.formats.api import (
    application_jobs,
    batches,
    client_sessions,
    external_triggers,
    locks,
    queues,
    runs,
    shared_state,
    workers,
)
from peercron.formats.api.endpoint import Endpoint

Endpoints = frozenset[Endpoint[Any, Any]]

#: Routes with the parameter `namespace` in their path.
IN_NAMESPACE: Final[Endpoints] = frozenset(
    {
        shared_state.LIST,
        shared_state.GET,
        shared_state.PUT,
        shared_state.CAS,
        shared_state.INCR,
        shared_state.DELETE,
        locks.GET,
        locks.ACQUIRE,
        locks.RENEW,
        locks.RELEASE,
        queues.GET,
        queues.PUT,
        queues.DELETE,
        queues.PUT_ITEM,
        queues.PEEK,
        queues.PURGE,
        queues.GET_ITEM,
        queues.RECEIVE,
        queues.REPLAY,
        queues.ACK,
        queues.NACK,
        queues.EXTEND,
        queues.ACK_ITEM,
        queues.NACK_ITEM,
        queues.EXTEND_ITEM,
        queues.GET_CALL,
        queues.CANCEL_ITEM,
        queues.RESCHEDULE_ITEM,
    }
)
#: Routes whose parameter `name` may begin with a namespace.
BY_FULL_NAME: Final[Endpoints] = frozenset({locks.FENCE, external_triggers.EMIT_EVENT})
#: Routes whose parameter `id` is a run.
OF_RUN: Final[Endpoints] = frozenset({runs.GET, runs.READ_LOG, runs.READ_PAYLOAD})
#: The requests inside a batch or a frame connection are checked one by one, and sessions by `check_client_session`.
CHECKED_LATER: Final[Endpoints] = frozenset(
    {batches.RUN, batches.OPEN_FRAMES, client_sessions.OPEN, client_sessions.RENEW, client_sessions.CLOSE}
)
#: Routes for the token of an application. Their handlers call `require` or `check_client_session`.
OF_APPLICATION: Final[Endpoints] = frozenset(
    {
        workers.IMPORT,
        application_jobs.OPEN,
        application_jobs.CHANGES,
        application_jobs.DECLARE,
        application_jobs.WITHDRAW,
        application_jobs.CLAIM,
        application_jobs.FINISH,
    }
)


@as_struct
class CallerLimits:
    """A run on a worker, or the application of a worker, that sends a request."""

    namespace: str
    #: The id of the run. For a shard also that of its parent, which may be its PEERCRON_RUN_ID.
    run_ids: tuple[str, ...]
    #: The group of an application's token. Empty: the sender is a run.
    group: str = ""


#: Set if the request has the credential of a run on a worker.
CALLER_LIMITS: web.RequestKey[CallerLimits] = web.RequestKey("caller_limits", CallerLimits)
ENDPOINT: web.RequestKey[Endpoint[Any, Any]] = web.RequestKey("endpoint", Endpoint)


def worker_run(state: ClusterState, run_id: str) -> CallerLimits | None:
    """Return the limits of a run with a live attempt, or None if it runs on a member and belongs to no team.

    The run's definition does not tell: a retry keeps it, but goes to the nodes that the job names now. The state may
    lack a run of mode `slice`.
    """
    run = state.runs.get(run_id)
    namespace = run.job_key.partition("/")[0] if run is not None else namespace_of_uid(state, run_id)
    is_on_member = run is None or run.live_attempt is None or run.live_attempt.member in state.members
    if is_on_member and namespace not in state.namespaces:
        return None
    return CallerLimits(namespace, (run_id, run.parent) if run is not None and run.parent else (run_id,))


def check_route(request: web.Request, sender: CallerLimits) -> None:
    """Raise Refused unless the request stays within the sender's run and namespace."""
    endpoint, path = request.get(ENDPOINT), request.match_info
    if endpoint in CHECKED_LATER or (endpoint in OF_RUN and path["id"] in sender.run_ids):
        return
    if endpoint in OF_APPLICATION and sender.group:
        return
    if endpoint not in IN_NAMESPACE and endpoint not in BY_FULL_NAME:
        raise beyond_limits(sender, "for more, use an access token with other scopes")
    if namespace_in_path(request) != sender.namespace:
        raise beyond_limits(
            sender, f"write a key as {sender.namespace}:KEY, and other names as {sender.namespace}/NAME"
        )


def beyond_limits(sender: CallerLimits, advice: str) -> Refused:
    who = (
        "this worker token can use only its application's jobs"
        if sender.group
        else "a run on a worker or of a team can use only its own run"
    )
    data = f"the keys, locks, queues and events of namespace {sender.namespace}"
    return Refused("forbidden", f"permission denied: {who}, and {data}; {advice}")
