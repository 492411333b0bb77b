"""Author: the caller for whom a change is previewed."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from peercron.access.rights import Rights
from peercron.clock import Clock
from peercron.core.cluster_state import ClusterState
from peercron.errors import Refused
from peercron.node.port import NodePort
from peercron.overview.confined_node import confined_node


class Author(NamedTuple):
    node: NodePort
    clock: Clock
    rights: Rights
    #: Returns the refusal for a scope that the author lacks in a namespace. It also takes `what` and `instead`.
    lacks: Callable[..., Refused]

    @property
    def visible_state(self) -> ClusterState:
        return confined_node(self.node, self.rights).state
