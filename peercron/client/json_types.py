"""The types of the JSON objects that the methods of a client return. The objects are ordinary dicts.

`GET /openapi.json` describes their fields. Instants are text like 2026-12-01T10:00:00.000Z.
"""

from __future__ import annotations

from typing import NotRequired, TypedDict

from peercron.api.cluster import Status as Status
from peercron.api.members import MemberView as MemberView
from peercron.api.queues import QueueView as QueueView
from peercron.text.json_conversion import JsonValue


class AttemptView(TypedDict):
    """An attempt: one try of a run on one node."""

    n: int
    node: str
    token: int
    state: str
    assigned_at: str
    started_at: str | None
    finished_at: str | None
    exit_code: int | None
    reason: str
    reason_code: str
    note: str
    why: str
    why_code: str
    cpu_ms: int | None
    peak_bytes: int | None


class ShardView(TypedDict):
    """A shard: the part of a run that one node does, if several nodes share the run."""

    id: str
    n: int
    node: str
    state: str
    reason: str
    reason_code: str
    attempt: AttemptView | None


class PayloadView(TypedDict):
    """Metadata about the body of the webhook request that started a run."""

    bytes: int
    kept: bool
    left_out: NotRequired[list[str]]
    type: NotRequired[str]
    event: NotRequired[str]
    event_id: NotRequired[str]


class RunView(TypedDict):
    """A run: the work for one slot of a job."""

    id: str
    job: str
    slot: int
    scheduled_for: str
    manual: bool
    state: str
    params: dict[str, str]
    reason: str
    reason_code: str
    cause: str
    cancel_requested: bool
    created_at: str
    not_before: str | None
    finished_at: str | None
    checkpoint_bytes: int
    mode: str | None
    attempts: list[AttemptView]
    output_tail: str
    flow: str
    queue: NotRequired[str]
    item: NotRequired[int | None]
    payload: NotRequired[PayloadView]
    parent: NotRequired[str]
    shard: NotRequired[int]
    shards: NotRequired[list[ShardView]]
    asked: NotRequired[list[str]]
    barrier_opened_at: NotRequired[str | None]


class LedgerEntry(TypedDict):
    """The outcome of one slot."""

    run: str
    slot: int
    scheduled_for: str
    manual: bool
    outcome: str
    reason: str
    reason_code: str
    attempts: int
    node: str | None
    token: int | None
    decided_at: str


class StepView(TypedDict):
    """A step of a flow."""

    job: str
    state: str
    reason: str
    reason_code: str
    run: str | None
    started_at: str | None
    finished_at: str | None
    duration_ms: int | None
    nodes: list[str]
    attempts: int
    result: dict[str, JsonValue] | None
    after: list[str]


class FlowView(TypedDict):
    """A flow: a run of one job, and the runs of its downstream jobs. Jobs are chained with the key `after`."""

    id: str
    job: str
    slot: int
    scheduled_for: str
    timezone: str
    state: str
    reason: str
    params: dict[str, str]
    created_at: str
    started_at: str | None
    finished_at: str | None
    duration_ms: int | None
    within_ms: int | None
    steps: list[StepView]
    retry: list[str]


#: The definition of a job, with the keys of jobs.toml. A missing key has its default value.
JobDefinition = TypedDict(
    "JobDefinition",
    {
        "owner": str,
        "namespace": str,
        "description": str,
        "tags": list[str],
        "schedule": str,
        "every": str,
        "at": str,
        "anchor": str,
        "when": str,
        "webhook": bool,
        "webhook_secret": "dict[str, JsonValue]",
        "on": "dict[str, JsonValue]",
        "command": list[str],
        "shell": str,
        "http": "dict[str, JsonValue]",
        "tcp": "dict[str, JsonValue]",
        "class": str,
        "memory_max": str,
        "background": str,
        "processes_max": int,
        "params": "dict[str, JsonValue]",
        "timezone": str,
        "dst": "dict[str, JsonValue]",
        "timeout": str,
        "overlap": str,
        "guarantee": str,
        "misfire": "dict[str, JsonValue]",
        "nodes": list[str],
        "slice": str,
        "on_absent": str,
        "env": "dict[str, JsonValue]",
        "user": str,
        "cwd": str,
        "kill_grace": str,
        "on_disconnect": str,
        "retry": "dict[str, JsonValue]",
        "jitter": str,
        "checks": "list[dict[str, JsonValue]]",
        "failback": str,
        "failback_after": str,
        "after": list[str],
        "require": str,
        "flow": "dict[str, JsonValue]",
        "notify": "dict[str, JsonValue]",
        "expect": "dict[str, JsonValue]",
        "ping": str,
        "keep": "dict[str, JsonValue]",
        "mailto": str,
        "mailfrom": str,
        "concurrency": "dict[str, JsonValue]",
        "pool": str,
        "lock": str,
        "queue": str,
        "calendar": "dict[str, JsonValue]",
        "where": str,
        "losers": str,
        "count": int,
        "order": list[str],
        "sync": bool,
        "quorum": str,
    },
    total=False,
)


class JobView(JobDefinition):
    """A job: its definition, and its current state."""

    name: str
    mode: str
    paused: bool
    uid: str
    key: str
    revision: int
    created_at: str
    updated_at: str
    next: str | None
    running: int
    queued: int
    last: LedgerEntry | None
    incumbent: NotRequired[str | None]
    line: NotRequired[list[str]]
    in_words: NotRequired[str]
    paused_until: NotRequired[str]
    pause_note: NotRequired[str]
    paused_by: NotRequired[str]
    notes: NotRequired[list[str]]


class EventView(TypedDict):
    """Something that happened in the cluster. Events of some kinds have further keys."""

    id: str | None
    at: str | None
    kind: str
    what: str
    name: str
    #: This key and the following ones are only in events of some kinds, like those of runs.
    run: NotRequired[str]
    node: NotRequired[str]
    attempt: NotRequired[int]
    token: NotRequired[int]
    reason: NotRequired[str]
    reason_code: NotRequired[str]
    flow: NotRequired[str]
    by: NotRequired[str]
