"""Problems, grouped by their cause, and the activity of the cluster."""

from typing import Annotated, Final, NotRequired, TypedDict

from msgspec import Meta

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint
from peercron.formats.api.field_types import Count, Instant, Key, Query
from peercron.formats.api.history import SINCE, MissingTime, RepeatedRuns, Since
from peercron.formats.api.overview import Backlog, ComingSlot, RecentSlot, polled
from peercron.formats.api.parameters import QueryDuration
from peercron.formats.api.repairs import ClusterVerdict, RepairView, Wording
from peercron.formats.service_steps import ServiceStepView

#: Maximum number of steps in the period of the activity.
STEPS_MAX: Final = 400


class AffectedJob(TypedDict):
    """A job that has a problem.

    run: id of its last run, slot or flow with the problem; empty: none is involved
    count: how often it has had the problem
    outcome: the state of that run; empty: unknown
    failed_shards: like "1 of 4 parts"; empty: none, or unknown; missing: the job has no shards
    nodes: some of the nodes that had attempts of that run
    started_at: when that run started; null: it has not, or that is unknown
    usual_ms: median duration of the job's successful runs; only for a run that takes too long
    last_success: null: it has never succeeded, or that is unknown
    also: the kinds of its other open alerts that follow from this problem
    application: true if only its application can start its runs
    live: true if it has a run that has not ended
    open_slots: number of its slots whose work is still undone
    repair: null: a repair is under way
    """

    key: Key
    run: str
    count: Count
    since: Instant
    last: Instant
    reason: str
    outcome: str
    attempts: Count
    failed_shards: NotRequired[str]
    nodes: list[str]
    started_at: Instant | None
    usual_ms: NotRequired[Count]
    last_success: Instant | None
    also: list[str]
    application: bool
    live: bool
    slots: list[RecentSlot]
    open_slots: NotRequired[Count]
    repair: NotRequired[RepairView | None]


class StoppedFlow(TypedDict):
    """A flow in which a step has failed.

    job: the job that began it
    skipped: number of the steps that were skipped because of a failure
    """

    id: str
    job: Key
    skipped: Count


class PrecedingChange(TypedDict):
    """An edit of a job between its last success and its first failure.

    by: name of the access token; empty: unknown
    repair: restores the revision before the edit; missing: that is not possible, or the edit has been undone
    """

    job: Key
    at: Instant
    by: str
    revision_number: Count
    repair: NotRequired[RepairView]


class ProblemGroup(TypedDict):
    """Something that needs attention.

    id: stays the same while the problem has the same cause
    kind: the kind of an alert, or of a trouble in /v1/report
    subject: key of the job or the queue, or name of the node, the group or the cluster; of several jobs, the first
    reason: of several jobs, that of the first
    last_line: the error line; empty: there is none
    command: a command that helps the first job or the subject; empty: there is none
    repair: that command as data; null: there is none
    steps: what the repair asks of a service of systemd; missing before release 0.7.0
    recovered: true if a later slot has succeeded, but the work of these slots is undone; else missing
    silenced_until: missing unless a silence stops its alerts
    jobs: some of the jobs that have it, sorted by key; empty: it concerns no job
    job_count: number of all jobs that have it
    """

    id: str
    kind: str
    wording: NotRequired[Wording]
    subject: str
    since: Instant
    last: Instant
    reason: str
    last_line: str
    command: str
    repair: NotRequired[RepairView | None]
    steps: NotRequired[list[ServiceStepView]]
    recovered: NotRequired[bool]
    silenced_until: NotRequired[Instant]
    flow: NotRequired[StoppedFlow]
    change: NotRequired[PrecedingChange]
    jobs: list[AffectedJob]
    job_count: Count


class EndedProblem(TypedDict):
    """A problem that is over.

    kind: "failed" or "missed" for a job, "away" for a node or a group of workers
    at: the job's last slot with the problem, or the start of the absence
    """

    kind: str
    subject: str
    at: Instant
    count: Count
    run: str
    reason: str


class Problems(TypedDict):
    """The open problems, and those that have ended with no work left undone.

    verdict: how the cluster is doing; silenced problems count too
    problems: failures first, each kind with the newest first; then recovered ones, and silenced ones last
    total: number of all problems that are neither recovered nor silenced
    recovered: number of the recovered problems that are not silenced
    more: number of the problems that are left out
    ended: the newest first
    ended_count: number of all problems that have ended
    more_ended: true if there may be even more, because the report of the period is cut
    counts: number of the runs and slots of the period with each outcome; empty if the history cannot be read
    repeated: missing if the history cannot be read
    retries_asked: number of the failed runs of the period whose call has raised RetryLater, and runs again
    history_error: why this node cannot read its history; empty: it can
    """

    verdict: NotRequired[ClusterVerdict]
    problems: list[ProblemGroup]
    total: Count
    recovered: NotRequired[Count]
    silenced: Count
    more: Count
    ended: list[EndedProblem]
    ended_count: Count
    more_ended: bool
    counts: dict[str, Count]
    repeated: NotRequired[RepeatedRuns]
    retries_asked: NotRequired[Count]
    history_error: str


class ActivityStep(TypedDict):
    """The runs and slots that ended in one step of the period.

    at: start of the step
    runs: all but the skipped slots
    failed: those that failed, timed out, were lost or were missed
    """

    at: Instant
    runs: Count
    failed: Count


class RunningRun(TypedDict):
    """A run that has started and not ended.

    usual_ms: median duration of the job's successful runs; null: there are too few
    overdue: true if it breaks `expect.end`, or takes much longer than usual
    shards: number of its shards; 0: it has none
    on_hosts: true if each shard belongs to one host
    disconnected: true if it or a shard has an attempt whose node has lost the cluster; else missing
    """

    id: str
    job: Key
    started_at: Instant
    usual_ms: Count | None
    overdue: bool
    shards: Count
    ended_shards: Count
    on_hosts: bool
    disconnected: NotRequired[bool]


class Activity(TypedDict):
    """Past, live and coming runs.

    steps: the oldest first; empty if the history cannot be read
    history_error: why this node cannot read its history; empty: it can
    missing: periods whose runs were deleted or may be missing; empty: there are none
    running: overdue runs first, then the oldest
    backlogs: of the first jobs whose work waits
    backlog_count: number of all such jobs
    next: the soonest first
    frequent: number of the jobs that `next` leaves out, because they run at least every five minutes
    """

    step_ms: Count
    steps: list[ActivityStep]
    history_error: str
    missing: list[MissingTime]
    running: list[RunningRun]
    running_count: Count
    backlogs: NotRequired[list[Backlog]]
    backlog_count: NotRequired[Count]
    next: list[ComingSlot]
    frequent: Count


class ProblemsQuery(Query):
    """Which problems to list.

    id: only this problem
    limit: maximum number of problems
    """

    since: Since = SINCE
    id: Annotated[str, Meta(examples=["5f1c9a0e77b2"])] = ""
    limit: Annotated[int, Meta(ge=1, le=200)] = 30


class ActivityQuery(Query):
    """The period whose runs are counted.

    step: length of a step; the first one begins at `since`; default: 30m for a day, 3h for a week
    """

    since: Since = SINCE
    step: QueryDuration | None = None


LIST: Final = Endpoint[ProblemsQuery, Problems](
    "listProblems", "GET", "/v1/problems", Scope.READ, Access.LIST, **polled(Problems)
)
ACTIVITY: Final = Endpoint[ActivityQuery, Activity](
    "getActivity", "GET", "/v1/overview/activity", Scope.READ, Access.LIST, **polled(Activity)
)
