"""Health: the results of the jobs' health checks, and the slots that one node runs in mode slice."""

from __future__ import annotations

from typing import Final

from peercron.core.model.runs import RunState
from peercron.http.openapi.field_types import Instant, JsonObject, Key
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
    """The health checks of jobs on the nodes that may run them."""

    health: list[Health]


class SliceSlot(JsonObject):
    """A slot that runs on the answering node now."""

    slot: int
    scheduled_for: Instant


class SliceEntry(JsonObject):
    """An outcome that the answering node has not reported to the cluster yet."""

    slot: int
    scheduled_for: Instant
    outcome: RunState
    reason: str
    started_at: Instant | None
    finished_at: Instant | None
    exit_code: int | None


class SliceJob(JsonObject):
    """The answering node's own slots of a job.

    nodes: nodes that take turns at running the job, in this order
    next: the next slot of the answering node
    untold: outcomes that the answering node has not reported to the cluster yet
    """

    job: Key
    nodes: list[str]
    next: Instant | None
    running: list[SliceSlot]
    untold: list[SliceEntry]


class Slices(JsonObject):
    """Jobs in mode slice with `on_absent` = skip, as the answering node knows them. They need no quorum.

    doubt: the clock problem that keeps the node from starting slots; null if there is none
    """

    node: str
    doubt: str | None
    jobs: list[SliceJob]


OPERATIONS: Final = {
    "GET /v1/health": Operation("listHealth", {200: HealthList}, extra_errors=frozenset({404})),
    "GET /v1/slices": Operation("listSlices", {200: Slices}, missing_errors=frozenset({503})),
}
