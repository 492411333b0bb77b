"""Schedulers inside applications: they declare their jobs, claim slots, and report the outcomes of their runs."""

from typing import Annotated, Final, Literal, TypedDict

from msgspec import Meta

from peercron.core.model.application_jobs import ClaimOutcome, Timing
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, Reads
from peercron.formats.api.field_types import Count, JsonObject, LeaseDuration, Number, Query, ValueOf, must_be

TAG: Final = "applications"
#: An instant as milliseconds since 1970.
Millis = Annotated[int, Meta(ge=1, le=(1 << 53) - 1)]


class SchedulerBody(JsonObject):
    """A scheduler in one process.

    namespace: the namespace of its jobs; missing: the caller's own
    label: the process, as host:pid; a script that leaves its slots to the servers appends " (script)"
    ttl: lifetime of its session without a renewal
    """

    label: str
    namespace: str | None = None
    ttl: LeaseDuration | None = "15s"


class SchedulerOpened(TypedDict):
    """The session of a scheduler. It is renewed and closed like any client session."""

    scheduler: Number


class ApplicationJob(TypedDict):
    """A job as a scheduler needs it.

    change: number of its last change
    held: true if a scheduler with this version is known to be alive
    last_ms: the last slot that was claimed; 0: none
    next_ms: the instant that is due next; null: unknown, or the job has ended
    """

    name: str
    change: Number
    schedule: str
    version: str
    store: str
    data: str
    held: bool
    paused: bool
    ended: bool
    last_ms: Count
    next_ms: Count | None


class ChangesQuery(Query):
    """Which changes are listed.

    namespace: the namespace of the jobs; missing: the caller's own
    position: the `position` of the previous response; without it, all jobs are listed
    scheduler: also list the live runs of this session
    """

    namespace: str | None = None
    position: str = ""
    scheduler: int = 0


class Changes(TypedDict):
    """Changes of jobs. Apply `deleted` before `jobs`.

    reset: true if the list begins again, because the changes since `position` are not known
    more: true if further changes follow
    runs: ids of the live runs of the scheduler
    servers: number of the schedulers in the namespace, without those of scripts
    """

    jobs: list[ApplicationJob]
    deleted: list[str]
    position: str
    reset: bool
    more: bool
    runs: list[str]
    servers: Count


class DeclareBody(JsonObject):
    """A job of a scheduler.

    job: namespace/name
    function: the function, for people
    schedule: the trigger, for people; if it changes, the job continues at `next_ms`
    version: only a scheduler with this version of the job can claim its slots
    store: the job store, if the cluster keeps the job for the application
    data: the stored job, as text that only the application reads
    notify: the channels of the job; empty: it keeps those that it has
    quiet: with an empty `notify`, alert no channel
    next_ms: the instant that is due next; null pauses the job
    timing: `keep` leaves the next instant of an existing job, `move` sets it, and `start` sets it unless another
        process has done so within a minute
    resume: also end a pause that an operator has begun
    if_exists: whether the job must exist
    replaces_owner: replace a job of another kind if it has this owner
    """

    job: str
    function: str
    schedule: str
    version: str = ""
    store: str = ""
    data: str = ""
    max_instances: Number = 1
    description: str = ""
    notify: (
        Annotated[
            list[str],
            must_be("a list of names", lambda names: type(names) is list and all(type(each) is str for each in names)),
        ]
        | None
    ) = None
    quiet: bool = False
    scheduler: Count = 0
    next_ms: Millis | None = None
    timing: Timing = Timing.KEEP
    resume: bool = False
    if_exists: bool | None = None
    replaces_owner: str = ""


class Declared(TypedDict):
    """The job after its declaration. It is null if it was deleted meanwhile."""

    job: ApplicationJob | None


class WithdrawBody(JsonObject):
    """A job that its application has removed.

    job: namespace/name
    """

    job: str


class ClaimBody(JsonObject):
    """A claim of a slot. After an unknown outcome, send it again with the same `due_ms`.

    job: namespace/name
    due_ms: the oldest instant that is due
    slot_ms: the instant to run, which also stands for those from `due_ms` on
    next_ms: the instant after the slot; null: there is none
    missed: true if the slot is too old to run
    """

    job: str
    scheduler: Number
    due_ms: Millis
    slot_ms: Millis
    next_ms: Millis | None = None
    version: str = ""
    missed: bool = False


class Claimed(TypedDict):
    """The outcome of a claim.

    run: with the outcome `granted`, the id of the run; it ends with the slot
    """

    outcome: ValueOf[ClaimOutcome]
    run: str | None
    job: ApplicationJob | None


class FinishBody(JsonObject):
    """The outcome of a claimed run."""

    run: str
    scheduler: Number
    outcome: Literal["succeeded", "failed", "lost"]
    reason: str = ""
    output_tail: str = ""


class Finished(TypedDict):
    """The run that has ended."""

    run: str


_JOBS = "/v1/application-jobs"
OPEN: Final = Endpoint[SchedulerBody, SchedulerOpened](
    "openScheduler", "POST", "/v1/schedulers", Scope.JOBS, Access.BODY, status=201
)
CHANGES: Final = Endpoint[ChangesQuery, Changes](
    "listApplicationJobs", "GET", _JOBS, Scope.READ, Access.BODY, reads=Reads.ONCE
)
DECLARE: Final = Endpoint[DeclareBody, Declared](
    "declareApplicationJob", "POST", f"{_JOBS}:declare", Scope.JOBS, Access.BODY, extra_errors=(404,)
)
WITHDRAW: Final = Endpoint[WithdrawBody, Declared](
    "withdrawApplicationJob", "POST", f"{_JOBS}:withdraw", Scope.JOBS, Access.BODY, extra_errors=(404,)
)
CLAIM: Final = Endpoint[ClaimBody, Claimed](
    "claimRun", "POST", f"{_JOBS}:claim", Scope.JOBS, Access.BODY, extra_errors=(404,)
)
FINISH: Final = Endpoint[FinishBody, Finished]("finishClaimedRun", "POST", f"{_JOBS}:finish", Scope.JOBS, Access.BODY)
