"""Jobs: what runs, when and where; their next slots, the outcomes of past slots, and why they run or do not run."""

from typing import Annotated, Any, Final, NotRequired, TypedDict

import msgspec
from msgspec import UNSET, Meta, UnsetType

from peercron.core.limits import LEDGER_KEPT_PER_JOB, LIVE_RUNS_PER_JOB_MAX
from peercron.core.model.policies import Mode
from peercron.core.model.runs import RunState
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import JSON, TEXT, Access, Content, Endpoint, NoFields, NoQuery, Reads
from peercron.formats.api.field_types import (
    Count,
    DurationOrSeconds,
    InputInstant,
    Instant,
    JsonObject,
    Key,
    Number,
    Params,
    Query,
    ValueOf,
    as_integer,
    parsed_by,
)
from peercron.formats.api.job_definition import JobDefinition as JobDefinition
from peercron.formats.api.parameters import OF_JOB, After, Limit, OnlyNamespace, OnlyOwner, OnlyTag, QueryInstant
from peercron.formats.api.runs import NodesWithReason, RunList, StartedRun
from peercron.formats.jobspec.schema import JOB_KEYS, JobTable
from peercron.units import parse_instant_ms

NEXT_SLOTS_MAX: Final = 100
JOBS_LISTED: Final = 1_000
JOBS_LISTED_MAX: Final = 10_000


class LedgerEntry(TypedDict):
    """The outcome of one slot.

    run: id of the run, or of the slot that got no run
    slot: milliseconds since 1970
    reason_code: stable name of the reason, for programs; empty: it has none
    token: fencing token of the last attempt
    revision_number: number of the job's revision with which the run began; missing: not known, or it has not begun
    """

    run: str
    slot: int
    scheduled_for: Instant
    manual: bool
    outcome: ValueOf[RunState]
    reason: str
    reason_code: str
    attempts: Count
    node: str | None
    token: Number | None
    decided_at: Instant
    revision_number: NotRequired[Count]


class PauseView(TypedDict):
    """The details of a job's pause."""

    paused_until: NotRequired[Instant]
    pause_note: NotRequired[str]
    paused_by: NotRequired[str]


class ChangeView(TypedDict):
    """The last change of a job's definition."""

    revision_number: Count
    changed_at: Instant | None
    changed_by: NotRequired[str]
    changed_from: NotRequired[str]


class JobDetails(TypedDict):
    """The fields that only some modes or some responses have."""

    incumbent: NotRequired[str | None]
    line: NotRequired[list[str]]
    in_words: NotRequired[str]
    waits_for: NotRequired[str]
    error_output: NotRequired[str]
    notes: NotRequired[list[str]]


class JobView(JobDefinition, JobDetails, PauseView, ChangeView):
    """A job: its definition as in jobs.toml, without default values, and its current state.

    uid: unique id; a job that is deleted and created again with the same name gets a new uid
    key: namespace/name
    revision: revision of the definition, which is also the ETag of the job
    revision_number: number of this revision among the revisions of the job, from 1
    changed_at: when the definition last changed; null: not known
    changed_by: who changed it; missing: not known
    changed_from: the job's owner, if the change came with a file of jobs
    next: the next slot; null: the job or the cluster is paused, nothing is due, or the leader has not computed it yet
    last: outcome of its last slot
    waits_for: the processes that have outlived the command of a run, which waits for them; missing: there are none
    error_output: the error line of a crontab's line that has written to standard error; missing: it has not
    incumbent: the node that runs the job, in mode standby
    line: the nodes whose turns are next, in mode turns
    in_words: the schedule in plain English; missing if the job has no time-based trigger
    paused_until: when the job resumes automatically; missing unless the job is paused for a limited time
    pause_note: note about the pause; missing: there is none
    paused_by: who paused the job; missing: not known
    notes: what the change does, and the hosts and secrets that the job lacks; only in the response to a change
    """

    name: str
    mode: ValueOf[Mode]
    paused: bool
    uid: str
    key: Key
    revision: Number
    created_at: Instant
    updated_at: Instant
    next: Instant | None
    running: Count
    queued: Count
    last: LedgerEntry | None


#: Fields that a view adds to the definition. A PUT ignores them, so that a job can be read, edited and sent back.
VIEW_FIELDS: Final = frozenset(JobView.__annotations__).difference(JOB_KEYS)
#: The body of a PUT: the name is optional, and fields that only a JobView has are ignored.
JobPut = msgspec.defstruct(
    "JobPut",
    [("name", str | UnsetType, UNSET), *((key, Any, UNSET) for key in sorted(VIEW_FIELDS))],
    bases=(JobTable,),
    namespace={"__doc__": "A job as in jobs.toml. Fields that only a JobView has are ignored."},
    kw_only=True,
)
JobPatch = msgspec.defstruct(
    "JobPatch",
    [],
    bases=(JobPut,),
    namespace={"__doc__": "The keys to change (JSON merge patch, RFC 7396). null removes a key."},
    kw_only=True,
)
JobMove = msgspec.defstruct(
    "JobMove",
    [],
    bases=(JobPut,),
    namespace={"__doc__": "The new `name` and `namespace` alone, or a whole job as in jobs.toml."},
    kw_only=True,
)


class JobList(TypedDict):
    """Jobs in the order in which they were created.

    total: number of selected jobs on all pages
    next: to get the next page, send this text as `after`; left out on the last page
    """

    jobs: list[JobView]
    total: Count
    next: NotRequired[str]


class JobDeleted(TypedDict):
    """The job that was deleted.

    unrepaired_flows: how many of its flows were still a problem; missing if none was
    """

    deleted: Key
    uid: str
    unrepaired_flows: NotRequired[Count]


class Slot(TypedDict):
    """A future slot.

    slot: milliseconds since 1970
    local: the same instant in the time zone of the schedule
    left_out: why this slot will not run
    moved_from: the excluded days from which the job's calendars have moved this slot
    node: the node that the slot belongs to, in mode slice
    """

    slot: int
    scheduled_for: Instant
    local: str
    left_out: NotRequired[str]
    moved_from: NotRequired[list[str]]
    node: NotRequired[str]


class Slots(TypedDict):
    """The next slots of a job. A paused job shows the slots that it would have."""

    job: Key
    paused: bool
    timezone: str
    next: list[Slot]


class Ledger(TypedDict):
    """The outcomes of a job's slots, as far as they are kept."""

    job: Key
    ledger: list[LedgerEntry]


class NodeOfJob(TypedDict):
    """Whether a node may run the job, and if not, why."""

    node: str
    may_run: bool
    why: str


class Explanation(TypedDict):
    """Why a job runs or does not run.

    why: sentences for people, the most important first
    topics: the topic of each of these sentences, such as pause, run, capacity, upstream, trigger, last or resource
    nodes: the members; for a job with `workers`, the first 32 workers of its groups
    workers: for a job with `workers`, all workers of its groups by reason, which is empty for those that may run it;
        only the 10 most frequent reasons
    heard: the outcomes that this job has received so far from the jobs in its `after`, while it waits for the rest; for
        a job that is a step of a flow, this information is in `why` instead
    """

    job: Key
    why: list[str]
    topics: list[str]
    nodes: list[NodeOfJob]
    workers: NotRequired[list[NodesWithReason]]
    heard: dict[str, ValueOf[RunState]]


class RunBody(JsonObject):
    """Values for the new run.

    params: a command gets them as variables PEERCRON_PARAM_<NAME>, an HTTP call as headers Peercron-Param-<Name>
    """

    # `read_params` checks the values, because it names each wrong one.
    params: Annotated[Params, parsed_by(lambda given: given)] = msgspec.field(default_factory=dict)


class PauseBody(JsonObject):
    """How long to pause a job, and why.

    duration: time after which the pause ends by itself; left out: it ends only when somebody resumes the job
    until: instead of `duration`: the first instant at which slots run again
    """

    duration: DurationOrSeconds | None = None
    why: str | None = None
    until: InputInstant | None = None


def _instant(given: Any) -> str:
    if given is None:
        raise ValueError("required")
    parse_instant_ms(str(given))
    return str(given)


def _at_once(given: Any) -> int:
    if given is None:
        raise ValueError("required: a whole number")
    if type(count := as_integer(given)) is not int or not 1 <= count <= LIVE_RUNS_PER_JOB_MAX:
        raise ValueError(f"must be a whole number from 1 to {LIVE_RUNS_PER_JOB_MAX}, not {count!r:.80}")
    return count


class BackfillBody(JsonObject, kw_only=True):
    """A range of past slots, both ends included.

    dry_run: only list the slots
    force: also run slots that have succeeded
    at_once: if each run of the job begins a flow, how many of these flows may run at the same time; otherwise ignored
    """

    force: bool = False
    dry_run: bool = False
    at_once: Annotated[int, Meta(ge=1, le=LIVE_RUNS_PER_JOB_MAX), parsed_by(_at_once)] = 1
    from_: Annotated[InputInstant, parsed_by(_instant)] = msgspec.field(name="from")
    to: Annotated[InputInstant, parsed_by(_instant)]


class ExcludedDay(TypedDict):
    """A day whose slots the job's calendars leave out.

    day: such as 2026-12-25, in the job's time zone
    """

    day: str
    reason: str


class SameDaySuccess(TypedDict):
    """A slot of a backfill whose day has had a success at another time, for example under an earlier schedule.

    succeeded_slot: the time for which the job has succeeded
    run: id of that run
    """

    slot: Instant
    succeeded_slot: Instant
    run: str


class Backfilled(TypedDict):
    """The slots and the runs of a backfill.

    slots: slots that run; for a dry run: slots that would run
    left_out: slots that do not run again, because they have succeeded with all later steps, or are still live
    runs: ids of the runs; empty for a dry run
    excluded: days of the range that the job's calendars leave out, if there are any
    id: id of the backfill; missing: none was started
    paused: true if the backfill waits, or would wait, until its job or the cluster is resumed
    same_day: slots that run although their day has had a success, if there are any
    partly_done: slots in which only later steps run, because the job itself has succeeded, if there are any
    """

    job: Key
    slots: list[Instant]
    left_out: list[Instant]
    runs: list[str]
    excluded: NotRequired[list[ExcludedDay]]
    partly_done: NotRequired[list[Instant]]
    id: NotRequired[str]
    paused: NotRequired[bool]
    same_day: NotRequired[list[SameDaySuccess]]


class JobFilters(Query):
    """Selects among jobs."""

    namespace: OnlyNamespace | None = None
    owner: OnlyOwner | None = None
    tag: OnlyTag | None = None


class JobsQuery(JobFilters):
    """Which jobs are listed.

    limit: maximum number of jobs
    offset: number of rows to skip
    """

    limit: Annotated[int, Meta(ge=1, le=JOBS_LISTED_MAX)] = JOBS_LISTED
    offset: int = 0
    after: After | None = None


class PutJobQuery(Query):
    """How a job is replaced.

    take_over: give the job the `owner` of the body, or none, even if it has another
    """

    take_over: bool = False


class NextSlotsQuery(Query):
    """Which future slots are listed.

    n: number of slots
    from: list the slots after this instant; default: now
    """

    n: Annotated[int, Meta(ge=1, le=NEXT_SLOTS_MAX)] = 5
    from_: QueryInstant | None = msgspec.field(name="from", default=None)


class RunsOfJobQuery(Query):
    """How many runs of a job are listed."""

    limit: Limit = 100


class LedgerQuery(Query):
    """Which entries of the ledger are read.

    limit: only this many of the oldest entries
    last: only this many of the newest entries
    """

    from_: QueryInstant | None = msgspec.field(name="from", default=None)
    to: QueryInstant | None = None
    limit: Annotated[int, Meta(ge=1)] = LEDGER_KEPT_PER_JOB
    last: Annotated[int, Meta(ge=1, le=LEDGER_KEPT_PER_JOB)] = LEDGER_KEPT_PER_JOB


_REPORT: Final = {"schedule": "0 2 * * *", "command": ["python3", "/srv/report.py"], "timeout": "15m"}
TOML: Final = "application/toml"
MERGE_PATCH: Final = "application/merge-patch+json"
#: Path of one job. A name cannot contain a colon, because a colon begins an action such as `:run`.
JOB: Final = "/v1/jobs/{name:[^/:]+}"
_NAME: Final = {"name": OF_JOB}
_REVISION: Final = ("If-Match", "If-None-Match")
_WITH_ETAG: Final = Content(JobView, headers=("ETag",))
_CREATED: Final = Content(JobView, headers=("ETag", "Location"))

LIST: Final = Endpoint[JobsQuery, JobList]("listJobs", "GET", "/v1/jobs", Scope.READ, Access.LIST, reads=Reads.BLOCKING)
CREATE: Final = Endpoint[NoQuery, JobView](
    "createJob",
    "POST",
    "/v1/jobs",
    Scope.JOBS,
    Access.BODY,
    responses={201: _CREATED},
    body=Content(kinds={JSON: JobTable, TOML: TEXT}, example={"name": "nightly-report"} | _REPORT),
    extra_errors=(404,),
)
GET: Final = Endpoint[NoQuery, JobView](
    "getJob",
    "GET",
    JOB,
    Scope.READ,
    Access.PATH,
    reads=Reads.BLOCKING,
    responses={200: _WITH_ETAG},
    path_parameters=_NAME,
)
PUT: Final = Endpoint[PutJobQuery, JobView](
    "putJob",
    "PUT",
    JOB,
    Scope.JOBS,
    Access.PATH,
    responses={200: _WITH_ETAG, 201: _CREATED},
    body=Content(kinds={JSON: JobPut, TOML: TEXT}, example=_REPORT),
    headers=_REVISION,
    path_parameters=_NAME,
)
PATCH: Final = Endpoint[NoQuery, JobView](
    "patchJob",
    "PATCH",
    JOB,
    Scope.JOBS,
    Access.PATH,
    responses={200: _WITH_ETAG},
    body=Content(kinds={JSON: JobPatch, MERGE_PATCH: JobPatch}, example={"timeout": "1h", "retry": None}),
    headers=_REVISION,
    path_parameters=_NAME,
)
MOVE: Final = Endpoint[NoQuery, JobView](
    "moveJob",
    "POST",
    f"{JOB}:move",
    Scope.JOBS,
    Access.PATH,
    responses={200: _CREATED},
    body=Content(kinds={JSON: JobMove, TOML: TEXT}, example={"namespace": "reports", "name": "nightly"}),
    headers=("If-Match",),
    path_parameters=_NAME,
)
DELETE: Final = Endpoint[NoQuery, JobDeleted](
    "deleteJob", "DELETE", JOB, Scope.JOBS, Access.PATH, headers=_REVISION, path_parameters=_NAME
)
RUN: Final = Endpoint[RunBody, StartedRun](
    "runJob", "POST", f"{JOB}:run", Scope.RUN, Access.PATH, status=202, path_parameters=_NAME
)
PAUSE: Final = Endpoint[PauseBody, JobView](
    "pauseJob", "POST", f"{JOB}:pause", Scope.RUN, Access.PATH, path_parameters=_NAME
)
RESUME: Final = Endpoint[NoFields, JobView](
    "resumeJob", "POST", f"{JOB}:resume", Scope.RUN, Access.PATH, path_parameters=_NAME
)
FAIL_BACK: Final = Endpoint[NoFields, JobView](
    "failBackJob", "POST", f"{JOB}:failback", Scope.RUN, Access.PATH, path_parameters=_NAME
)
BACKFILL: Final = Endpoint[BackfillBody, Backfilled](
    "backfillJob",
    "POST",
    f"{JOB}:backfill",
    Scope.RUN,
    Access.PATH,
    responses={200: Content(Backfilled), 202: Content(Backfilled)},
    path_parameters=_NAME,
)
NEXT_SLOTS: Final = Endpoint[NextSlotsQuery, Slots](
    "listNextSlots",
    "GET",
    f"{JOB}/next",
    Scope.READ,
    Access.PATH,
    reads=Reads.ONCE,
    extra_errors=(422,),
    path_parameters=_NAME,
)
LIST_RUNS: Final = Endpoint[RunsOfJobQuery, RunList](
    "listRunsOfJob", "GET", f"{JOB}/runs", Scope.READ, Access.PATH, reads=Reads.BLOCKING, path_parameters=_NAME
)
READ_LEDGER: Final = Endpoint[LedgerQuery, Ledger](
    "readLedger", "GET", f"{JOB}/ledger", Scope.READ, Access.PATH, reads=Reads.BLOCKING, path_parameters=_NAME
)
EXPLAIN: Final = Endpoint[NoQuery, Explanation](
    "explainJob", "GET", f"{JOB}/explain", Scope.READ, Access.PATH, reads=Reads.ONCE, path_parameters=_NAME
)
