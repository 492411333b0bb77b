"""Lets a confined caller use a route or refuses it, by the route's `Access`."""

from __future__ import annotations

from contextlib import suppress
from hashlib import blake2b
from typing import Final

from aiohttp import web

from peercron.access.rights import sees_calendar, sees_pool
from peercron.core.cluster_state import ClusterState
from peercron.core.model.tokens import Scope
from peercron.core.queries.flows.jobs_of_flow import steps_behind
from peercron.core.queries.leftovers import is_of_purged_team
from peercron.core.queries.namespaces import namespace_of_resource, namespace_of_uid, namespaces_of_flow, teams_of_group
from peercron.core.reasons import coded, words
from peercron.errors import Refused, RunNotFound
from peercron.formats.api import backfills, client_sessions
from peercron.formats.api.endpoint import Access
from peercron.formats.api.pools_and_calendars import GET_CALENDAR, GET_POOL
from peercron.http_api.auth.caller_limits import CALLER_LIMITS, ENDPOINT
from peercron.http_api.auth.rights import REQUIRED_SCOPE, lacks, namespace_in_path, require, rights_of
from peercron.http_api.interfaces import node_of
from peercron.node.history.history_queries import find_old_run

#: Routes whose id is a client session. Their handlers ask `lease_access`.
OF_SESSIONS: Final = frozenset({client_sessions.RENEW, client_sessions.CLOSE})
#: Set by `authorize_id`: the namespace of a run whose job only the history still knows, or else "".
FORMER_NAMESPACE: web.RequestKey[str] = web.RequestKey("former_namespace", str)
_OWN_GROUP: Final = "for the workers of a team, use a caller with scope jobs in its namespace"


def check_access(request: web.Request, scope: Scope) -> None:
    """Raise Refused unless a sender that lacks the scope in the whole cluster may use the route nevertheless."""
    access = request[ENDPOINT].access if ENDPOINT in request else Access.CLUSTER
    if access is Access.PATH:
        require(request, scope, namespace_in_path(request))
    elif access is Access.RESOURCE:
        _check_resource(request, scope)
    elif access is Access.ID and request[ENDPOINT] not in OF_SESSIONS and rights_of(request).confined:
        if FORMER_NAMESPACE in request:
            _check_id(request, scope)
    elif access is Access.GROUP:
        if rights_of(request).namespaces(Scope.JOBS) == frozenset() or not node_of(request).state.namespaces:
            raise lacks(request, scope, instead=_OWN_GROUP if rights_of(request).confined else "")
    elif access in (Access.CLUSTER, Access.OPEN):
        raise lacks(request, scope)
    elif not rights_of(request).namespaces(scope):
        raise lacks(request, scope, "NAMESPACE")  # only the handler could tell which


def _check_resource(request: web.Request, scope: Scope) -> None:
    endpoint, rights, name = request[ENDPOINT], rights_of(request), request.match_info["name"]
    if endpoint is GET_POOL and sees_pool(node_of(request).state, rights, name):
        return
    if endpoint is GET_CALENDAR and rights.confined and sees_calendar(rights, name):
        return
    if not rights.has(scope, namespace := namespace_of_resource(name)):
        own = rights.namespaces(scope) if request.method == "PUT" else None
        raise lacks(request, scope, namespace, instead=f"name it {min(own)}.NAME" if own else "")


def check_group(request: web.Request, state: ClusterState, group: str) -> None:
    """Raise Refused unless the sender may drain and remove the workers of a group that it sees."""
    rights, teams = rights_of(request), teams_of_group(state, group)
    if rights.has(Scope.ADMIN):
        return
    if not teams:
        raise lacks(request, Scope.ADMIN)
    if not all(rights.has(Scope.READ, name) for name in teams):
        raise lacks(request, Scope.ADMIN, what=f"another namespace also has group {group}, so this request")
    for name in teams:
        require(request, Scope.JOBS, name)


def needs_check_of_id(request: web.Request) -> bool:
    """Return whether the sender's access still depends on the namespace of the run, flow or backfill in the path."""
    has_id = request[ENDPOINT].access is Access.ID and request[ENDPOINT] not in OF_SESSIONS
    return has_id and CALLER_LIMITS not in request and not rights_of(request).has(request[REQUIRED_SCOPE])


async def authorize_id(request: web.Request, state: ClusterState) -> None:
    """Raise Refused unless the id in the path is of the sender's namespaces. Each later check repeats this one."""
    id_, old = request.match_info["id"], None
    if not namespace_of_uid(state, id_):
        with suppress(Refused):
            old = await find_old_run(node_of(request), id_)
    if old is not None and is_of_purged_team(state, old.job_key, id_):
        old = None
    request[FORMER_NAMESPACE] = old.job_key.partition("/")[0] if old is not None else ""
    _check_id(request, request[REQUIRED_SCOPE])


def _check_id(request: web.Request, scope: Scope) -> None:
    state, id_, rights = node_of(request).state, request.match_info["id"], rights_of(request)
    kind = request[ENDPOINT].path.split("/")[2]
    of_job = namespace_of_uid(state, id_) or request[FORMER_NAMESPACE]
    namespaces = {of_job, *(namespaces_of_flow(state, id_) if kind == "flows" else ())}
    if not of_job or not all(rights.has(Scope.READ, name) for name in namespaces):
        if kind == "runs":
            raise RunNotFound(id_)
        raise Refused("not_found", words(coded("no_flow", id_) if kind == "flows" else coded("no_backfill", id_)))
    if request[ENDPOINT] is backfills.CANCEL and (job := state.jobs.get(id_.partition("/")[0])) is not None:
        namespaces |= {key.partition("/")[0] for key in steps_behind(state, job.key)}  # it cancels whole flows
    for name in sorted(namespaces):
        require(request, scope, name)


def is_of_team(request: web.Request) -> bool:
    """Return whether the sender is confined. A run or an application counts only in a namespace that has a row."""
    if (sender := request.get(CALLER_LIMITS)) is not None:
        return sender.namespace in node_of(request).state.namespaces
    return REQUIRED_SCOPE in request and not rights_of(request).has(request[REQUIRED_SCOPE])


def label_of_namespaces(request: web.Request) -> str:
    """Return a short text for the namespaces in which the sender has the scope of the request, or "" for all.

    The label of one namespace is its name. The label of several is "+" and a hash, which no namespace can be named.
    """
    scope = Scope.JOBS if request[REQUIRED_SCOPE] is Scope.ADMIN else request[REQUIRED_SCOPE]  # see `Access.GROUP`
    names = ",".join(sorted(rights_of(request).namespaces(scope) or ()))
    return f"+{blake2b(names.encode(), digest_size=16).hexdigest()}" if "," in names else names
