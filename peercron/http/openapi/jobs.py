"""Jobs: what runs, when and where; their next slots, the outcomes of past slots, and why they run or do not run."""

from __future__ import annotations

from typing import Annotated, Any, Final

import msgspec
from msgspec import UNSET, Meta, UnsetType

from peercron.api.field_types import (
    Count,
    DurationOrSeconds,
    InputInstant,
    Instant,
    JsonObject,
    Key,
    Number,
    Params,
)
from peercron.core.limits import LEDGER_KEPT_PER_JOB, LIVE_RUNS_PER_JOB_MAX
from peercron.core.model.policies import Mode
from peercron.core.model.runs import RunState
from peercron.http.openapi.operation import JSON, Content, Operation, optional
from peercron.http.openapi.parameters import INSTANT, OF_JOB, integer
from peercron.http.openapi.runs import ASKED, RunList
from peercron.http.routes.jobs import JOBS_LISTED, JOBS_LISTED_MAX, NEXT_SLOTS_MAX, VIEW_FIELDS
from peercron.jobspec.schema import JobTable


class LedgerEntry(JsonObject):
    """The outcome of one slot.

    run: id of the run, or of the slot that got no run
    slot: milliseconds since 1970
    reason_code: stable name of the reason, for programs; empty: it has none
    token: fencing token of the last attempt
    """

    run: str
    slot: int
    scheduled_for: Instant
    manual: bool
    outcome: RunState
    reason: str
    reason_code: str
    attempts: Count
    node: str | None
    token: Number | None
    decided_at: Instant


class JobView(JobTable, kw_only=True):
    """A job: its definition as in jobs.toml, without default values, and its current state.

    uid: unique id; a job that is deleted and created again with the same name gets a new uid
    key: namespace/name
    revision: revision of the definition, which is also the ETag of the job
    next: the next slot; null: the job or the cluster is paused, nothing is due, or the leader has not computed it yet
    last: outcome of its last slot
    incumbent: the node that runs the job, in mode standby
    line: the nodes whose turns are next, in mode turns
    in_words: the schedule in plain English; missing if the job has no time-based trigger
    paused_until: when the job resumes automatically; missing unless the job is paused for a limited time
    pause_note: note about the pause; missing: there is none
    paused_by: who paused the job; missing: not known
    notes: probable mistakes in the definition; present only in the response to a change of the job
    """

    mode: Mode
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
    incumbent: str | UnsetType | None = UNSET
    line: list[str] | UnsetType = UNSET
    in_words: str | UnsetType = UNSET
    paused_until: Instant | UnsetType = UNSET
    pause_note: str | UnsetType = UNSET
    paused_by: str | UnsetType = UNSET
    notes: list[str] | UnsetType = UNSET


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


class JobList(JsonObject):
    """Jobs in the order in which they were created.

    total: number of selected jobs on all pages
    next: to get the next page, send this text as `after`; left out on the last page
    """

    jobs: list[JobView]
    total: Count
    next: str | UnsetType = UNSET


class JobDeleted(JsonObject):
    """The job that was deleted."""

    deleted: Key
    uid: str


class Slot(JsonObject):
    """A future slot.

    slot: milliseconds since 1970
    local: the same instant in the time zone of the schedule
    left_out: why this slot will not run
    node: the node that the slot belongs to, in mode slice
    """

    slot: int
    scheduled_for: Instant
    local: str
    left_out: str | UnsetType = UNSET
    node: str | UnsetType = UNSET


class Slots(JsonObject):
    """The next slots of a job. A paused job shows the slots that it would have."""

    job: Key
    paused: bool
    timezone: str
    next: list[Slot]


class Ledger(JsonObject):
    """The outcomes of a job's slots, as far as they are kept."""

    job: Key
    ledger: list[LedgerEntry]


class NodeOfJob(JsonObject):
    """Whether a node may run the job, and if not, why."""

    node: str
    may_run: bool
    why: str


class Explanation(JsonObject):
    """Why a job runs or does not run.

    why: sentences for people, the most important first
    heard: the outcomes that this job has received so far from the jobs in its `after`, while it waits for the rest; for
        a job that is a step of a flow, this information is in `why` instead
    """

    job: Key
    why: list[str]
    nodes: list[NodeOfJob]
    heard: dict[str, RunState]


class RunBody(JsonObject):
    """Values for the new run.

    params: a command gets them as variables PEERCRON_PARAM_<NAME>, an HTTP call as headers Peercron-Param-<Name>
    """

    params: Params = msgspec.field(default_factory=dict)


class PauseBody(JsonObject):
    """How long to pause a job, and why.

    duration: time after which the pause ends by itself; left out: it ends only when somebody resumes the job
    """

    duration: DurationOrSeconds | None = None
    why: str | None = None


class BackfillBody(JsonObject):
    """A range of past slots, both ends included.

    dry_run: only list the slots
    force: also run slots that have succeeded
    at_once: if each run of the job begins a flow, how many of these flows may run at the same time; otherwise ignored
    """

    from_: InputInstant = msgspec.field(name="from")
    to: InputInstant
    dry_run: bool = False
    force: bool = False
    at_once: Annotated[int, Meta(ge=1, le=LIVE_RUNS_PER_JOB_MAX)] = 1


class Backfilled(JsonObject):
    """The slots and the runs of a backfill.

    slots: slots that run; for a dry run: slots that would run
    left_out: slots that do not run again, because they have succeeded or their run is live
    runs: ids of the runs; empty for a dry run
    """

    job: Key
    slots: list[Instant]
    left_out: list[Instant]
    runs: list[str]


_REPORT: Final = {"schedule": "0 2 * * *", "command": ["python3", "/srv/report.py"], "timeout": "15m"}
MERGE_PATCH: Final = "application/merge-patch+json"
_JOB = "/v1/jobs/{name}"
_NAME: Final = {"name": OF_JOB}
_REVISION: Final = ("If-Match", "If-None-Match")
_WITH_ETAG: Final = Content(JobView, headers=("ETag",))
_CREATED: Final = Content(JobView, headers=("ETag", "Location"))
OPERATIONS: Final = {
    "GET /v1/jobs": Operation(
        "listJobs",
        {200: JobList},
        parameters={"limit": integer("maximum number of jobs", low=1, high=JOBS_LISTED_MAX, default=JOBS_LISTED)},
    ),
    "POST /v1/jobs": Operation(
        "createJob", {201: _CREATED}, body=Content(JobTable, example={"name": "nightly-report"} | _REPORT)
    ),
    f"GET {_JOB}": Operation("getJob", {200: _WITH_ETAG}, parameters=_NAME),
    f"PUT {_JOB}": Operation(
        "putJob",
        {200: _WITH_ETAG, 201: _CREATED},
        body=Content(JobPut, example=_REPORT),
        parameters=_NAME,
        headers=_REVISION,
    ),
    f"PATCH {_JOB}": Operation(
        "patchJob",
        {200: _WITH_ETAG},
        body=Content(kinds={JSON: JobPatch, MERGE_PATCH: JobPatch}, example={"timeout": "1h", "retry": None}),
        parameters=_NAME,
        headers=_REVISION,
    ),
    f"DELETE {_JOB}": Operation("deleteJob", {200: JobDeleted}, parameters=_NAME, headers=_REVISION),
    f"POST {_JOB}:run": Operation("runJob", {202: ASKED}, body=optional(RunBody), parameters=_NAME),
    f"POST {_JOB}:pause": Operation("pauseJob", {200: JobView}, body=optional(PauseBody), parameters=_NAME),
    f"POST {_JOB}:resume": Operation("resumeJob", {200: JobView}, parameters=_NAME),
    f"POST {_JOB}:failback": Operation("failBackJob", {200: JobView}, parameters=_NAME),
    f"POST {_JOB}:backfill": Operation(
        "backfillJob", {200: Backfilled, 202: Backfilled}, body=BackfillBody, parameters=_NAME
    ),
    f"GET {_JOB}/next": Operation(
        "listNextSlots",
        {200: Slots},
        parameters=_NAME
        | {
            "n": integer("number of slots", low=1, high=NEXT_SLOTS_MAX, default=5),
            "from": INSTANT | {"description": "list the slots after this instant; default: now"},
        },
        extra_errors=frozenset({422}),
    ),
    f"GET {_JOB}/runs": Operation("listRunsOfJob", {200: RunList}, parameters=_NAME),
    f"GET {_JOB}/ledger": Operation(
        "readLedger",
        {200: Ledger},
        parameters=_NAME
        | {
            "limit": integer("only this many of the oldest entries", low=1, default=LEDGER_KEPT_PER_JOB),
            "last": integer(
                "only this many of the newest entries", low=1, high=LEDGER_KEPT_PER_JOB, default=LEDGER_KEPT_PER_JOB
            ),
        },
    ),
    f"GET {_JOB}/explain": Operation("explainJob", {200: Explanation}, parameters=_NAME),
}
