"""Workers: list them with counts by group, and drain, remove and confirm them down."""

from typing import Annotated, Any, Final, Literal, NotRequired, TypedDict

from msgspec import Meta

from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.model.tokens import Scope
from peercron.core.names import is_valid_name
from peercron.formats.api.endpoint import Access, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import NAME, Count, Instant, JsonObject, Query, must_be
from peercron.formats.api.members import ConfirmedDown
from peercron.formats.api.parameters import After, Limit, text

WorkerState = Literal["online", "stopping", "stopped", "lost", "removed"]


class FaultView(TypedDict):
    """Something that is wrong with an online worker.

    cause: the worker's own words, from when the fault began
    """

    kind: Literal["disk", "clock", "mail", "task", "imports"]
    cause: str
    remedy: str


class WorkerView(TypedDict):
    """A worker. Its name, data centre, tags and version are what the worker says about itself.

    state: `stopped` means that it has said goodbye; `lost` means that its lease has run out; `removed` means that it is
        no longer a worker, but may still run attempts
    drained: true if it gets no new work
    ephemeral: true if it is not expected back once it is offline
    since: when it came online, or went offline
    running: number of its live attempts
    disconnected: how many of them are disconnected: their session has ended, but they may still run
    runs_max: maximum number of its live attempts
    level: the newest feature level that its version supports
    session: number of its session; each new session has a larger number
    token: name of the token with which it has joined
    """

    name: str
    id: str
    group: str
    state: WorkerState
    drained: bool
    ephemeral: bool
    since: Instant
    running: Count
    disconnected: Count
    runs_max: Count
    dc: str
    tags: dict[str, str]
    version: str
    level: Count
    session: Count
    lease_ms: Count
    token: str
    faults: list[FaultView]


class WorkerCounts(TypedDict):
    """Numbers of workers. Removed workers count only in `running` and `disconnected`.

    total: the sum of `online`, `stopped` and `lost`
    online: workers with an open session, also drained and stopping ones
    running: live attempts
    disconnected: how many of them are disconnected
    runs_max: sum of `runs_max` of the workers that get new work
    """

    total: Count
    online: Count
    stopped: Count
    lost: Count
    drained: Count
    running: Count
    disconnected: Count
    runs_max: Count


class WorkerGroup(WorkerCounts):
    """The numbers of one group.

    versions: release -> number of online workers; only the five most frequent
    """

    name: str
    versions: dict[str, Count]


class WorkerSummary(TypedDict):
    """All workers, counted.

    groups: by name; of more than 100 groups, those with lost workers and then the largest
    group_count: number of all groups
    """

    counts: WorkerCounts
    groups: list[WorkerGroup]
    group_count: Count


class WorkerList(WorkerSummary):
    """Counts by group, and a page of workers in the order of their names. Only ?group= narrows the counts.

    matching: number of workers that match the filters, on all pages
    next: to get the next page, send this text as `after`; left out on the last page
    """

    matching: Count
    workers: list[WorkerView]
    next: NotRequired[str]


class WorkersQuery(Query):
    """Which workers are listed.

    group: only this group
    state: only workers in this state; `offline` means stopped or lost, and `faulty` online with a fault
    name: only names that match this pattern, in which * stands for any text
    tag: only workers with this tag, as KEY or KEY=VALUE
    """

    group: Annotated[str, Meta(examples=["web"])] = ""
    state: Literal["online", "stopping", "stopped", "lost", "removed", "offline", "drained", "faulty"] | None = None
    name: Annotated[str, Meta(max_length=256, examples=["web-*"])] = ""
    tag: Annotated[str, Meta(examples=["disk=ssd"])] = ""
    after: After | None = None
    limit: Limit = 100


class WorkerRemoved(TypedDict):
    """The worker that was removed.

    running: number of its attempts that may still run
    """

    removed: str
    id: str
    running: Count


_JobKeys = Annotated[
    tuple[str, ...],
    must_be("a list of keys of jobs", lambda keys: type(keys) is list and all(type(each) is str for each in keys)),
]


def _are_lists_of_names(value: object) -> bool:
    lists = value.values() if type(value) is dict else [None]
    return all(
        type(names) is list and all(type(each) is str and each.isidentifier() for each in names) for names in lists
    )


class ImportBody(JsonObject):
    """The Python jobs of one module.

    module: its name
    jobs: its jobs, with the keys of jobs.toml; `pool` may also declare a pool, as an object with name, size and rate
    moved: keys of the jobs that it takes over from other modules of the same group
    kept: keys of jobs that are not deleted, because another module is about to take them over
    parameters: the names of the parameters of each function, by the `class` of its job
    is_repeated: change nothing, unless the module's jobs can now be taken over from another group
    """

    module: Annotated[str, Meta(min_length=1, max_length=NAME_LENGTH_MAX)]
    jobs: Annotated[
        list[dict[str, Any]],
        must_be("a list of jobs", lambda jobs: type(jobs) is list and all(type(each) is dict for each in jobs)),
    ]
    moved: _JobKeys = ()
    kept: _JobKeys = ()
    parameters: Annotated[
        dict[str, list[str]] | None, must_be("an object with lists of names", _are_lists_of_names)
    ] = None
    is_repeated: bool = False


class SkippedImport(TypedDict):
    """A job that an import has left as it is, because it has another owner.

    module: the module of the same group that owns the job; empty: it has another kind of owner
    group: the other group of workers for which the same module has defined the job
    """

    job: str
    reason: str
    module: str
    group: NotRequired[str]


class Imported(TypedDict):
    """The outcome of an import.

    changed: how many jobs were created, changed or deleted
    outdated: says which workers have newer code, if the request has changed nothing for that reason
    """

    changed: Count
    skipped: list[SkippedImport]
    outdated: NotRequired[str]


class RemoveOfflineBody(JsonObject):
    """The group whose offline workers are removed."""

    group: Annotated[
        str,
        Meta(pattern=f"^{NAME}$"),
        must_be("the name of a group", lambda given: isinstance(given, str) and is_valid_name(given)),
    ]


class OfflineRemoved(TypedDict):
    """How many offline workers of a group were removed."""

    group: str
    removed: Count


_WORKER: Final = {"name": text("name or id of a worker", minLength=1)}
_PATH: Final = "/v1/workers/{name:[^/:]+}"
LIST: Final = Endpoint[WorkersQuery, WorkerList](
    "listWorkers", "GET", "/v1/workers", Scope.READ, Access.LIST, reads=Reads.BLOCKING
)
GET: Final = Endpoint[NoQuery, WorkerView](
    "getWorker", "GET", _PATH, Scope.READ, Access.LIST, reads=Reads.BLOCKING, path_parameters=_WORKER
)
REMOVE: Final = Endpoint[NoQuery, WorkerRemoved](
    "removeWorker", "DELETE", _PATH, Scope.ADMIN, Access.GROUP, path_parameters=_WORKER
)
REMOVE_OFFLINE: Final = Endpoint[RemoveOfflineBody, OfflineRemoved](
    "removeOfflineWorkers", "POST", "/v1/workers:remove-offline", Scope.ADMIN, Access.GROUP, extra_errors=(404,)
)
DRAIN: Final = Endpoint[NoQuery, WorkerView](
    "drainWorker", "POST", f"{_PATH}:drain", Scope.ADMIN, Access.GROUP, path_parameters=_WORKER
)
UNDRAIN: Final = Endpoint[NoQuery, WorkerView](
    "undrainWorker", "POST", f"{_PATH}:undrain", Scope.ADMIN, Access.GROUP, path_parameters=_WORKER
)
CONFIRM_DOWN: Final = Endpoint[NoQuery, ConfirmedDown](
    "confirmWorkerDown", "POST", f"{_PATH}:confirm-down", Scope.ADMIN, Access.CLUSTER, path_parameters=_WORKER
)
IMPORT: Final = Endpoint[ImportBody, Imported](
    "importWorkerJobs", "POST", "/v1/workers:import", Scope.JOBS, Access.BODY
)
