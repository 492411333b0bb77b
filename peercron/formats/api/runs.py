"""Runs: the work for one slot of a job, its attempts, and its outcome."""

import re
from typing import Annotated, Any, Final, NotRequired, TypedDict, final

from msgspec import Meta, ValidationError, convert

from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import ANYTHING, TEXT, Access, Content, Endpoint, NoFields, NoQuery, NotJson, Reads
from peercron.formats.api.field_types import Count, Instant, JsonObject, Key, Number, Query, ValueOf, must_be, parsed_by
from peercron.formats.api.parameters import After, Limit, OnlyJob
from peercron.formats.api.repairs import RepairView
from peercron.formats.outputs.frames import MEDIA_TYPE
from peercron.system.config.fields import nearest


class AttemptView(TypedDict):
    """An attempt: one try of a run on one node.

    n: number of the attempt; the first is 1
    token: fencing token, which grows with each new attempt, lock or delivery in the cluster; if a node started the
        attempt without a leader (mode slice), the token is the time of the slot in milliseconds, or more after a rewind
    reason: the reason for the attempt's outcome
    reason_code: stable name of the reason, for programs; empty: it has none
    note: a result that its node reported after the attempt had been counted as lost
    why: why this node was chosen
    why_code: stable name of the reason in `why`, for programs; empty: it has none
    cpu_ms: CPU time of all its processes; null: not measured
    peak_bytes: memory of its largest process; null: not measured
    lost_after_ms: for how long it goes on after its node has lost the cluster; missing: not at all
    disconnected: true if it is live, but its node has lost the cluster; else missing
    moves_at: the earliest instant at which a disconnected attempt counts as lost; a change of leader postpones it
    repair: confirms that the host of a disconnected attempt is off; else missing
    """

    n: Number
    node: str
    token: Number
    state: ValueOf[AttemptState]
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
    lost_after_ms: NotRequired[Count]
    disconnected: NotRequired[bool]
    moves_at: NotRequired[Instant]
    repair: NotRequired[RepairView]


class PoolWait(TypedDict):
    """The place of a run in the queue of its pool.

    position: 1 for the next run
    priority: that of its job, plus that of its item
    earliest_start: the rate allows no earlier start, unless runs ahead leave the queue; null: no rate delays the run
    """

    pool: str
    position: Number
    priority: int
    earliest_start: Instant | None


class LockWait(TypedDict):
    """The lock that a run waits for.

    holder: the owner of its newest grant; null: it has none
    """

    lock: Key
    holder: str | None


class ShardView(TypedDict):
    """A shard: the part of a run that one node does, if several nodes share the run.

    n: number of the shard; the first is 0
    reason_code: stable name of the reason, for programs; empty: it has none
    attempt: its last attempt
    error: the line of its output that tells most about its failure; missing: it has not failed, or no output is kept
    element: in a run with `for_each`, the value of its param
    """

    id: str
    n: Count
    node: str
    state: ValueOf[RunState]
    reason: str
    reason_code: str
    attempt: AttemptView | None
    waits_for_pool: NotRequired[PoolWait]
    waits_for_lock: NotRequired[LockWait]
    error: NotRequired[str]
    element: NotRequired[str]


class ShardFailures(TypedDict):
    """Shards that have failed in the same way.

    error: the error line of their output, with <node> for the name of each shard's own node; empty:
        they had no output, or it is not kept
    nodes: the first of their nodes
    node_count: number of all their nodes
    example: id of the first of these shards
    elements: in a run with `for_each`, the first of their elements
    """

    state: ValueOf[RunState]
    reason: str
    error: str
    count: Count
    nodes: list[str]
    node_count: Count
    example: str
    elements: NotRequired[list[str]]


class NodesWithReason(TypedDict):
    """Nodes to which the same reason applies.

    nodes: the first of them
    """

    reason: str
    count: Count
    nodes: list[str]


class ShardSummary(TypedDict):
    """All shards of a run, counted.

    states: state -> number of shards; states without a shard are missing
    attempts: number of attempts of all shards
    disconnected: number of shards with a disconnected attempt
    failures_allowed: how many shards may fail; null: the job has no `max_failures`, or the run has ended
    failures: the shards that failed, timed out or were lost; only the 10 largest groups
    left_out: number of nodes that should have had a shard and got none
    left_out_reasons: these nodes; only the 10 largest groups
    """

    total: Count
    states: dict[str, Count]
    attempts: Count
    disconnected: Count
    failures_allowed: Count | None
    failures: list[ShardFailures]
    left_out: Count
    left_out_reasons: list[NodesWithReason]


class ShardList(TypedDict):
    """Shards of a run, in the order of their numbers.

    next: to get the next page, send this text as `after`; left out on the last page
    """

    shards: list[ShardView]
    next: NotRequired[str]


class AbsentNode(TypedDict):
    """A node that should have had a shard of a run, and why it got none."""

    node: str
    reason: str


class PayloadView(TypedDict):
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
    left_out: NotRequired[list[str]]
    type: NotRequired[str]
    event: NotRequired[str]
    event_id: NotRequired[str]


class AttemptSummary(TypedDict):
    """The attempts of a run, as the history keeps them.

    exit_code: that of the last attempt; null: it had none, or it is not known
    """

    attempts: Count
    nodes: list[str]
    exit_code: int | None


class RunView(TypedDict):
    """A run: the work for one slot of a job.

    id: job-uid/slot; if no schedule started the run, a name like m17 replaces the slot in the id
    slot: planned start, in milliseconds since 1970; if a request or an event started the run, the time of that request
        or event; if the run repeats or follows an earlier run, the slot of the earlier run
    manual: true if somebody asked for this run; false if a schedule, an event or an earlier run started it
    params: values that this run was given
    reason: why the run is waiting, or the reason for its outcome; also names a disconnected attempt that holds it up
    reason_code: stable name of the reason, for programs; empty: it has none
    cause: the event that started it, or the run that it repeats; else empty
    not_before: the next attempt does not start before this instant
    mode: how the nodes share the run; null: the job was deleted, or only the history has the run
    output_tail: the end of the last attempt's output
    error: the line of the output that says why the run has failed, timed out or was lost; missing: there is none
    queue: the queue of the item that this run processes or waits for
    parent: the run that this is a shard of
    element: for a shard of a run with `for_each`, the value of its param
    shards: one for each node that shares the run; of more than 64, only the 64 that most need attention, such as failed
        ones; GET /v1/runs/{id}/shards lists all
    shard_summary: counts of all shards, and their failures by error line
    attempt_summary: for a run that only the history has, whose `attempts` are empty
    started_at: for such a run, and for one with shards, when it started; null: it has not, or that is not known
    absent: the first 64 nodes that should have had a shard and got none; missing: there is none
    asked: in mode contend: nodes that have not answered yet whether they can take the run
    barrier_opened_at: for a job with `sync`, when the ready shards were allowed to start; null while they wait
    repair: what does the work that an ended run has left undone; only in GET /v1/runs/{id}; null: nothing does
    flow: id of the flow that it belongs to; empty: none
    revision_number: number of the job's revision with which the run began; missing: not known, or it has not begun
    """

    id: str
    job: Key
    slot: int
    scheduled_for: Instant
    manual: bool
    state: ValueOf[RunState]
    params: dict[str, str]
    reason: str
    reason_code: str
    cause: str
    cancel_requested: bool
    created_at: Instant
    not_before: Instant | None
    finished_at: Instant | None
    checkpoint_bytes: Count
    mode: ValueOf[Mode] | None
    attempts: list[AttemptView]
    output_tail: str
    flow: str
    error: NotRequired[str]
    queue: NotRequired[Key]
    item: NotRequired[Number | None]
    payload: NotRequired[PayloadView]
    waits_for_pool: NotRequired[PoolWait]
    waits_for_lock: NotRequired[LockWait]
    parent: NotRequired[str]
    shard: NotRequired[Count]
    element: NotRequired[str]
    shards: NotRequired[list[ShardView]]
    shard_summary: NotRequired[ShardSummary]
    attempt_summary: NotRequired[AttemptSummary]
    started_at: NotRequired[Instant | None]
    absent: NotRequired[list[AbsentNode]]
    asked: NotRequired[list[str]]
    barrier_opened_at: NotRequired[Instant | None]
    revision_number: NotRequired[Count]
    repair: NotRequired[RepairView | None]


@final
class RunId(TypedDict):
    """The id of a run that the cluster no longer keeps."""

    id: str


class RunList(TypedDict):
    """Runs, the newest first.

    next: to get the next page, send this text as `after`; left out on the last page
    """

    runs: list[RunView]
    next: NotRequired[str]


class RunRetryBody(JsonObject):
    """How a run is repeated.

    alone: if true, repeat only this run, and not the later steps of its flow
    failed: if true, repeat only the shards of a parallel run that did not succeed
    """

    alone: bool = False
    failed: bool = False


class DefaultsBody(JsonObject):
    """The defaults in the signature of an attempt's Python function.

    token: fencing token of the attempt
    other_names: the parameters that pass on no default
    positional: the parameters for the arguments that the call has by position
    """

    token: int
    params: dict[str, str]
    other_names: tuple[str, ...] = ()
    positional: tuple[str, ...] | None = None


@final
class DefaultsTaken(TypedDict):
    """Defaults that were saved.

    run: id of the run or shard whose attempt reported them
    """

    run: str


class CheckpointBody(JsonObject):
    """A checkpoint of an attempt.

    token: fencing token of the attempt
    data: any JSON; the next attempt gets it as ctx.last_checkpoint
    """

    token: int
    data: Any


class CheckpointTaken(TypedDict):
    """A checkpoint that was saved.

    run: id of the run or shard whose attempt saved the checkpoint
    """

    run: str
    token: Number


class OutputKept(TypedDict):
    """The copy of a run's output that this node has stored, in case the run's node is lost.

    bytes: size of the copy, which is compressed
    """

    bytes: Count


#: Headers of KEEP_OUTPUT: the name of a member that has the output too, and the Unix time in ms of its last byte.
HOLDER, WRITTEN = "Peercron-Holder", "Peercron-Written"
#: One request asks for at most this many outputs.
CHECKED_NAMES_MAX: Final = 200
#: The name of an output: its fencing token, and the id of its run as in a URL.
OUTPUT_NAME: Final = r"[0-9]{1,18}-[A-Za-z0-9%._~-]{1,180}\.log"


def _are_output_names(given: object) -> bool:
    if not isinstance(given, list) or len(given) > CHECKED_NAMES_MAX:
        return False
    return all(isinstance(name, str) and re.fullmatch(OUTPUT_NAME, name) for name in given)


_OutputNames = Annotated[
    list[Annotated[str, Meta(pattern=f"^{OUTPUT_NAME}$")]],
    Meta(max_length=CHECKED_NAMES_MAX),
    must_be(f"a list of at most {CHECKED_NAMES_MAX} names of outputs", _are_output_names),
]


class OutputsToCheck(JsonObject):
    """The outputs that a member asks another one for.

    damaged: outputs that the asking member has found damaged; a member that has one makes another copy
    """

    names: _OutputNames
    damaged: _OutputNames


class OutputsChecked(TypedDict):
    """What a node has of some outputs.

    checked: the answer covers this many of the first names; ask again for the others
    whole: the outputs that the node has, as their original or as a copy
    damaged: those of which it has only a part
    """

    checked: Count
    whole: list[str]
    damaged: list[str]


#: One request carries at most this many copies.
BATCH_COPIES_MAX: Final = 50


class OutputToKeep(JsonObject):
    """A copy of an output.

    base64: the output, compressed with gzip
    written_ms: the Unix time of its last byte
    """

    name: Annotated[str, Meta(pattern=f"^{OUTPUT_NAME}$")]
    base64: bytes
    written_ms: Count


_Copies = Annotated[list[OutputToKeep], Meta(max_length=BATCH_COPIES_MAX)]


def _parse_copies(given: object) -> list[OutputToKeep]:
    try:
        copies: list[OutputToKeep] = convert(given, _Copies)
    except ValidationError:
        form = f"a list of at most {BATCH_COPIES_MAX} objects with name, base64 and written_ms"
        raise ValueError(f"must be {form}") from None
    return copies


class OutputsToKeep(JsonObject):
    """The copies that a member sends to another one together.

    holder: the name of a member that has these outputs too
    """

    copies: Annotated[_Copies, parsed_by(_parse_copies)]
    holder: str


class OutputsKept(TypedDict):
    """The copies that this node has stored.

    copies: their number
    """

    copies: Count


class RunsQuery(Query):
    """Which runs are listed.

    state: only runs in this state
    limit: maximum number of runs
    """

    job: OnlyJob | None = None
    state: RunState | None = None
    after: After | None = None
    limit: Limit = 100


def states_of(given: str) -> frozenset[RunState]:
    """Return the states in a text like "failed,missed". Raises ValueError if one of them is unknown."""
    names = [name.strip() for name in given.split(",") if name.strip()]
    states = [state.value for state in RunState]
    for name in names:
        if name not in states:
            raise ValueError(f"{name!r:.80}: must be one of {', '.join(states)}{nearest(name, states)}")
    return frozenset(map(RunState, names))


def _states(given: str) -> str:
    states_of(given)
    return given


States = Annotated[
    str,
    Meta(description=f"only these states, separated by commas: {', '.join(RunState)}", examples=["failed,missed"]),
    parsed_by(_states),
]


class ShardsQuery(Query):
    """Which shards are listed.

    node: only the shards of this member or worker
    """

    state: States = ""
    node: Annotated[str, Meta(examples=["n1"])] = ""
    after: After | None = None
    limit: Limit = 100


class LogQuery(Query):
    """Which part of a run's output is read.

    follow: continue until the attempt ends
    attempt: number of the attempt; 0: the newest
    offset: number of bytes to skip; dropped bytes count, and the lines that stand for them do not
    """

    offset: int = 0
    follow: bool = False
    attempt: int = 0


#: The response to a request that starts a run. It is a RunId if the cluster no longer keeps the run, for example after
#: the client has repeated an old request.
StartedRun = RunView | RunId
_RUN: Final = "/v1/runs/{id:[^:]+}"
#: Old runs are looked up in the node's history. This is the HTTP status if the history cannot be read.
_UNREADABLE: Final = (409,)

LIST: Final = Endpoint[RunsQuery, RunList]("listRuns", "GET", "/v1/runs", Scope.READ, Access.LIST, reads=Reads.BLOCKING)
GET: Final = Endpoint[NoQuery, RunView](
    "getRun", "GET", _RUN, Scope.READ, Access.ID, reads=Reads.BLOCKING, extra_errors=_UNREADABLE
)
LIST_SHARDS: Final = Endpoint[ShardsQuery, ShardList](
    "listShards", "GET", f"{_RUN}/shards", Scope.READ, Access.ID, reads=Reads.ONCE
)
READ_LOG: Final = Endpoint[LogQuery, NotJson](
    "readRunLog",
    "GET",
    f"{_RUN}/log",
    Scope.READ,
    Access.ID,
    reads=Reads.ONCE,
    responses={200: Content(kinds={"text/plain": TEXT, MEDIA_TYPE: ANYTHING}, headers=("Peercron-Log",))},
    extra_errors=_UNREADABLE,
)
KEEP_OUTPUT: Final = Endpoint[NoQuery, OutputKept](
    "keepOutput",
    "PUT",
    "/v1/outputs/{name}",
    Scope.ADMIN,
    Access.CLUSTER,
    body=Content(kinds={"application/gzip": ANYTHING}),
    extra_errors=(413,),
)
KEEP_OUTPUTS: Final = Endpoint[OutputsToKeep, OutputsKept](
    "keepOutputs", "POST", "/v1/outputs:keep", Scope.ADMIN, Access.CLUSTER, example={"copies": [], "holder": "a"}
)
CHECK_OUTPUTS: Final = Endpoint[OutputsToCheck, OutputsChecked](
    "checkOutputs",
    "POST",
    "/v1/outputs:check",
    Scope.ADMIN,
    Access.CLUSTER,
    example={"names": ["42-7f%2Fm9.log"], "damaged": []},
)
READ_PAYLOAD: Final = Endpoint[NoQuery, NotJson](
    "readRunPayload",
    "GET",
    f"{_RUN}/payload",
    Scope.READ,
    Access.ID,
    reads=Reads.ONCE,
    responses={200: Content(kinds={"application/octet-stream": ANYTHING})},
)
CANCEL: Final = Endpoint[NoFields, RunView]("cancelRun", "POST", f"{_RUN}:cancel", Scope.RUN, Access.ID, status=202)
RETRY: Final = Endpoint[RunRetryBody, RunView]("retryRun", "POST", f"{_RUN}:retry", Scope.RUN, Access.ID, status=202)
REPORT_DEFAULTS: Final = Endpoint[NoQuery, DefaultsTaken](
    "reportDefaults", "POST", f"{_RUN}:defaults", None, Access.OPEN, body=Content(DefaultsBody), of_run=True
)
SAVE_CHECKPOINT: Final = Endpoint[NoQuery, CheckpointTaken](
    "saveCheckpoint", "POST", f"{_RUN}:checkpoint", None, Access.OPEN, body=Content(CheckpointBody), of_run=True
)
