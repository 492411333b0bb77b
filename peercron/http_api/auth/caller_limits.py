"""Limits of a caller that gets only the routes that are listed here, and never a new one by its class.

A worker may be stolen, so its runs get their own run and the data of their job's namespace, while runs on members can
read everything. The runs in a team's namespace have the same limits on members. So has the worker token of an
application, which can also define and claim the application's jobs. A run as another user or in a container, and the
service that an HTTP job calls, get only their own run; see `core.model.task_kinds`.
"""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from peercron.core.struct_rows import as_struct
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
from peercron.http_api.auth.rights import namespace_in_path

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
#: The requests inside a batch or a frame connection are checked one by one.
OUTER: Final[Endpoints] = frozenset({batches.RUN, batches.OPEN_FRAMES})
#: Their handlers call `check_client_session`.
OF_SESSIONS: Final[Endpoints] = frozenset({client_sessions.OPEN, client_sessions.RENEW, client_sessions.CLOSE})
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
    """The limits of a run, or of the application of a worker."""

    namespace: str
    #: The id of the run. For a shard also that of its parent, which may be its PEERCRON_RUN_ID.
    run_ids: tuple[str, ...]
    #: The group of an application's token. Empty: the sender is a run.
    group: str = ""
    #: The key of the queue and the id of the item that the run works on. The queue may be in another namespace.
    item: tuple[str, str] | None = None
    #: How the run could get the data of its namespace. Empty: it has the data.
    advice_for_data: str = ""


#: Set if the request has a credential with such limits.
CALLER_LIMITS: web.RequestKey[CallerLimits] = web.RequestKey("caller_limits", CallerLimits)
ENDPOINT: web.RequestKey[Endpoint[Any, Any]] = web.RequestKey("endpoint", Endpoint)


def check_route(request: web.Request, sender: CallerLimits) -> None:
    """Raise Refused unless the request stays within the sender's run and namespace."""
    endpoint, path = request.get(ENDPOINT), request.match_info
    if endpoint in OUTER or (endpoint in OF_RUN and path["id"] in sender.run_ids):
        return
    if endpoint is queues.GET_ITEM and (f"{path['namespace']}/{path['name']}", path["id"]) == sender.item:
        return
    if sender.advice_for_data:
        raise Refused("forbidden", f"permission denied: this token covers only its own run; {sender.advice_for_data}")
    if endpoint in OF_SESSIONS or (endpoint in OF_APPLICATION and sender.group):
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
        else "the token of this run covers only the run"
    )
    data = f"the keys, locks, queues and events of namespace {sender.namespace}"
    return Refused("forbidden", f"permission denied: {who}, and {data}; {advice}")
