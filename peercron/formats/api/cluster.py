"""The cluster as a whole: status, pause, snapshots and metrics. /livez and /readyz check only the answering node."""

from typing import Final, Literal, NotRequired, TypedDict

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import JSON, TEXT, Access, Content, Endpoint, NoFields, NoQuery, NotJson, Reads
from peercron.formats.api.field_types import Count, DurationOrSeconds, InputInstant, Instant, JsonObject, Query, ValueOf
from peercron.formats.api.members import MemberView
from peercron.formats.api.repairs import ClusterVerdict, RepairView
from peercron.formats.api.workers import WorkerSummary
from peercron.formats.service_steps import ServiceStepView

PLAIN: Final = "text/plain"


class Status(TypedDict):
    """The cluster as the answering node sees it.

    node: the answering node
    runs_as: the user that the answering node runs as; root can run jobs as any user
    job_users: the users that `peercron service install --job-users` names on its host; missing if it is not the service
    healthy: true if slots are being planned and all members are healthy; it says nothing about workers
    planning: true if there is a leader and it plans slots
    leader: null if the node knows no leader
    level: feature level that all members support and use
    tzdata: version of the time zone database on the answering node
    quorum: number of voters needed for a majority
    survives: number of voters that can still fail without stopping the cluster
    halted: why this node has stopped; null if it is running normally
    paused: true if the schedules of all jobs are paused
    paused_until: when this pause ends by itself; missing if it has no end
    time_ahead_ms: how far the cluster's time is ahead of most clocks, which stops all schedules; missing if it is not
    notes: problems of the cluster or of the answering node, in sentences for people
    note_codes: a stable name for each of the notes, in the same order
    note_steps: what each of the notes asks of a service of systemd, in the same order; missing before release 0.7.0
    workers: counts by group; only in GET /v1/status and /v1/overview; missing if the cluster has no workers
    scopes: what the sender of the request may do in the whole cluster; only in GET /v1/status and /v1/overview
    namespace_scopes: namespace -> its further scopes there; missing: it has none
    group_scopes: group of workers of a team -> jobs if the sender may drain and remove them, and run if it may silence
        the group for its team; missing: it has no such group, or has the scope admin
    caller: the sender of the request, such as "token ops"; empty: it needed no token; only with `scopes`
    """

    cluster: str
    node: str
    runs_as: str
    job_users: NotRequired[list[str]]
    healthy: bool
    planning: NotRequired[bool]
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
    paused_until: NotRequired[Instant]
    time_ahead_ms: NotRequired[Count]
    notes: list[str]
    note_codes: list[str]
    note_steps: NotRequired[list[list[ServiceStepView]]]
    members: list[MemberView]
    workers: NotRequired[WorkerSummary]
    scopes: NotRequired[list[ValueOf[Scope]]]
    namespace_scopes: NotRequired[dict[str, list[ValueOf[Scope]]]]
    group_scopes: NotRequired[dict[str, list[ValueOf[Scope]]]]
    caller: NotRequired[str]


class Digest(TypedDict):
    """A digest of the state. At the same index it is equal on all nodes."""

    index: Count
    digest: str


class FindingView(TypedDict):
    """A problem that the doctor found.

    severity: "note" if the problem may be intended
    check: stable name of the check, for programs
    where: "cluster", or a kind and a name like "node a" or "job default/x"
    advice: what to do, if possible with a command
    last_line: the error line of the run that has failed; missing: there is none
    repair: the advice as data; missing unless the finding is one of /v1/problems
    """

    severity: Literal["critical", "warning", "note"]
    check: str
    where: str
    what: str
    advice: str
    last_line: NotRequired[str]
    repair: NotRequired[RepairView]


class Diagnosis(TypedDict):
    """The problems that a node found, the worst first.

    node: the answering node
    leader: null if the node knows no leader
    verdict: how the cluster is doing, as in /v1/problems; missing if the scope is one node
    settings: the settings that members should share, without secrets; two nodes agree if their lists share an item
    service_data_dir: the data directory, if the node runs as a service of systemd; else missing
    """

    node: str
    verdict: NotRequired[ClusterVerdict]
    leader: str | None
    term: Count
    index: Count
    tzdata: str
    settings: NotRequired[dict[str, list[str]]]
    service_data_dir: NotRequired[str]
    findings: list[FindingView]


class DoctorQuery(Query):
    """The scope of a diagnosis.

    scope: with `node`, list only the answering node's problems
    """

    scope: Literal["all", "node"] = "all"


class CheckQuery(Query):
    """How a check of the node is shown.

    verbose: list each check
    """

    verbose: bool = False


_CHECK: Final = dict.fromkeys((200, 503), Content(kinds={PLAIN: TEXT}))


class ClusterPauseBody(JsonObject):
    """How long to pause all jobs. Without `duration` and `until`, the pause lasts until somebody ends it."""

    duration: DurationOrSeconds | None = None
    until: InputInstant | None = None


class PausedSlot(TypedDict):
    """The last slot of a job, which fell into the pause of the cluster and got no run.

    command: the command that does its work
    """

    job: str
    slot: Instant
    command: str


class Resumed(Status):
    """The cluster after the end of its pause.

    skipped: the jobs whose last slot fell into the pause; missing before release 0.8.0
    """

    skipped: NotRequired[list[PausedSlot]]


STATUS: Final = Endpoint[NoQuery, Status](
    "getStatus", "GET", "/v1/status", Scope.READ, Access.LIST, reads=Reads.ONCE, missing_errors=(503,)
)
PAUSE: Final = Endpoint[ClusterPauseBody, Status](
    "pauseCluster", "POST", "/v1/cluster:pause", Scope.ADMIN, Access.CLUSTER
)
RESUME: Final = Endpoint[NoFields, Resumed]("resumeCluster", "POST", "/v1/cluster:resume", Scope.ADMIN, Access.CLUSTER)
DIGEST: Final = Endpoint[NoQuery, Digest](
    "getDigest", "GET", "/v1/digest", Scope.READ, Access.CLUSTER, reads=Reads.ONCE, missing_errors=(503,)
)
LIVE: Final = Endpoint[CheckQuery, NotJson]("isAlive", "GET", "/livez", None, Access.OPEN, responses=_CHECK)
READY: Final = Endpoint[CheckQuery, NotJson]("isReady", "GET", "/readyz", None, Access.OPEN, responses=_CHECK)
AUTHORITY: Final = Endpoint[NoQuery, NotJson](
    "getAuthority",
    "GET",
    "/v1/authority",
    None,
    Access.OPEN,
    responses={200: Content(kinds={PLAIN: TEXT})},
    extra_errors=(404,),
)
METRICS: Final = Endpoint[NoQuery, NotJson](
    "readMetrics",
    "GET",
    "/metrics",
    Scope.METRICS,
    Access.CLUSTER,
    responses={200: Content(kinds={PLAIN: TEXT, "application/openmetrics-text": TEXT})},
)
DOCTOR: Final = Endpoint[DoctorQuery, Diagnosis](
    "diagnose", "GET", "/v1/doctor", Scope.READ, Access.CLUSTER, reads=Reads.ONCE, missing_errors=(503,)
)
DESCRIBE: Final = Endpoint[NoQuery, NotJson](
    "describe",
    "GET",
    "/openapi.json",
    None,
    Access.OPEN,
    responses={200: Content(kinds={JSON: {"type": "object"}}, headers=("ETag",)), 304: Content(headers=("ETag",))},
    headers=("Known-ETag",),
)
