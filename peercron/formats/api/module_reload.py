"""Python modules with jobs: import them again after a change of their code."""

from typing import Final, NotRequired, TypedDict

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint
from peercron.formats.api.field_types import Count, JsonObject
from peercron.formats.api.members import MemberName

TAG: Final = "modules"


class ReloadBody(JsonObject):
    """The node that imports its modules again.

    node: name, id or address of a member; null: all nodes
    """

    node: MemberName | None = None


class ReloadedModule(TypedDict):
    """A module of a node.

    jobs: number of jobs that it defines
    problem: why the module's jobs were not updated; empty if they are up to date
    """

    module: str
    jobs: Count
    problem: str


class ReloadedNode(TypedDict):
    """A node and its modules.

    problem: why the node did not import its modules; empty if it imported them
    """

    node: str
    modules: list[ReloadedModule]
    problem: str


class Reloaded(TypedDict):
    """The results of the import, one for each node.

    notes: the workers with Python jobs, which import nothing on request
    """

    nodes: list[ReloadedNode]
    notes: NotRequired[list[str]]


RELOAD: Final = Endpoint[ReloadBody, Reloaded](
    "reloadModules", "POST", "/v1/modules:reload", Scope.JOBS, Access.CLUSTER, extra_errors=(404,)
)
