"""Overview: what happens in the cluster now, on one screen."""

from typing import Annotated, Any, Final, NotRequired, TypedDict

from msgspec import Meta

from peercron.api.cluster import Status
from peercron.api.endpoint import Endpoint, Reads
from peercron.api.field_types import Count, Instant, Key, Number, Query, ValueOf
from peercron.api.jobs import PauseView
from peercron.api.locks import LockView
from peercron.api.queues import QueueView
from peercron.api.streams import EventView
from peercron.core.limits import JOBS_MAX
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.tokens import Scope

#: Maximum number of rows in each table of the overview.
ROWS_MAX: Final = 100


class Counts(TypedDict):
    """How many rows there are in total. The tables of the overview show only the first ones.

    runs: live runs, with their shards
    waiting: runs that wait for a node, a pool, a lock or the end of a delay
    waiters: requests and runs that wait for a lock
    """

    jobs: Count
    runs: Count
    waiting: Count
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


class ComingSlot(TypedDict):
    """A future slot."""

    job: Key
    at: Instant


class Overview(TypedDict):
    """The current activity.

    at: wall clock of the node
    runs: live attempts, the oldest first
    coming: the jobs that run next, each with its next slot, the soonest first
    queues: the longest queues first
    locks: the locks with the most waiters first; their waiters are left out
    events: recent events, the newest last; like those of /v1/events
    """

    at: Instant
    status: Status
    counts: Counts
    runs: list[LiveAttempt]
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


class JobSummary(JobSettings, PauseView):
    """The summary of a job. It has the keys of jobs.toml that say what starts the job, such as `schedule` or `after`.

    task: what the job runs, shortened to one line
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


class JobSummaries(TypedDict):
    """Summaries of jobs.

    index: index of the state that they describe
    total: number of all jobs
    """

    index: Count
    total: Count
    jobs: list[JobSummary]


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


class SummariesQuery(Query):
    """Which jobs to list.

    names: only these jobs, separated by commas
    limit: maximum number of jobs
    """

    names: Annotated[str, Meta(examples=["default/hello"])] | None = None
    limit: Annotated[int, Meta(ge=1, le=JOBS_MAX)] = JOBS_MAX


class UpcomingQuery(Query):
    """The period whose slots are counted.

    hours: length of the period in hours
    """

    hours: Annotated[int, Meta(ge=1, le=168)] = 24


OVERVIEW: Final = Endpoint[OverviewQuery, Overview]("getOverview", "GET", "/v1/overview", Scope.READ, reads=Reads.ONCE)
JOB_SUMMARIES: Final = Endpoint[SummariesQuery, JobSummaries](
    "listJobSummaries", "GET", "/v1/overview/jobs", Scope.READ, reads=Reads.ONCE
)
UPCOMING_SLOTS: Final = Endpoint[UpcomingQuery, UpcomingSlots](
    "listUpcomingSlots", "GET", "/v1/overview/slots", Scope.READ, reads=Reads.ONCE
)


def _with_open_events(schema: dict[str, Any]) -> None:
    """Describe the events as release 0.3.0 does: as objects whose fields are text, whole numbers or null."""
    values = {"anyOf": [{"type": "string"}, {"type": "integer"}, {"type": "null"}]}
    schema["properties"]["events"]["items"] = {"type": "object", "additionalProperties": values}


REFINED: Final = {"Overview": _with_open_events}
