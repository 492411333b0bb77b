"""The cluster as a whole: status, pause, snapshots and metrics. /livez and /readyz check only the answering node."""

from __future__ import annotations

from typing import Final, Literal

from msgspec import UNSET, UnsetType

from peercron.api.field_types import Count, JsonObject
from peercron.core.model.tokens import Scope
from peercron.http.openapi.members import MemberView
from peercron.http.openapi.operation import ANYTHING, JSON, TEXT, Content, Operation
from peercron.http.openapi.parameters import choice, flag
from peercron.http.routes.doctor import SCOPES

BYTES: Final = "application/octet-stream"
PLAIN: Final = "text/plain"


class Status(JsonObject):
    """The cluster as the answering node sees it.

    node: the answering node
    runs_as: the user that the answering node runs as; only root can run jobs as other users
    healthy: true if there is a leader and all members are healthy
    leader: null if the node knows no leader
    level: feature level that all members support and use
    tzdata: version of the time zone database on the answering node
    quorum: number of voters needed for a majority
    survives: number of voters that can still fail without stopping the cluster
    halted: why this node has stopped; null if it is running normally
    paused: true if the schedules of all jobs are paused
    notes: problems of the cluster or of the answering node, in sentences for people
    note_codes: a stable name for each of the notes, in the same order
    scopes: what the sender of the request may do; only in GET /v1/status
    """

    cluster: str
    node: str
    runs_as: str
    healthy: bool
    leader: str | None
    term: Count
    index: Count
    level: Count
    tzdata: str
    voters: Count
    quorum: Count
    survives: Count
    halted: str | None
    paused: bool
    notes: list[str]
    note_codes: list[str]
    members: list[MemberView]
    scopes: list[Scope] | UnsetType = UNSET


class Digest(JsonObject):
    """A digest of the state. At the same index it is equal on all nodes."""

    index: Count
    digest: str


class Origin(JsonObject):
    """The cluster from which a snapshot was saved, with its index and generation at that time."""

    cluster: str
    index: Count
    generation: Count


class Restored(JsonObject):
    """The result of a restore.

    index: index of the command that replaced the state
    generation: grows with each restore; indexes of different generations cannot be compared
    """

    restored: Origin
    index: Count
    generation: Count
    jobs: Count
    runs: Count
    ledger: Count
    keys: Count


class FindingView(JsonObject):
    """A problem that the doctor found.

    severity: "note" if the problem may be intended
    check: stable name of the check, for programs
    where: "cluster", or a kind and a name like "node a" or "job default/x"
    advice: what to do, if possible with a command
    """

    severity: Literal["critical", "warning", "note"]
    check: str
    where: str
    what: str
    advice: str


class Diagnosis(JsonObject):
    """The problems that a node found, the worst first.

    node: the answering node
    leader: null if the node knows no leader
    """

    node: str
    leader: str | None
    term: Count
    index: Count
    tzdata: str
    findings: list[FindingView]


_CHECK: Final = Content(kinds={PLAIN: TEXT})
_VERBOSE: Final = {"verbose": flag("list each check")}
OPERATIONS: Final = {
    "GET /v1/status": Operation("getStatus", {200: Status}, missing_errors=frozenset({503})),
    "POST /v1/cluster:pause": Operation("pauseCluster", {200: Status}),
    "POST /v1/cluster:resume": Operation("resumeCluster", {200: Status}),
    "GET /v1/digest": Operation("getDigest", {200: Digest}, missing_errors=frozenset({503})),
    "GET /v1/snapshot": Operation(
        "saveSnapshot", {200: Content(kinds={BYTES: ANYTHING})}, extra_errors=frozenset({429})
    ),
    "PUT /v1/snapshot": Operation(
        "restoreSnapshot",
        {200: Restored},
        body=Content(kinds={BYTES: ANYTHING}),
        extra_errors=frozenset({408}),
    ),
    "GET /livez": Operation("isAlive", {200: _CHECK, 503: _CHECK}, parameters=_VERBOSE),
    "GET /readyz": Operation("isReady", {200: _CHECK, 503: _CHECK}, parameters=_VERBOSE),
    "GET /metrics": Operation("readMetrics", {200: Content(kinds={PLAIN: TEXT, "application/openmetrics-text": TEXT})}),
    "GET /v1/doctor": Operation(
        "diagnose",
        {200: Diagnosis},
        parameters={"scope": choice("with `node`, list only the answering node's problems", *SCOPES, default="all")},
        missing_errors=frozenset({503}),
    ),
    "GET /openapi.json": Operation(
        "describe",
        {200: Content(kinds={JSON: {"type": "object"}}, headers=("ETag",)), 304: Content(headers=("ETag",))},
        headers=("Known-ETag",),
    ),
}
