"""Health: the results of the jobs' health checks, and the slots that one node runs in mode slice."""

from typing import Final, TypedDict

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, Reads
from peercron.formats.api.field_types import Instant, Key, Query
from peercron.formats.api.parameters import OnlyJob
from peercron.formats.api.slice_mode import Slices

TAG: Final = "health"


class Observation(TypedDict):
    """The result of a health check, as one node reports it.

    node: the node that reports; it may be the checked node itself or another one
    """

    node: str
    well: bool
    since: Instant
    detail: str


class Health(TypedDict):
    """One check of one job on one node.

    well: null if there is no result yet
    reason: why the check fails
    """

    job: Key
    check: str
    node: str
    well: bool | None
    reason: str
    since: Instant | None
    observers: list[Observation]


class HealthList(TypedDict):
    """Results of health checks: one for each check of a job and each node that may run the job."""

    health: list[Health]


class OneJobQuery(Query):
    """Selects one job."""

    job: OnlyJob | None = None


LIST: Final = Endpoint[OneJobQuery, HealthList](
    "listHealth", "GET", "/v1/health", Scope.READ, Access.LIST, reads=Reads.BLOCKING, extra_errors=(404,)
)
#: This route is declared here to keep its OpenAPI tag: generated clients group methods by tag.
LIST_SLICES: Final = Endpoint[OneJobQuery, Slices](
    "listSlices", "GET", "/v1/slices", Scope.READ, Access.CLUSTER, reads=Reads.ONCE, missing_errors=(503,)
)
