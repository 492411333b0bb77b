"""Job files (jobs.toml): plan, apply and export all jobs at once."""

from typing import Annotated, Any, Final, Literal, NotRequired, TypedDict

import msgspec
from msgspec import Meta

from peercron.core.model.tokens import Scope
from peercron.core.schedule.zones import zone_named
from peercron.formats.api.endpoint import JSON, TEXT, Access, Content, Endpoint, NotJson, Reads
from peercron.formats.api.field_types import AnyJson, Count, Instant, JsonObject, Key, Number, Query, parsed_by
from peercron.formats.api.jobs import TOML as TOML
from peercron.formats.api.jobs import JobFilters
from peercron.formats.jobspec.resources import CalendarEntry, ChannelEntry, NamespaceEntry, PoolEntry
from peercron.formats.jobspec.schema import JobTable

TAG: Final = "job files"


class JobsFile(JsonObject):
    """The content of a jobs.toml.

    owner: owner of these jobs; `prune` needs it
    defaults: defaults for the keys of all jobs
    """

    version: Literal[1] = 1
    owner: str = ""
    defaults: dict[str, Any] = msgspec.field(default_factory=dict)
    calendars: list[CalendarEntry] = msgspec.field(default_factory=list)
    pools: list[PoolEntry] = msgspec.field(default_factory=list)
    channels: list[ChannelEntry] = msgspec.field(default_factory=list)
    namespaces: list[NamespaceEntry] = msgspec.field(default_factory=list)
    jobs: list[JobTable] = msgspec.field(default_factory=list)


class JobsFiles(JobsFile):
    """The content of a jobs.toml, or of several in one.

    owner: owner of these jobs; `prune` needs it
    defaults: defaults for the keys of all jobs
    more_owners: owners of the further files; `prune` deletes their other jobs too
    """

    more_owners: list[str] = msgspec.field(default_factory=list)


class ExportedJobs(JobsFile):
    """The content of a jobs.toml, as the export in JSON has it.

    owner: owner of these jobs; `prune` needs it
    defaults: defaults for the keys of all jobs
    """


class Preview(TypedDict):
    """The schedule of a new or changed job, and notes on what the change does."""

    in_words: NotRequired[str]
    next: NotRequired[list[str]]
    next_timezone: NotRequired[str]
    notes: NotRequired[list[str]]


_From = TypedDict("_From", {"from": Instant})


class Day(_From):
    """The slots of a draft on the day of its next run, from midnight to midnight.

    slots: milliseconds since 1970
    runs_before: number of the slots that the present definition has on that day; missing: there is no such job
    capped: true if one of the numbers stops at the limit of 1440, although there are more slots
    """

    to: Instant
    slots: list[int]
    runs: Count
    runs_before: NotRequired[Count]
    capped: bool


class Draft(TypedDict, total=False):
    """The details that an editor needs about a draft."""

    definition: dict[str, AnyJson]
    toml: str
    summary: str
    diff: list[str]
    revision: Number
    revision_number: Count
    taken: bool
    day: Day


class Change(Preview, Draft):
    """The change of one job.

    fields: in an update, the changed keys, each with [old value, new value]; null stands for a missing key
    in_words: the job's schedule in words; only the first 200 new or changed jobs have this and `next`
    next: times of the next runs, in the job's time zone
    next_timezone: the time zone of `next`; missing: the job has no cron schedule
    notes: what happens to its slots, runs and pause, how a join pairs runs, and the hosts and secrets that it lacks
    moved_from: in an update, the key that the job has had until now; missing: the job is not moved
    waiting_runs: number of runs that wait for a further attempt, and keep their old task and hosts; missing: none
    returns: in a creation, true if a deleted job comes back with its history; missing: the job is new
    live_runs: in a deletion, the ids of the runs that it cancels; missing: none
    definition: the job as JSON, without default values; only a plan with ?draft=1 has this and the following fields
    toml: the job as a jobs.toml
    summary: the change in a few words
    diff: the change as lines of TOML, as in a revision
    revision: ETag of the job that the draft replaces; missing: there is no such job
    revision_number: number of that revision
    taken: true if another job has the draft's name
    day: missing if the draft has no further slot, or its slots depend on the uid that it will get
    """

    job: Key
    action: Literal["create", "update", "delete", "unchanged"]
    fields: NotRequired[dict[str, tuple[Any, Any]]]
    moved_from: NotRequired[Key]
    waiting_runs: NotRequired[Count]
    returns: NotRequired[bool]
    live_runs: NotRequired[list[str]]


class ResourceChange(TypedDict):
    """The change of one calendar, pool, channel or namespace. A file never deletes one.

    kind: calendar, pool, channel or namespace
    fields: in an update, the changed keys, each with [old value, new value]; null stands for a missing key
    notes: the slots that a calendar moves, skips or costs, and a scope that the token lacks
    """

    kind: str
    name: str
    action: Literal["create", "update", "unchanged"]
    fields: NotRequired[dict[str, tuple[Any, Any]]]
    notes: NotRequired[list[str]]


class Plan(TypedDict):
    """The changes that the file would make if it were applied.

    resource_changes: missing if the file has no calendar, pool or channel
    notes: only from a node of 0.7.0, which names the jobs that the file lacks instead of refusing it
    """

    changes: list[Change]
    resource_changes: NotRequired[list[ResourceChange]]
    notes: NotRequired[list[str]]


class Applied(TypedDict):
    """The changes that were made.

    changed: number of jobs that changed
    resource_changes: missing if the file has no calendar, pool or channel
    repeated: present if an earlier try with this Idempotency-Key has made the changes, which are then not listed
    notes: as in a plan
    """

    changed: Count
    changes: list[Change]
    resource_changes: NotRequired[list[ResourceChange]]
    repeated: NotRequired[bool]
    notes: NotRequired[list[str]]


class PruneQuery(Query):
    """How a file is applied.

    prune: also delete jobs that have the file's `owner`, but are not in the file
    keep: let the jobs that are not in the file go on running, instead of refusing the file; not with `prune`
    take_over: also replace what has another owner, and prune teams of which the file has no job
    """

    prune: bool = False
    take_over: bool = False
    keep: bool = False


def _zone(given: str) -> str:
    if zone_named(given) is None:
        raise ValueError(f"{given!r:.80}: must be a time zone like Europe/Berlin")
    return given


class PlanQuery(PruneQuery):
    """How a file is planned.

    prune: also delete jobs that have the file's `owner`, but are not in the file
    keep: let the jobs that are not in the file go on running, instead of refusing the file; not with `prune`
    take_over: also replace what has another owner, and prune teams of which the file has no job
    draft: the file is the draft of one job in an editor, which needs more details
    replaces: with `draft`: the job that is being edited; default: the draft is a new job
    timezone: with `draft`: the time zone of `day`; default: that of the schedule
    """

    draft: bool = False
    replaces: Annotated[str, Meta(examples=["hello"])] | None = None
    timezone: Annotated[str, Meta(examples=["Europe/Berlin"]), parsed_by(_zone)] | None = None


def _format(given: str) -> str:
    if given not in ("json", "toml"):
        raise ValueError(f"{given!r}: must be json or toml")
    return given


class ExportQuery(JobFilters):
    """Which jobs are exported, and how.

    format: format of the file; the Accept header can also select TOML
    name: only this job, without the calendars, pools and channels that it uses
    """

    format: Annotated[Literal["json", "toml"], parsed_by(_format)] = "json"
    name: Annotated[str, Meta(examples=["hello"])] | None = None


_REPORT: Final = {"name": "nightly-report", "schedule": "0 2 * * *", "command": ["python3", "/srv/report.py"]}
_FILE: Final = Content(
    kinds={JSON: JobsFiles, TOML: TEXT}, example={"version": 1, "owner": "ops/jobs.git", "jobs": [_REPORT]}
)

PLAN: Final = Endpoint[PlanQuery, Plan](
    "planJobs", "POST", "/v1/plan", Scope.READ, Access.BODY, reads=Reads.ONCE, body=_FILE
)
APPLY: Final = Endpoint[PruneQuery, Applied](
    "applyJobs", "POST", "/v1/apply", Scope.JOBS, Access.BODY, reads=Reads.ONCE, body=_FILE
)
EXPORT: Final = Endpoint[ExportQuery, NotJson](
    "exportJobs",
    "GET",
    "/v1/export",
    Scope.READ,
    Access.LIST,
    reads=Reads.ONCE,
    responses={200: Content(kinds={JSON: ExportedJobs, TOML: TEXT})},
    extra_errors=(404,),
)
