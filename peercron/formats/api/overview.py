"""Overview: what happens in the cluster now, on one screen."""

from enum import StrEnum
from typing import Annotated, Any, Final, NotRequired, TypedDict

from msgspec import Meta

from peercron.core.limits import JOBS_MAX, RUNS_KEPT_PER_JOB
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.tokens import Scope
from peercron.formats.api.cluster import Status
from peercron.formats.api.endpoint import Access, Content, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import Count, Instant, Key, Number, Query, ValueOf, parsed_by
from peercron.formats.api.jobs import PauseView
from peercron.formats.api.locks import LockView
from peercron.formats.api.parameters import OnlyNamespace
from peercron.formats.api.queues import QueueView
from peercron.formats.api.repairs import ClusterVerdict
from peercron.formats.api.runs import LockWait, PoolWait
from peercron.formats.api.streams import EventView

#: Maximum number of rows in each table of the overview.
ROWS_MAX: Final = 100
#: Maximum number of jobs in a list by namespace.
GROUPED_JOBS_MAX: Final = 1_000
NAMESPACES_MAX: Final = 1_000
FILTER_LENGTH_MAX: Final = 200


class Condition(StrEnum):
    """How a job is doing, the most urgent first."""

    FAILING = "failing"  # It has failed or missed a slot, and has not succeeded since.
    OVERDUE = "overdue"  # It breaks an expectation, is stalled, or runs much longer than usual.
    RUNNING = "running"
    WAITING = "waiting"
    PAUSED = "paused"
    SKIPPED = "skipped"
    CANCELLED = "cancelled"
    SUCCEEDED = "succeeded"
    NEW = "new"  # It has had no slot yet.


class Order(StrEnum):
    """The order of a list of jobs."""

    CREATED = "created"
    ATTENTION = "attention"
    MATCH = "match"
    NAME = "name"
    NEXT = "next"
    LAST = "last"
    TOOK = "took"
    FAILURES = "failures"


class Counts(TypedDict):
    """How many rows there are in total. The tables of the overview show only the first ones.

    runs: live runs, with their shards
    waiting: runs that wait for a node, a pool, a lock or the end of a delay
    queued: these, and the runs that wait for their turn or in a queue
    waiters: requests and runs that wait for a lock
    """

    jobs: Count
    runs: Count
    waiting: Count
    queued: NotRequired[Count]
    queues: Count
    items: Count
    locks: Count
    waiters: Count


class LiveAttempt(TypedDict):
    """An attempt that has not ended.

    id: id of its run
    attempt: its number
    since: when it started, or was assigned to its node
    disconnected: true if its node has lost the cluster; else missing
    """

    id: str
    job: Key
    node: str
    attempt: Number
    state: ValueOf[AttemptState]
    scheduled_for: Instant
    since: Instant
    disconnected: NotRequired[bool]


class QueuedRun(TypedDict):
    """A run or shard that waits for its next attempt.

    since: when it was created
    reason: why it waits
    """

    id: str
    job: Key
    since: Instant
    reason: str
    waits_for_pool: NotRequired[PoolWait]
    waits_for_lock: NotRequired[LockWait]


class ComingSlot(TypedDict):
    """A future slot."""

    job: Key
    at: Instant


class Overview(TypedDict):
    """The current activity.

    at: wall clock of the node
    runs: live attempts, the oldest first
    queued: runs that wait, the oldest first
    coming: the jobs that run next, each with its next slot, the soonest first
    queues: the longest queues first
    locks: the locks with the most waiters first; their waiters are left out
    events: recent events, the newest last; like those of /v1/events
    """

    at: Instant
    status: Status
    counts: Counts
    runs: list[LiveAttempt]
    queued: NotRequired[list[QueuedRun]]
    coming: list[ComingSlot]
    queues: list[QueueView]
    locks: list[LockView]
    events: list[EventView]


class LastSlot(TypedDict):
    """The last slot of a job, and how it ended.

    at: when the slot got its outcome
    """

    run: str
    outcome: ValueOf[RunState]
    at: Instant
    reason: str


class RecentSlot(TypedDict):
    """A recent slot of a job, or a live run.

    at: time of the slot
    took_ms: duration with all attempts; null: the run is live, never started, or its details were dropped
    """

    run: str
    at: Instant
    outcome: ValueOf[RunState]
    took_ms: Count | None


class JobSettings(TypedDict, total=False):
    """The keys of jobs.toml in the summary of a job."""

    schedule: str
    timezone: str
    every: str
    at: str
    when: str
    on: dict[str, Any]
    webhook: bool
    application: dict[str, Any]
    after: list[Key]
    queue: str
    tags: list[str]
    workers: list[str]
    description: str


class Backlog(TypedDict):
    """The work of a job that waits for a pool, for a lock, or behind a delayed item of its group.

    text: how many runs, shards and items wait, and for what
    earliest_start: none of them starts earlier; null: unknown
    """

    job: Key
    text: str
    earliest_start: Instant | None


class JobSummary(JobSettings, PauseView):
    """The summary of a job. It has the keys of jobs.toml that say what starts the job, such as `schedule` or `after`.

    task: what the job runs, shortened to one line
    description: shortened to one line
    condition: the most urgent condition of the job; if nothing else applies, the outcome of its last slot
    in_words: the schedule in plain English; missing if the job has no time-based trigger
    last_line: the error line of the run with which the job is failing; missing: there is none
    backlog: missing: nothing waits in this way
    running_since: start of its oldest running run; missing: none is running
    slots: the last slots, the oldest first, and then live runs; only if the request has `slots`
    paused_until: when the job resumes automatically; missing unless the job is paused for a limited time
    pause_note: note about the pause; missing: there is none
    paused_by: who paused the job; missing: not known
    recent: the most recent slots, the newest last, each as [id, slot, outcome]; the full run id is `{uid}/{id}`, or
        `{uid}/{slot}` if id is empty
    last_duration_ms: duration of the last run that ended; null if that run never started, or no run has ended yet
    """

    uid: str
    key: Key
    mode: ValueOf[Mode]
    owner: str
    task: str
    paused: bool
    next: Instant | None
    running: Count
    queued: Count
    recent: list[tuple[str, int, ValueOf[RunState]]]
    last: LastSlot | None
    last_duration_ms: Count | None
    condition: ValueOf[Condition]
    in_words: NotRequired[str]
    last_line: NotRequired[str]
    backlog: NotRequired[Backlog]
    running_since: NotRequired[Instant]
    slots: NotRequired[list[RecentSlot]]


class JobSummaries(TypedDict):
    """Summaries of jobs.

    index: index of the state that they describe
    total: number of all jobs
    matched: number of the jobs that the request selects, on all pages
    counts: condition -> number of jobs in it, as if the request had no `condition`; a job can be in several
    """

    index: Count
    total: Count
    matched: Count
    counts: dict[str, Count]
    jobs: list[JobSummary]


class NamespaceCounts(TypedDict):
    """The numbers of the jobs of a namespace."""

    name: str
    jobs: Count
    failing: Count
    overdue: Count


class NamespaceJobs(NamespaceCounts):
    """A namespace with the jobs that the request selects.

    jobs: number of these jobs
    rows: the first of them
    """

    rows: list[JobSummary]


class JobsByNamespace(TypedDict):
    """Jobs, grouped by namespace. In the order `attention`, namespaces with failing jobs come first.

    total: number of all jobs
    matched: number of the jobs that the request selects
    counts: condition -> number of jobs in it, as if the request had no `condition`; a job can be in several
    more_namespaces: number of the namespaces that are left out
    """

    total: Count
    matched: Count
    counts: dict[str, Count]
    namespaces: list[NamespaceJobs]
    more_namespaces: Count


class Navigation(TypedDict):
    """The numbers that every page of the dashboard shows.

    verdict: how the cluster is doing, as in /v1/problems
    problems: number of the open problems, grouped as in /v1/problems, without silenced ones
    namespaces: sorted by name; if there are too many, those with failing jobs are kept
    more_namespaces: number of the namespaces that are left out
    """

    verdict: NotRequired[ClusterVerdict]
    problems: Count
    silenced: Count
    jobs: Count
    namespaces: list[NamespaceCounts]
    more_namespaces: Count


class UpcomingMinute(TypedDict):
    """A minute with slots.

    at: time of the first slot in the minute
    slots: number of slots in the minute
    jobs: some of the jobs with these slots
    """

    at: Instant
    slots: Count
    jobs: list[Key]


class UpcomingSlots(TypedDict):
    """Future slots, counted by minute. Minutes without a slot are missing.

    until: end of the period that the response covers; the period is shorter than requested if it has very many slots
    """

    until: Instant
    minutes: list[UpcomingMinute]


class OverviewQuery(Query):
    """The size of the overview.

    limit: maximum number of rows in each table
    """

    limit: Annotated[int, Meta(ge=1, le=ROWS_MAX)] = 10


def _filter(given: str) -> str:
    if len(given) > FILTER_LENGTH_MAX:
        raise ValueError(f"must have at most {FILTER_LENGTH_MAX} characters")
    return given


def opened_rows(given: str) -> dict[str, int]:
    """Return namespace -> number of jobs, from the parameter `open`. Raises ValueError if it is invalid.

    >>> opened_rows("billing:100,crm:0")
    {'billing': 100, 'crm': 0}
    """
    pairs = [part.partition(":") for part in given.split(",") if part]
    if not all(name and count.isdecimal() and len(count) < 7 for name, _, count in pairs):
        raise ValueError(f"{given!r:.80}: must be namespaces with numbers of jobs, like billing:100,crm:0")
    return {name: int(count) for name, _, count in pairs}


def _open(given: str) -> str:
    opened_rows(given)
    return given


class FilterQuery(Query):
    """Which jobs to list, and in which order.

    q: only jobs with each of these words in their name, description, schedule, task, owner or tags; tag:night,
        owner:ops and namespace:etl search one field
    condition: only jobs in this condition, even if they are in a more urgent one too
    order: attention: by condition; match: those whose name fits `q` best; next: by next slot; last: the newest outcome
        first; took: the longest last run first; failures: the most recent failures first
    slots: list this many recent slots of each job with their durations
    """

    q: Annotated[str, Meta(examples=["tag:night backup"]), parsed_by(_filter)] = ""
    namespace: OnlyNamespace | None = None
    condition: Condition | None = None
    order: Order = Order.CREATED
    slots: Annotated[int, Meta(ge=0, le=RUNS_KEPT_PER_JOB)] = 0


class NamespacesQuery(FilterQuery):
    """Which jobs to list by namespace.

    open: how many jobs to list of these namespaces
    limit: maximum number of namespaces
    """

    open: Annotated[str, Meta(examples=["default:100"]), parsed_by(_open)] = ""
    limit: Annotated[int, Meta(ge=1, le=NAMESPACES_MAX)] = 100


class SummariesQuery(FilterQuery):
    """Which jobs to list.

    names: only these jobs, separated by commas
    limit: maximum number of jobs
    offset: leave out this many jobs at the beginning
    """

    names: Annotated[str, Meta(examples=["default/hello"])] | None = None
    limit: Annotated[int, Meta(ge=1, le=JOBS_MAX)] = JOBS_MAX
    offset: Annotated[int, Meta(ge=0, le=JOBS_MAX)] = 0


class UpcomingQuery(Query):
    """The period whose slots are counted.

    hours: length of the period in hours
    """

    hours: Annotated[int, Meta(ge=1, le=168)] = 24


def polled(response: type) -> dict[str, Any]:
    """Return the arguments of an endpoint that answers 304 to a client that has the response already."""
    responses = {200: Content(response, headers=("ETag",)), 304: Content(headers=("ETag",))}
    return {"reads": Reads.ONCE, "responses": responses, "headers": ("Known-ETag",)}


OVERVIEW: Final = Endpoint[OverviewQuery, Overview](
    "getOverview", "GET", "/v1/overview", Scope.READ, Access.LIST, reads=Reads.ONCE
)
JOB_SUMMARIES: Final = Endpoint[SummariesQuery, JobSummaries](
    "listJobSummaries", "GET", "/v1/overview/jobs", Scope.READ, Access.LIST, reads=Reads.ONCE
)
JOBS_BY_NAMESPACE: Final = Endpoint[NamespacesQuery, JobsByNamespace](
    "listJobsByNamespace", "GET", "/v1/overview/namespaces", Scope.READ, Access.LIST, **polled(JobsByNamespace)
)
NAVIGATION: Final = Endpoint[NoQuery, Navigation](
    "getNavigation", "GET", "/v1/overview/navigation", Scope.READ, Access.LIST, **polled(Navigation)
)
UPCOMING_SLOTS: Final = Endpoint[UpcomingQuery, UpcomingSlots](
    "listUpcomingSlots", "GET", "/v1/overview/slots", Scope.READ, Access.LIST, reads=Reads.ONCE
)


def _with_open_events(schema: dict[str, Any]) -> None:
    """Describe the events as objects whose fields are text, whole numbers or null."""
    values = {"anyOf": [{"type": "string"}, {"type": "integer"}, {"type": "null"}]}
    schema["properties"]["events"]["items"] = {"type": "object", "additionalProperties": values}


REFINED: Final = {"Overview": _with_open_events}
