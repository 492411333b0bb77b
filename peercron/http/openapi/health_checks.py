"""Health: the results of the jobs' health checks, and the slots that one node runs in mode slice."""

from __future__ import annotations

from typing import Final

from peercron.api.field_types import Instant, JsonObject, Key
from peercron.http.openapi import slice_mode
from peercron.http.openapi.operation import Operation


class Observation(JsonObject):
    """The result of a health check, as one node reports it.

    node: the node that reports; it may be the checked node itself or another one
    """

    node: str
    well: bool
    since: Instant
    detail: str


class Health(JsonObject):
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


class HealthList(JsonObject):
    """Results of health checks: one for each check of a job and each node that may run the job."""

    health: list[Health]


OPERATIONS: Final = {
    "GET /v1/health": Operation("listHealth", {200: HealthList}, extra_errors=frozenset({404})),
    # /v1/slices is listed here to keep its OpenAPI tag from release 0.2.0: generated clients group methods by tag.
    **slice_mode.OPERATIONS,
}
