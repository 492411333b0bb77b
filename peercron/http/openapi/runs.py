"""Runs: the work for one slot of a job, its attempts, and its outcome."""

from __future__ import annotations

from typing import Any, Final

from msgspec import UNSET, UnsetType

from peercron.api.field_types import Count, Instant, JsonObject, Key, Number
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, RunState
from peercron.http.openapi.operation import ANYTHING, TEXT, Content, Operation, optional
from peercron.http.openapi.parameters import flag, integer, text


class AttemptView(JsonObject):
    """An attempt: one try of a run on one node.

    n: number of the attempt; the first is 1
    token: fencing token, which grows with each new attempt, lock or delivery in the cluster; if a node started the
        attempt without a leader (mode slice), the token is the time of the slot in milliseconds
    reason: the reason for the attempt's outcome
    reason_code: stable name of the reason, for programs; empty: it has none
    note: a result that its node reported after the attempt had been counted as lost
    why: why this node was chosen
    why_code: stable name of the reason in `why`, for programs; empty: it has none
    cpu_ms: CPU time of all its processes; null: not measured
    peak_bytes: memory of its largest process; null: not measured
    """

    n: Number
    node: str
    token: Number
    state: AttemptState
    assigned_at: Instant
    started_at: Instant | None
    finished_at: Instant | None
    exit_code: int | None
    reason: str
    reason_code: str
    note: str
    why: str
    why_code: str
    cpu_ms: Count | None
    peak_bytes: Count | None


class ShardView(JsonObject):
    """A shard: the part of a run that one node does, if several nodes share the run.

    n: number of the shard; the first is 0
    reason_code: stable name of the reason, for programs; empty: it has none
    attempt: its last attempt
    """

    id: str
    n: Count
    node: str
    state: RunState
    reason: str
    reason_code: str
    attempt: AttemptView | None


class PayloadView(JsonObject):
    """The body of the webhook call that started a run.

    bytes: its size
    kept: false if it was dropped to make room for newer payloads
    left_out: fields of the body that did not become params, for example because their values are too long
    type: its media type
    event: name of the event; empty: the sender has not named it
    event_id: the sender's id of the event
    """

    bytes: Count
    kept: bool
    left_out: list[str] | UnsetType = UNSET
    type: str | UnsetType = UNSET
    event: str | UnsetType = UNSET
    event_id: str | UnsetType = UNSET


class RunView(JsonObject):
    """A run: the work for one slot of a job.

    id: job-uid/slot; if no schedule started the run, a name like m17 replaces the slot in the id
    slot: planned start, in milliseconds since 1970; if a request or an event started the run, the time of that request
        or event; if the run repeats or follows an earlier run, the slot of the earlier run
    manual: true if somebody asked for this run; false if a schedule, an event or an earlier run started it
    params: values that this run was given
    reason: why the run is waiting, or the reason for its outcome
    reason_code: stable name of the reason, for programs; empty: it has none
    cause: the event that started it, or the run that it repeats; else empty
    not_before: the next attempt does not start before this instant
    mode: how the nodes share the run; null: the job was deleted
    output_tail: the end of the last attempt's output
    queue: the queue of the item that this run processes or waits for
    parent: the run that this is a shard of
    shards: one for each node that shares the run
    asked: in mode contend: nodes that have not answered yet whether they can take the run
    barrier_opened_at: for a job with `sync`, when the ready shards were allowed to start; null while they wait
    flow: id of the flow that it belongs to; empty: none
    """

    id: str
    job: Key
    slot: int
    scheduled_for: Instant
    manual: bool
    state: RunState
    params: dict[str, str]
    reason: str
    reason_code: str
    cause: str
    cancel_requested: bool
    created_at: Instant
    not_before: Instant | None
    finished_at: Instant | None
    checkpoint_bytes: Count
    mode: Mode | None
    attempts: list[AttemptView]
    output_tail: str
    flow: str
    queue: Key | UnsetType = UNSET
    item: Number | UnsetType | None = UNSET
    payload: PayloadView | UnsetType = UNSET
    parent: str | UnsetType = UNSET
    shard: Count | UnsetType = UNSET
    shards: list[ShardView] | UnsetType = UNSET
    asked: list[str] | UnsetType = UNSET
    barrier_opened_at: Instant | UnsetType | None = UNSET


class RunId(JsonObject):
    """The id of a run that the cluster no longer keeps."""

    id: str


class RunList(JsonObject):
    """Runs, the newest first.

    next: to get the next page, send this text as `after`; left out on the last page
    """

    runs: list[RunView]
    next: str | UnsetType = UNSET


class RunRetryBody(JsonObject):
    """How a run is repeated.

    alone: if true, repeat only this run, and not the later steps of its flow
    """

    alone: bool = False


class CheckpointBody(JsonObject):
    """A checkpoint of an attempt.

    token: fencing token of the attempt
    data: any JSON; the next attempt gets it as ctx.last_checkpoint
    """

    token: int
    data: Any


class CheckpointTaken(JsonObject):
    """A checkpoint that was saved.

    run: id of the run or shard whose attempt saved the checkpoint
    """

    run: str
    token: Number


class OutputKept(JsonObject):
    """The copy of a run's output that this node has stored, in case the run's node is lost.

    bytes: size of the copy, which is compressed
    """

    bytes: Count


#: The response to a request that starts a run. It is a RunId if the cluster no longer keeps the run, for example after
#: the client has repeated an old request.
ASKED: Final = (RunView, RunId)
_RUN = "/v1/runs/{id}"
#: Old runs are looked up in the node's history. This is the HTTP status if the history cannot be read.
_UNREADABLE: Final = frozenset({409})
OPERATIONS: Final = {
    "GET /v1/runs": Operation(
        "listRuns",
        {200: RunList},
        parameters={
            "state": text("only runs in this state", enum=[state.value for state in RunState]),
            "limit": integer("maximum number of runs", low=1, high=1_000, default=100),
        },
    ),
    f"GET {_RUN}": Operation("getRun", {200: RunView}, extra_errors=_UNREADABLE),
    f"GET {_RUN}/log": Operation(
        "readRunLog",
        {200: Content(kinds={"text/plain": TEXT}, headers=("Peercron-Log",))},
        parameters={
            "follow": flag("continue until the attempt ends"),
            "attempt": integer("number of the attempt; 0: the newest", default=0),
            "offset": integer("number of bytes to skip", default=0),
        },
        extra_errors=_UNREADABLE,
    ),
    "PUT /v1/outputs/{name}": Operation(
        "keepOutput",
        {200: OutputKept},
        body=Content(kinds={"application/gzip": ANYTHING}),
        extra_errors=frozenset({413}),
    ),
    f"GET {_RUN}/payload": Operation("readRunPayload", {200: Content(kinds={"application/octet-stream": ANYTHING})}),
    f"POST {_RUN}:cancel": Operation("cancelRun", {202: RunView}),
    f"POST {_RUN}:retry": Operation("retryRun", {202: RunView}, body=optional(RunRetryBody)),
    f"POST {_RUN}:checkpoint": Operation("saveCheckpoint", {200: CheckpointTaken}, body=CheckpointBody, of_run=True),
}
