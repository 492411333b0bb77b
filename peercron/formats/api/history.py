"""The history of ended runs and of slots that got no run. The nodes delete old entries."""

from typing import Annotated, Any, Final, NotRequired, TypedDict

import msgspec
from msgspec import Meta

from peercron.core.model.problem_kinds import KINDS
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, Reads
from peercron.formats.api.field_types import Count, Instant, Key, Query, ValueOf, parsed_by
from peercron.formats.api.jobs import JOB
from peercron.formats.api.parameters import OF_JOB, After, Limit, OnlyJob, QueryInstant, instant_ms
from peercron.formats.api.repairs import RepairView, Wording
from peercron.formats.api.runs import States
from peercron.units import parse_duration_ms

#: Maximum number of rows in a page of the history that another node copies.
ROWS_PER_COPY_MAX: Final = 2_000
TEXT_LENGTH_MAX: Final = 500
#: No change has a larger index; see `core.limits.GENERATION_MAX`.
INDEX_MAX: Final = (1 << 53) - 1


class Span(TypedDict):
    """When and where one attempt ran.

    finished_at: null: it has not ended
    """

    node: str
    state: ValueOf[AttemptState]
    started_at: Instant
    finished_at: Instant | None


class EndedRun(TypedDict):
    """An active or ended run, or a slot that got no run.

    id: job-uid/slot; if no schedule started the run, a name like m17 replaces the slot in the id
    slot: milliseconds since 1970
    reason: why the run is waiting, or the reason for its outcome
    reason_code: stable name of the reason, for programs; empty: it has none
    attempts: number of attempts
    nodes: nodes that ran the attempts; of more than 32, only 32, and those with an unsuccessful attempt first
    more_nodes: number of the nodes that `nodes` leaves out; missing: none
    node_unknown: with ?node=, true if the run was on that worker's group, but it is no longer known on which workers
    took_ms: from the start of the first attempt to the end of the run, or up to now; null: no start is known
    flow: id of the flow to which it belongs; empty: none
    last_line: the error line of the output, if the run did not succeed
    cpu_ms: CPU time of all its processes; null: not measured
    peak_bytes: memory of its largest process; null: not measured
    revision_number: number of the job's revision with which the run began; missing: not known, or it has not begun
    spans: with ?spans=1, for a run with several attempts on at most 32 nodes: each attempt that started; missing if the
        cluster no longer keeps the attempts
    """

    id: str
    job: Key
    slot: int
    scheduled_for: Instant
    manual: bool
    state: ValueOf[RunState]
    reason: str
    reason_code: str
    attempts: Count
    nodes: list[str]
    more_nodes: NotRequired[Count]
    node_unknown: NotRequired[bool]
    exit_code: int | None
    started_at: Instant | None
    finished_at: Instant | None
    took_ms: Count | None
    flow: str
    last_line: str
    cpu_ms: Count | None
    peak_bytes: Count | None
    revision_number: NotRequired[Count]
    spans: NotRequired[list[Span]]


_From = TypedDict("_From", {"from": Instant | None})


class MissingTime(_From):
    """A period whose runs may be missing in the answer, or may lack their duration.

    from: start of the period; null: the beginning of the history
    """

    to: Instant
    why: str


class IncidentView(TypedDict):
    """Something that happened to the cluster, such as a lost node."""

    at: Instant
    kind: str
    what: str
    name: str


class History(TypedDict):
    """A page of the history.

    runs: the newest first; on the first page, runs that have not ended come before all others; if
        there are more than `limit` of them, the next pages have the rest
    missing: periods for which the answer may be incomplete; empty: there are none
    incidents: events of the cluster and its nodes, the newest first; only on the first page
    next: to get the next page, send this text as `after`; left out on the last page
    """

    since: Instant
    runs: list[EndedRun]
    missing: list[MissingTime]
    incidents: list[IncidentView]
    next: NotRequired[str]


class HistoryCopy(TypedDict):
    """A page of a node's history for another node. The format of its rows may change with each release.

    gaps: periods in which this node may lack runs, each as [from, to, final]; final is true if no node can fill the gap
    next: to get the next page, send this text as `after`; empty: this is the last page
    applied_ms: time of the last change that this node has applied, in milliseconds since 1970
    kept_since_ms: this node has deleted the runs before this time because of their age
    held: number of the rows that this node has in its gaps; only on the first page
    forks: what returning members have brought from another cluster, and this node has; each as [id of the member,
        from, to, first index, last index, end of its gaps in runs, end of those in entries]
    recoveries: number of the forced recoveries of this node's cluster
    dropped: jobs that have lost runs to other limits of this node, each as [uid, key, to]; only on the last page
    """

    rows: list[dict[str, Any]]
    incidents: list[dict[str, Any]]
    gaps: list[tuple[int, int, bool]]
    next: str
    applied_ms: int
    kept_since_ms: NotRequired[int]
    held: NotRequired[Count]
    forks: NotRequired[list[tuple[str, int, int, int, int, int, int]]]
    recoveries: NotRequired[Count]
    dropped: NotRequired[list[tuple[str, str, int]]]


class AuditCopy(TypedDict):
    """A page of a node's audit log for another node. The format of its entries may change with each release.

    gaps: indexes whose entries this node may lack, each as [first, last, latest time, final]
    next: to get the next page, send this text as `after`; empty: this is the last page
    applied: index of the last change that this node has applied
    deleted: what the limits of this node have deleted: all entries up to an index and a time, and those for started
        runs up to a time
    held: number of the entries that this node has in its gaps; only on the first page
    forks: what returning members have brought from another cluster, and this node has; each as [id of the member,
        from, to, first index, last index, end of its gaps in runs, end of those in entries]
    recoveries: number of the forced recoveries of this node's cluster
    """

    entries: list[dict[str, Any]]
    gaps: list[tuple[int, int, int, bool]]
    next: str
    applied: Count
    deleted: tuple[int, int, int]
    held: Count
    forks: list[tuple[str, int, int, int, int, int, int]]
    recoveries: Count


_TROUBLES: Final = (KINDS.keys() - {"node_lost", "no_leader"}) | {"lost", "running", "history", "repeated"}


class ReportTrouble(TypedDict):
    """Something that went wrong, or that is worth knowing.

    what: kind of trouble: "failed" or "missed" slots, a run "waiting" for a node, a run that has been "running"
        for a long time, a "lost" node, or a node that was "away" and is back, a "history" that lacks a part of the
        period, an "unfinished" step of a flow, or a step or a last slot that a user has "stopped"; a node
        with "disconnected" attempts; "repeated" runs of a job, which began more than once or may have;
        other values are kinds of open problems
    name: the job, queue, node or cluster
    at: for "failed", "missed", "waiting", "unfinished", "stopped" and "repeated": the time of the slot;
        for "running": the start of the run; for all other kinds: when the trouble began
    count: how often it happened: for example, how many slots of the job failed
    command: a command that helps; empty: there is none
    repair: that command as data; missing: there is none
    run: id of a run or slot that had the trouble; empty if no run or slot is involved
    wrong: true if it still needs attention
    """

    what: Annotated[str, Meta(extra_json_schema={"enum": sorted(_TROUBLES)})]
    wording: NotRequired[Wording]
    name: str
    at: Instant
    count: Count
    why: str
    command: str
    repair: NotRequired[RepairView]
    run: str
    wrong: bool


class RepeatedRuns(TypedDict):
    """The live runs, and those that ended in the period, whose work began again because an attempt was lost.

    certain: number of the runs that began more than once
    possible: number of the others that may have: an attempt was lost before its node reported a start, or the history
        lacks the details of their attempts
    """

    certain: Count
    possible: Count


class Report(TypedDict):
    """A report of the runs, slots and nodes in a period.

    counts: number of runs and slots with each outcome
    retries_asked: number of the failed runs whose call has raised RetryLater, and runs again; they are no troubles
    jobs: how many jobs had runs or slots
    wrong: whether something needs attention
    more: true if some jobs with failed or missed slots are left out
    missing: periods for which the answer may be incomplete; empty: there are none
    """

    cluster: str
    since: Instant
    until: Instant
    counts: dict[str, Count]
    repeated: NotRequired[RepeatedRuns]
    retries_asked: NotRequired[Count]
    jobs: Count
    wrong: bool
    troubles: list[ReportTrouble]
    more: bool
    missing: list[MissingTime]


class JobWeek(TypedDict):
    """One week of a job. Durations and CPU time are those of successful runs.

    week: Monday, 00:00 UTC
    median_ms: median of the durations; null: no duration is known
    p95_ms: the time within which 95 % of the successful runs ended
    cpu_ms: average CPU time of a run; null: not measured
    peak_bytes: memory of the largest process of all runs; null: not measured
    """

    week: Instant
    runs: Count
    failed: Count
    missed: Count
    median_ms: Count | None
    p95_ms: Count | None
    longest_ms: Count | None
    cpu_ms: Count | None
    peak_bytes: Count | None


class JobHistory(TypedDict):
    """The statistics of a job for each week, the newest week first.

    change: relative growth of the median duration from the oldest week to the newest, such as 0.5 if runs take 50 %
        longer; null if it is unknown
    """

    job: Key
    weeks: list[JobWeek]
    change: float | None
    missing: list[MissingTime]


class DurationBar(TypedDict):
    """The slots of a job in one step of a period. `run` stands for them: the longest failure, or else the longest run.

    at: start of the step
    took_ms: duration of `run`; null: it never started, or its start is not known
    slots: number of the runs in the step, and of the slots without a run
    failed: how many of these failed, timed out, were lost or were missed
    """

    at: Instant
    run: str
    scheduled_for: Instant
    state: ValueOf[RunState]
    took_ms: Count | None
    slots: Count
    failed: Count


class JobDurations(TypedDict):
    """How long the ended runs of a job took, by the time of their slots.

    step_ms: length of a step; a period has at most about 100
    bars: the steps that have slots, the oldest first
    succeeded: number of the successful runs
    failed: number of the runs that failed, timed out or were lost, and of the missed slots
    median_ms: median duration of the successful runs; null: none is known
    p95_ms: the time within which 95 % of them ended
    longest_ms: duration of the longest of them
    cpu_ms: the most CPU time that a run has used; null: not measured
    peak_bytes: memory of the largest process of all runs; null: not measured
    """

    job: Key
    since: Instant
    until: Instant
    step_ms: Count
    bars: list[DurationBar]
    succeeded: Count
    failed: Count
    median_ms: Count | None
    p95_ms: Count | None
    longest_ms: Count | None
    cpu_ms: Count | None
    peak_bytes: Count | None
    missing: list[MissingTime]


class SlotExplanation(TypedDict):
    """How a past slot ended, and why.

    why: sentences for people
    runs: the runs and slots in the minute that begins at `at`; if some are left out, `why` says so
    """

    job: Key
    at: Instant
    why: list[str]
    runs: list[EndedRun]
    missing: list[MissingTime]


class FoundLine(TypedDict):
    """A line of the output of a run.

    scheduled_for: the slot of the run; empty: not known any more
    node: the node that ran the attempt; empty: not known any more
    token: fencing token of the attempt
    """

    job: str
    run: str
    scheduled_for: str
    node: str
    line: str
    token: NotRequired[int]


class SearchGap(TypedDict):
    """Outputs that were not searched, or only in part.

    job: empty: unknown, or several
    run: one of the runs; empty: unknown
    node: the member or worker that has or had the outputs; empty: unknown, or several
    outputs: how many; 0: unknown
    why: a sentence for people
    """

    job: str
    run: str
    node: str
    outputs: int
    why: str


class FoundLines(TypedDict):
    """The lines that contain a text, from the outputs on all nodes.

    unsearched: nodes whose outputs could not be searched; without `lines`, it is empty only if all was searched
    gaps: the outputs that were left out; with `more`, there may be others
    more: true if there are more lines than `limit`
    """

    lines: list[FoundLine]
    unsearched: list[str]
    more: bool
    gaps: NotRequired[list[SearchGap]]


def _since(given: str) -> str:
    try:
        parse_duration_ms(given or "0s")
    except ValueError:
        try:
            instant_ms(given)
        except ValueError:
            form = "a duration like 8h, or an instant like 2026-12-01T10:00:00Z"
            raise ValueError(f"{given!r:.80} is not {form}") from None
    return given or SINCE


def searched_text(given: str) -> str:
    """Return the text of a search. Raises ValueError if it is empty, too long, or has several lines."""
    if not 0 < len(given) <= TEXT_LENGTH_MAX or "\n" in given:
        raise ValueError(f"must have from 1 to {TEXT_LENGTH_MAX} characters, without a line end")
    return given


#: How far back an answer reaches if the request has no ?since.
SINCE: Final = "24h"
Since = Annotated[
    str, Meta(description="an instant, or how long ago it was, like 8h", examples=["8h"]), parsed_by(_since)
]


class HistoryQuery(Query):
    """Which runs to list.

    node: only runs with an attempt on this member or worker, and those that have `node_unknown`
    spans: also return when and where each attempt ran
    """

    state: States = ""
    after: After | None = None
    limit: Limit = 100
    job: OnlyJob | None = None
    since: Since = SINCE
    until: QueryInstant | None = None
    node: Annotated[str, Meta(examples=["n1"])] = ""
    spans: bool = False


class CopyQuery(Query):
    """Which rows to copy.

    limit: maximum number of rows
    """

    after: After | None = None
    since: QueryInstant | None = msgspec.field(default=None, name="from")
    until: QueryInstant | None = msgspec.field(default=None, name="to")
    limit: Annotated[int, Meta(ge=1, le=ROWS_PER_COPY_MAX)] = 100


class AuditCopyQuery(Query):
    """Which entries to copy.

    first: index of the first change
    last: index of the last change
    entries: 0: only say what this node lacks
    """

    after: After | None = None
    first: Annotated[int, Meta(ge=0, le=INDEX_MAX)] = 0
    last: Annotated[int, Meta(ge=0, le=INDEX_MAX)] = INDEX_MAX
    entries: bool = True


class SearchQuery(Query):
    """Which lines to find.

    text: the text to find; it is no pattern, and case does not matter
    limit: maximum number of lines
    job: only jobs with this name; * stands for any text
    """

    text: str = ""  # optional in the OpenAPI document; the handler requires it
    limit: Limit = 100
    since: Since = SINCE
    job: Annotated[str, Meta(examples=["etl-*"])] = "*"


class WeeksQuery(Query):
    """Which weeks to show.

    days: how many days
    """

    days: Annotated[int, Meta(ge=1, le=3_660)] = 28


class SlotQuery(Query):
    """Which slot to explain.

    at: an instant, a time of day like 02:00, or how long ago it was, like 8h
    """

    at: Annotated[str, Meta(examples=["02:00"])] = ""


class ReportQuery(Query):
    """The period of a report."""

    since: Since = SINCE


LIST: Final = Endpoint[HistoryQuery, History](
    "listHistory", "GET", "/v1/history", Scope.READ, Access.LIST, reads=Reads.ONCE
)
COPY: Final = Endpoint[CopyQuery, HistoryCopy](
    "copyHistory", "GET", "/v1/history/rows", Scope.READ, Access.CLUSTER, reads=Reads.ONCE
)
COPY_AUDIT: Final = Endpoint[AuditCopyQuery, AuditCopy](
    "copyAuditLog", "GET", "/v1/history/audit", Scope.READ, Access.CLUSTER, reads=Reads.ONCE
)
SEARCH_LOGS: Final = Endpoint[SearchQuery, FoundLines](
    "searchLogs", "GET", "/v1/logs", Scope.READ, Access.LIST, reads=Reads.ONCE
)
WEEKS: Final = Endpoint[WeeksQuery, JobHistory](
    "getJobHistory",
    "GET",
    f"{JOB}/history",
    Scope.READ,
    Access.PATH,
    reads=Reads.ONCE,
    path_parameters={"name": OF_JOB},
)
DURATIONS: Final = Endpoint[ReportQuery, JobDurations](
    "getJobDurations",
    "GET",
    f"{JOB}/durations",
    Scope.READ,
    Access.PATH,
    reads=Reads.ONCE,
    path_parameters={"name": OF_JOB},
)
EXPLAIN_SLOT: Final = Endpoint[SlotQuery, SlotExplanation](
    "explainSlot", "GET", f"{JOB}/slot", Scope.READ, Access.PATH, reads=Reads.ONCE, path_parameters={"name": OF_JOB}
)
REPORT: Final = Endpoint[ReportQuery, Report](
    "getReport", "GET", "/v1/report", Scope.READ, Access.LIST, reads=Reads.ONCE
)
