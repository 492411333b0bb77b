"""Gives an HTTP request to the handlers in `http_api.requests`."""

from __future__ import annotations

from collections.abc import Mapping

from aiohttp import web

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.http_api.auth.auth import authorize_again
from peercron.http_api.auth.disconnects import is_disconnected
from peercron.http_api.auth.rights import own_namespace
from peercron.http_api.auth.route_access import is_of_team
from peercron.http_api.auth.visible_node import visible_node
from peercron.http_api.interfaces import CLOCK, node_of
from peercron.http_api.parsing.request_parameters import fresh_state
from peercron.http_api.writes.commit import commit


class HttpRequest:
    """Implements `requests.interfaces.Request`."""

    def __init__(self, request: web.Request) -> None:
        self._request, self.node, self.clock = request, node_of(request), request.app[CLOCK]
        self.headers: Mapping[str, str] = request.headers
        self.names: Mapping[str, str] = request.match_info
        self.namespace = own_namespace(request)

    @property
    def is_of_team(self) -> bool:
        return is_of_team(self._request)

    async def commit(self, command: Command) -> Done:
        return await commit(self._request, command)

    async def fresh_state(self) -> ClusterState:
        return await fresh_state(self._request)

    def visible_state(self) -> ClusterState:
        return visible_node(self._request).state

    def still_waits(self) -> bool:
        if is_disconnected(self._request):
            return False
        authorize_again(self._request)
        return True
