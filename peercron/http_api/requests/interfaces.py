"""A request as the shared handlers see it, and a row of the routes that the socket of a host serves."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Protocol

from peercron.clock import Clock
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.formats.api.endpoint import Endpoint
from peercron.node.port import NodePort


class Request(Protocol):
    """A request whose sender may use its route."""

    node: NodePort
    clock: Clock
    headers: Mapping[str, str]
    #: The parameters of the path.
    names: Mapping[str, str]
    #: The namespace that the sender means by a name without one.
    namespace: str

    @property
    def is_of_team(self) -> bool:
        """Whether the sender has the scope of the route only in some namespaces."""
        ...

    async def commit(self, command: Command) -> Done:
        """Propose the command once per Idempotency-Key, and wait until this node has applied it."""
        ...

    async def fresh_state(self) -> ClusterState:
        """Return a state with every write that was acknowledged before the request."""
        ...

    def visible_state(self) -> ClusterState:
        """Return the present state as the sender sees it."""
        ...

    def still_waits(self) -> bool:
        """Return whether the sender is still connected. Raises Refused if it has lost its rights."""
        ...


#: A handler gets the request and its parsed query or body, and returns the JSON of the response.
Routes = Mapping[Endpoint[Any, Any], Callable[[Request, Any], Awaitable[object]]]
