"""The history of ended runs and of slots that got no run. The nodes delete old entries."""

from __future__ import annotations

from typing import Any, Final, Literal

import msgspec
from msgspec import UNSET, UnsetType

from peercron.api.field_types import Count, Instant, JsonObject, Key
from peercron.core.model.runs import RunState
from peercron.history.limits import ROWS_PER_COPY_MAX
from peercron.http.openapi.operation import Operation
from peercron.http.openapi.parameters import INSTANT, OF_JOB, integer, text
from peercron.http.routes.weekly_statistics import DAYS, DAYS_MAX


class EndedRun(JsonObject):
    """An active or ended run, or a slot that got no run.

    id: job-uid/slot; if no schedule started the run, a name like m17 replaces the slot in the id
    slot: milliseconds since 1970
    reason: why the run is waiting, or the reason for its outcome
    reason_code: stable name of the reason, for programs; empty: it has none
    attempts: number of attempts
    nodes: nodes that ran the attempts
    took_ms: from the start of the first attempt to the end of the run, or up to now; null: no start is known
    flow: id of the flow to which it belongs; empty: none
    last_line: the last line of the output, if the run did not succeed
    cpu_ms: CPU time of all its processes; null: not measured
    peak_bytes: memory of its largest process; null: not measured
    """

    id: str
    job: Key
    slot: int
    scheduled_for: Instant
    manual: bool
    state: RunState
    reason: str
    reason_code: str
    attempts: Count
    nodes: list[str]
    exit_code: int | None
    started_at: Instant | None
    finished_at: Instant | None
    took_ms: Count | None
    flow: str
    last_line: str
    cpu_ms: Count | None
    peak_bytes: Count | None


class MissingTime(JsonObject):
    """A period whose runs may be missing in the answer, or may lack their duration.

    from: start of the period; null: the beginning of the history
    """

    to: Instant
    why: str
    from_: Instant | None = msgspec.field(name="from")


class IncidentView(JsonObject):
    """Something that happened to the cluster, such as a lost node."""

    at: Instant
    kind: str
    what: str
    name: str


class History(JsonObject):
    """A page of the history.

    runs: the newest first; on the first page, runs that have not ended come before all others
    missing: periods for which the answer may be incomplete; empty: there are none
    incidents: events of the cluster and its nodes, the newest first; only on the first page
    next: to get the next page, send this text as `after`; left out on the last page
    """

    since: Instant
    runs: list[EndedRun]
    missing: list[MissingTime]
    incidents: list[IncidentView]
    next: str | UnsetType = UNSET


class HistoryCopy(JsonObject):
    """A page of a node's history for another node. The format of its rows may change with each release.

    gaps: periods in which this node may lack runs, each as [from, to, final]; final is true if no node can fill the gap
    next: to get the next page, send this text as `after`; empty: this is the last page
    """

    rows: list[dict[str, Any]]
    incidents: list[dict[str, Any]]
    gaps: list[tuple[int, int, bool]]
    next: str


class ReportTrouble(JsonObject):
    """Something that went wrong, or that is worth knowing.

    what: kind of trouble: "failed" or "missed" slots, a run "waiting" for a node, a run that has been "running"
        for a long time, a "lost" node, or a node that was "away" and is back; other values are kinds of open problems
    name: the job, queue, node or cluster
    at: for "failed", "missed" and "waiting": the time of the slot; for "running": the start of the run; for all other
        kinds: when the trouble began
    count: how often it happened: for example, how many slots of the job failed
    command: a command that helps; empty: there is none
    run: id of a run or slot that had the trouble; empty if no run or slot is involved
    wrong: true if it still needs attention
    """

    what: Literal[
        "failed", "missed", "waiting", "running", "lost", "away",
        "flow", "flow_late", "late", "long", "no_success", "no_spare", "dead_letters", "clock", "disk", "certificate",
    ]  # fmt: skip
    name: str
    at: Instant
    count: Count
    why: str
    command: str
    run: str
    wrong: bool


class Report(JsonObject):
    """A report of the runs, slots and nodes in a period.

    counts: number of runs and slots with each outcome
    jobs: how many jobs had runs or slots
    wrong: whether something needs attention
    more: true if some jobs with failed or missed slots are left out
    missing: periods for which the answer may be incomplete; empty: there are none
    """

    cluster: str
    since: Instant
    until: Instant
    counts: dict[str, Count]
    jobs: Count
    wrong: bool
    troubles: list[ReportTrouble]
    more: bool
    missing: list[MissingTime]


class JobWeek(JsonObject):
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


class JobHistory(JsonObject):
    """The statistics of a job for each week, the newest week first.

    change: relative growth of the median duration from the oldest week to the newest, such as 0.5 if runs take 50 %
        longer; null if it is unknown
    """

    job: Key
    weeks: list[JobWeek]
    change: float | None
    missing: list[MissingTime]


class SlotExplanation(JsonObject):
    """How a past slot ended, and why.

    why: sentences for people
    runs: the runs and slots in the minute that begins at `at`; if some are left out, `why` says so
    """

    job: Key
    at: Instant
    why: list[str]
    runs: list[EndedRun]
    missing: list[MissingTime]


_JOB: Final = "/v1/jobs/{name}"
_NAME: Final = {"name": OF_JOB}
SINCE: Final = text("an instant, or how long ago it was, like 8h", examples=["8h"], default="24h")


class FoundLine(JsonObject):
    """A line of the output of a run.

    scheduled_for: the slot of the run; empty: not known any more
    node: the node that ran the attempt; empty: not known any more
    """

    job: str
    run: str
    scheduled_for: str
    node: str
    line: str


class FoundLines(JsonObject):
    """The lines that contain a text, from the outputs on all nodes.

    unsearched: nodes whose outputs could not be searched
    more: true if there are more lines than `limit`
    """

    lines: list[FoundLine]
    unsearched: list[str]
    more: bool


OPERATIONS: Final = {
    "GET /v1/history": Operation(
        "listHistory",
        {200: History},
        parameters={
            "since": SINCE,
            "until": INSTANT,
            "state": text(f"only these states, separated by commas: {', '.join(RunState)}", examples=["failed,missed"]),
            "node": text("only runs with an attempt on this node", examples=["n1"]),
        },
    ),
    "GET /v1/history/rows": Operation(
        "copyHistory",
        {200: HistoryCopy},
        parameters={"limit": integer("maximum number of rows", low=1, high=ROWS_PER_COPY_MAX, default=100)},
    ),
    "GET /v1/logs": Operation(
        "searchLogs",
        {200: FoundLines},
        parameters={
            "text": text("the exact text to find"),
            "job": text("only jobs with this name; * stands for any text", examples=["etl-*"]),
            "since": SINCE,
            "limit": integer("maximum number of lines", low=1, high=1_000, default=100),
        },
    ),
    f"GET {_JOB}/history": Operation(
        "getJobHistory",
        {200: JobHistory},
        parameters=_NAME | {"days": integer("how many days", low=1, high=DAYS_MAX, default=DAYS)},
    ),
    f"GET {_JOB}/slot": Operation(
        "explainSlot",
        {200: SlotExplanation},
        parameters=_NAME
        | {"at": text("an instant, a time of day like 02:00, or how long ago it was, like 8h", examples=["02:00"])},
    ),
    "GET /v1/report": Operation("getReport", {200: Report}, parameters={"since": SINCE}),
}
