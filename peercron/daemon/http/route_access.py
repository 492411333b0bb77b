"""Lets a confined caller use a route or refuses it, by the route's `Access`."""

from __future__ import annotations

from unicodedata import normalize

from aiohttp import web

from peercron.core.access import sees_calendar, sees_pool
from peercron.core.model.tokens import Scope
from peercron.core.queries.namespaces import namespace_of_resource
from peercron.daemon.http.interfaces import node_of
from peercron.daemon.http.rights import lacks, require, rights_of
from peercron.daemon.http.worker_runs import ENDPOINT
from peercron.formats.api.endpoint import Access
from peercron.formats.api.pools_and_calendars import GET_CALENDAR, GET_POOL


def check_access(request: web.Request, scope: Scope) -> None:
    """Raise Refused unless a sender that lacks the scope in the whole cluster may use the route nevertheless."""
    access = request[ENDPOINT].access if ENDPOINT in request else Access.CLUSTER
    if access is Access.PATH:
        require(request, scope, namespace_in_path(request))
    elif access is Access.RESOURCE:
        _check_resource(request, scope)
    elif access in (Access.CLUSTER, Access.OPEN, Access.ID) or not rights_of(request).namespaces(scope):
        raise lacks(request, scope)


def namespace_in_path(request: web.Request) -> str:
    """Return the path parameter `namespace`, or else the namespace of the parameter `name`."""
    namespace, slash, _ = normalize("NFC", request.match_info.get("name", "")).partition("/")
    return request.match_info.get("namespace", namespace if slash else "default")


def _check_resource(request: web.Request, scope: Scope) -> None:
    endpoint, rights, name = request[ENDPOINT], rights_of(request), request.match_info["name"]
    if endpoint is GET_POOL and sees_pool(node_of(request).state, rights, name):
        return
    if endpoint is GET_CALENDAR and rights.confined and sees_calendar(rights, name):
        return
    require(request, scope, namespace_of_resource(name))
