"""Overview: what happens in the cluster now, on one screen."""

from __future__ import annotations

from typing import Any, Final

from msgspec import UNSET, UnsetType

from peercron.api.cluster import Status
from peercron.api.field_types import Count, Instant, JsonObject, Key, Number
from peercron.api.locks import LockView
from peercron.api.queues import QueueView
from peercron.core.limits import JOBS_MAX
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, RunState
from peercron.http.openapi.operation import Operation
from peercron.http.openapi.parameters import integer, text
from peercron.http.routes.cluster_overview import ROWS, ROWS_MAX
from peercron.http.routes.slots_per_minute import HOURS, HOURS_MAX


class Counts(JsonObject):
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


class LiveAttempt(JsonObject):
    """An attempt that has not ended.

    id: id of its run
    attempt: its number
    since: when it started, or was assigned to its node
    """

    id: str
    job: Key
    node: str
    attempt: Number
    state: AttemptState
    scheduled_for: Instant
    since: Instant


class ComingSlot(JsonObject):
    """A future slot."""

    job: Key
    at: Instant


class Overview(JsonObject):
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
    events: list[dict[str, str | int | None]]


class LastSlot(JsonObject):
    """The last slot of a job, and how it ended.

    at: when the slot got its outcome
    """

    run: str
    outcome: RunState
    at: Instant
    reason: str


class JobSummary(JsonObject):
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
    mode: Mode
    owner: str
    task: str
    paused: bool
    next: Instant | None
    running: Count
    queued: Count
    recent: list[tuple[str, int, RunState]]
    last: LastSlot | None
    last_duration_ms: Count | None
    schedule: str | UnsetType = UNSET
    timezone: str | UnsetType = UNSET
    every: str | UnsetType = UNSET
    at: str | UnsetType = UNSET
    when: str | UnsetType = UNSET
    on: dict[str, Any] | UnsetType = UNSET
    webhook: bool | UnsetType = UNSET
    after: list[Key] | UnsetType = UNSET
    queue: str | UnsetType = UNSET
    tags: list[str] | UnsetType = UNSET
    paused_until: Instant | UnsetType = UNSET
    pause_note: str | UnsetType = UNSET
    paused_by: str | UnsetType = UNSET


class JobSummaries(JsonObject):
    """Summaries of jobs.

    index: index of the state that they describe
    total: number of all jobs
    """

    index: Count
    total: Count
    jobs: list[JobSummary]


class UpcomingMinute(JsonObject):
    """A minute with slots.

    at: time of the first slot in the minute
    slots: number of slots in the minute
    jobs: some of the jobs with these slots
    """

    at: Instant
    slots: Count
    jobs: list[Key]


class UpcomingSlots(JsonObject):
    """Future slots, counted by minute. Minutes without a slot are missing.

    until: end of the period that the response covers; the period is shorter than requested if it has very many slots
    """

    until: Instant
    minutes: list[UpcomingMinute]


OPERATIONS: Final = {
    "GET /v1/overview/slots": Operation(
        "listUpcomingSlots",
        {200: UpcomingSlots},
        parameters={"hours": integer("length of the period in hours", low=1, high=HOURS_MAX, default=HOURS)},
    ),
    "GET /v1/overview/jobs": Operation(
        "listJobSummaries",
        {200: JobSummaries},
        parameters={
            "names": text("only these jobs, separated by commas", examples=["default/hello"]),
            "limit": integer("maximum number of jobs", low=1, high=JOBS_MAX, default=JOBS_MAX),
        },
    ),
    "GET /v1/overview": Operation(
        "getOverview",
        {200: Overview},
        parameters={"limit": integer("maximum number of rows in each table", low=1, high=ROWS_MAX, default=ROWS)},
    ),
}
