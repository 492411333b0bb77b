"""Python modules with jobs: import them again after a change of their code."""

from __future__ import annotations

from typing import Final

from peercron.api.field_types import Count, JsonObject
from peercron.http.openapi.operation import Operation, optional


class ReloadBody(JsonObject):
    """The node that imports its modules again.

    node: name, id or address of a member; null: all nodes
    """

    node: str | None = None


class ReloadedModule(JsonObject):
    """A module of a node.

    jobs: number of jobs that it defines
    problem: why the module's jobs were not updated; empty if they are up to date
    """

    module: str
    jobs: Count
    problem: str


class ReloadedNode(JsonObject):
    """A node and its modules.

    problem: why the node did not import its modules; empty if it imported them
    """

    node: str
    modules: list[ReloadedModule]
    problem: str


class Reloaded(JsonObject):
    """The results of the import, one for each node."""

    nodes: list[ReloadedNode]


OPERATIONS: Final = {
    "POST /v1/modules:reload": Operation(
        "reloadModules", {200: Reloaded}, body=optional(ReloadBody), extra_errors=frozenset({404})
    ),
}
