"""The node as the sender of a request sees it. Every list and summary reads the state and the history from here."""

from __future__ import annotations

from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.model.tokens import Scope
from peercron.http_api.auth.rights import require, rights_of
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import fresh_state, own_key
from peercron.node.port import NodePort
from peercron.overview.confined_node import confined_node


def visible_node(request: web.Request) -> NodePort:
    """Return the node with the sender's present rights. A reader of the whole cluster gets the node itself."""
    return confined_node(node_of(request), rights_of(request))


async def fresh_visible_state(request: web.Request) -> ClusterState:
    """Return `fresh_state` as the sender sees it. See `access.visible_state`."""
    await fresh_state(request)
    return visible_node(request).state


def readable_key(request: web.Request, name: str) -> str:
    """Return the key of a job that a query names. Raises Refused if the sender may not read its namespace."""
    key = own_key(request, name)
    require(request, Scope.READ, key.partition("/")[0])
    return key


def check_readable(request: web.Request, namespace: str | None) -> None:
    """Raise Refused if a query names a namespace that the sender may not read. An empty list would mislead."""
    if namespace:
        require(request, Scope.READ, namespace)
