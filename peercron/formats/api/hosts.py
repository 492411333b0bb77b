"""All hosts at a glance: the groups of workers with their load, and rolling runs with the outcome on each host."""

from typing import Annotated, Final, Literal, NotRequired, TypedDict

from msgspec import Meta

from peercron.core.model.runs import RunState
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, NoQuery
from peercron.formats.api.field_types import Count, Instant, Query, ValueOf
from peercron.formats.api.overview import polled
from peercron.formats.api.runs import ShardFailures
from peercron.formats.api.workers import WorkerCounts, WorkerGroup, WorkerState

HostOutcome = Literal["succeeded", "running", "disconnected", "waiting", "failed", "offline", "cancelled", "skipped"]


class EqualWorkers(TypedDict):
    """The workers of a group that agree in all of these fields; see `WorkerView`."""

    state: WorkerState
    drained: bool
    running: Count
    runs_max: Count
    version: str
    names: list[str]


class RunOnHosts(TypedDict):
    """A run of a job that uses a group, or a rolling run.

    groups: the job's `workers`; empty: it runs on the members
    at: when the run ended, or when a live run was created
    """

    id: str
    job: str
    groups: list[str]
    state: ValueOf[RunState]
    at: Instant


class GroupOverview(WorkerGroup):
    """A group of workers.

    last_run: the newest run of the jobs that name the group; missing if they have none
    workers: only if the request has asked for them
    """

    last_run: NotRequired[RunOnHosts]
    workers: NotRequired[list[EqualWorkers]]


class HostsOverview(TypedDict):
    """The groups of workers, and the rolling runs.

    groups: as in `WorkerSummary`
    rolling_runs: runs in mode parallel with `max_failures` or `concurrency.per_job`, at most 10: the live ones, and
        then each job's last one of the past 24 hours; the newest first
    """

    counts: WorkerCounts
    groups: list[GroupOverview]
    group_count: Count
    rolling_runs: list[RunOnHosts]


class HostsQuery(Query):
    """How much the overview tells.

    workers: list the workers of these groups, separated by commas
    """

    workers: Annotated[str, Meta(examples=["web,db"])] = ""


class HostsWithOutcome(TypedDict):
    """The hosts on which a run has the same outcome.

    outcome: `failed` includes timeouts and lost attempts; `offline` means that the host was lost before its attempt
    shards: the number of each host's shard, whose id is the run's id, "#" and this number
    """

    outcome: HostOutcome
    names: list[str]
    shards: list[Count]


class RunHosts(TypedDict):
    """The progress of a run with shards.

    started_at: start of its first attempt
    expected_end: estimated from the hosts that have succeeded; null: none has, or the run has ended
    total: number of its shards
    window: how many may run at a time; null: all, or the run has ended
    failures_allowed: how many may fail; null: the job has no `max_failures`, or the run has ended
    failures_counted: how many count as failed for `max_failures`; these include the offline and the cancelled ones
    failures: the shards with the outcome `failed`, grouped by their error line, or without one by their reason; only
        the 10 largest groups
    left_out: the hosts that got no shard, for example because they were drained
    """

    id: str
    job: str
    state: ValueOf[RunState]
    reason: str
    cancel_requested: bool
    started_at: Instant | None
    finished_at: Instant | None
    expected_end: Instant | None
    total: Count
    window: Count | None
    failures_allowed: Count | None
    failures_counted: Count
    failures: list[ShardFailures]
    hosts: list[HostsWithOutcome]
    left_out: list[str]


OVERVIEW: Final = Endpoint[HostsQuery, HostsOverview](
    "getHostsOverview", "GET", "/v1/overview/hosts", Scope.READ, Access.LIST, **polled(HostsOverview)
)
OF_RUN: Final = Endpoint[NoQuery, RunHosts](
    "getRunHosts", "GET", "/v1/runs/{id:[^:]+}/hosts", Scope.READ, Access.ID, **polled(RunHosts)
)
