"""Runs and attempts: a run is the work for one slot, an attempt is one try on one node with a fencing token."""

from __future__ import annotations

from enum import StrEnum

from peercron.core.model.jobs import Definition
from peercron.core.stored_format import since, values_since
from peercron.core.struct_rows import as_struct


class RunState(StrEnum):
    """The state of a run. The first two states are live. The others are final outcomes."""

    QUEUED = "queued"  # The run waits, for example for an earlier run of its job or for a node.
    RUNNING = "running"  # The run has a live attempt, or shards that do its work.
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    TIMED_OUT = "timed_out"
    CANCELLED = "cancelled"
    LOST = "lost"
    SKIPPED = "skipped"
    MISSED = "missed"


LIVE_RUN_STATES = frozenset({RunState.QUEUED, RunState.RUNNING})
#: Outcomes of slots that got no run.
NO_RUN_STATES = frozenset({RunState.SKIPPED, RunState.MISSED})
#: Outcomes that the cluster can give without a node's report. So an old cluster may have seen another end of that slot.
UNREPORTED_STATES = NO_RUN_STATES | {RunState.LOST, RunState.CANCELLED}


@values_since(ready=2, refused=2)
class AttemptState(StrEnum):
    ASSIGNED = "assigned"  # The attempt is assigned to a node, which has not reported the start yet.
    READY = "ready"  # The attempt's process waits at the barrier of a parallel run.
    STARTED = "started"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    TIMED_OUT = "timed_out"
    CANCELLED = "cancelled"
    LOST = "lost"  # The attempt ended without a result; for example, its node went offline.
    REFUSED = "refused"  # The node lacks the job's class or the application that must run the job.


LIVE_ATTEMPT_STATES = frozenset({AttemptState.ASSIGNED, AttemptState.READY, AttemptState.STARTED})


@as_struct
class Attempt:
    n: int
    member: str
    #: The session that got the attempt, or the last one that has adopted it.
    session: int
    #: The fencing token: the index of the command that granted the attempt. So each later attempt of any job has a
    #: larger token. If a node started the attempt without the leader (mode slice), the token is the slot in
    #: milliseconds.
    token: int
    state: AttemptState
    assigned_ms: int
    started_ms: int | None = None
    finished_ms: int | None = None
    exit_code: int | None = None
    #: Why the attempt ended: a reason code or free text.
    reason: str = ""
    output_tail: str = ""
    #: A result that the node reported after the attempt had been recorded as lost. It is kept only for information.
    note: str = ""
    #: Why this node was chosen: a reason code.
    why: str = since(2, default="")
    #: The result that the attempt left for later steps of the flow: a JSON object. Empty: none.
    result: str = since(3, default="")
    #: Processor time of all processes of the attempt, and the peak memory of the largest process. 0: unknown.
    cpu_ms: int = since(3, default=0)
    peak_bytes: int = since(3, default=0)
    #: How long the attempt outlives its session; see `queries.attempts.uncertain_attempts`. It never falls.
    lost_after_ms: int = since(4, default=0)
    #: The session of the scheduler that has claimed the run. `member` then names its process. 0: none has.
    scheduler: int = since(4, default=0)
    #: See `commands.runs.AttemptFinished`.
    retry_after_ms: int = since(6, default=0)
    #: In a run with many shards: `output_tail` was reported empty, and not dropped.
    #: See `queries.attempts.written_outputs`.
    had_no_tail: bool = since(6, default=False)
    #: The names of the processes that have outlived the command, and that the live attempt waits for.
    waits_for: str = since(8, default="")
    #: The end of the standard error, if the job reports it; see `queries.alerts.error_output`.
    error_output: str = since(8, default="")


@as_struct
class Shard:
    """A shard that has ended, as its parent run lists it in `Run.ended`."""

    n: int
    member: str
    state: RunState
    attempts: tuple[Attempt, ...]
    finished_ms: int
    reason: str


@as_struct
class ShardCounts:
    """The progress of a live run that may have too many shards to examine them all.

    See `queries.runs.counted_shards`.
    """

    #: The shards with smaller numbers have had their turn.
    next: int = 0
    #: How many of them are live. They fill the window of `concurrency.per_job`.
    active: int = 0
    #: Ended shards that count against `max_failures`.
    failed: int = 0
    #: Ended shards that have kept the tails of their output.
    tails: int = 0
    #: Position in `Run.ended` of the one shard that has kept its result. -1: none has.
    result_at: int = -1
    #: True: the waiting shards were ended, because too many have failed.
    stopped: bool = False
    #: True: all shards were cancelled.
    cancelled: bool = False
    #: True: a result was dropped that differs from the one at `result_at`.
    results_differ: bool = since(6, default=False)
    #: True: an ended shard has kept its error output.
    has_error_output: bool = since(8, default=False)


@as_struct
class Run:
    """The work for one slot, request or event. A shard is a run too."""

    #: A scheduled run has the id "job-uid/slot_ms", so a slot that is planned twice still runs only once. Other ids
    #: contain "m" (manual request) or "e" (event) and the state index at which the run was created, such as
    #: "job-uid/m17".
    id: str
    job_uid: str
    job_key: str
    #: The scheduled instant, or the time of the request or the event that started the run. Later steps of a flow have
    #: the slot of its first step. A run that repeats another one has the same slot.
    slot_ms: int
    manual: bool
    state: RunState
    created_ms: int
    attempts: tuple[Attempt, ...] = ()
    finished_ms: int | None = None
    reason: str = ""
    #: True: the run was cancelled while it was running, so the nodes must end its attempts.
    cancel_requested: bool = False
    #: The job's definition when the run began. All attempts of the run use this definition, even if the job is edited
    #: meanwhile. The current definition only decides where and when an attempt can start. None: the run has not begun,
    #: or has ended.
    definition: Definition | None = None
    #: The parameters of the run, each as (name, value).
    params: tuple[tuple[str, str], ...] = since(2, default=())
    #: Earliest start of the next attempt. 0: at once. Ignored while the run is running.
    not_before_ms: int = since(2, default=0)
    #: The last checkpoint of a Python job, as JSON, for the next attempt. Empty: there is none, or the run has ended.
    checkpoint: bytes = since(2, default=b"")
    #: Why the run was created, as a reason code. If an event started the run, the reason names the event. If the run
    #: repeats an earlier run or flow, the reason names that run or flow. Empty for all other runs.
    cause: str = since(2, default="")
    #: If the run processes a queue item: token of the delivery that holds this item. 0: the run processes no item.
    delivery: int = since(2, default=0)
    #: For a shard: id of the parent run, and number of the shard from 0. See `placement.shard_actions`.
    parent: str = since(2, default="")
    shard: int = since(2, default=0)
    #: Id of the member to which the run is pinned. Empty: any member may run it. Shards are pinned, unless their job
    #: has `shards`. In mode single, a run is also pinned if it was started by a file trigger (`on.file`).
    member: str = since(2, default="")
    #: Number of the run's shards. 0: there are none. In a shard, this is the parent's number of shards at the time when
    #: the shard was created.
    shards: int = since(2, default=0)
    #: The run's ended shards, in the order in which they ended.
    ended: tuple[Shard, ...] = since(2, default=())
    #: When the barrier of the run's shards times out. 0: there is no barrier. -1: the barrier will never open.
    barrier_by_ms: int = since(2, default=0)
    #: When the barrier opened. 0: it has not opened.
    opened_ms: int = since(2, default=0)
    #: Mode queue: "namespace/name" of the queue that holds the run's own item. The key of that item is the run's id.
    #: Empty: the run has no such item. See `queries.queues.item_runs`.
    posted: str = since(2, default="")
    #: Size of the payload of the webhook call that started the run. 0: no payload.
    payload_bytes: int = since(3, default=0)
    #: Id of the flow to which the run belongs. For a run outside any flow, this is empty or `model.flows.ALONE`. With
    #: ALONE, the end of the run starts no downstream job.
    flow: str = since(3, default="")
    #: The nodes that should have had a shard of the run and got none, each as (name, reason code).
    absent: tuple[tuple[str, str], ...] = since(4, default=())
    #: If the run repeats only the failed shards of another run: all shards of that run by number, each as (member id,
    #: whether it succeeded). Empty: the run does the whole work, or has begun.
    earlier: tuple[tuple[str, bool], ...] = since(4, default=())
    #: Number of the job's revision with which the run began. 0: unknown, or the run has not begun.
    revision_number: int = since(4, default=0)
    #: True: a backfill or a retry has asked for the run or its flow, or for its slot before it came due. See
    #: `queries.slots.admission`.
    is_repair: bool = since(5, default=False)
    #: True: the run does its work although its slot has succeeded, because the request said so.
    is_forced: bool = since(5, default=False)
    #: For a repair of an event or of `job run`: the id of that first run. Several of them can have the same `slot_ms`.
    origin: str = since(5, default="")
    #: Id of a run that has succeeded for the same slot. This run then never starts, and ends as skipped.
    done_by: str = since(5, default="")
    #: If the run is the retry of a call: as in `model.message_queues.CallProgress`. An ended run has none.
    failed_on: tuple[str, ...] = since(6, default=())
    #: How many of `params`, at their end, a request or an event has given. -1: unknown, or there are no params.
    given_count: int = since(6, default=-1)
    #: For a later step: the `Flow.defaults` of its flow. None: the run is no later step, or no params are involved.
    inherited: tuple[tuple[str, str], ...] | None = since(6, default=None)
    #: See `queries.flows.signature_defaults`. None: those of its job.
    signature_defaults: tuple[tuple[str, str], ...] | None = since(6, default=None)
    #: With `for_each`: the element of each shard, by its number, as the text of a param. None: there is no such list.
    elements: tuple[str, ...] | None = since(6, default=None)
    #: The id of the run that has left that list, and the list's name. Empty: a request has given the only element.
    list_source: tuple[str, ...] = since(6, default=())
    #: The result of each element, or an empty text. None: they were dropped, because no flow could keep them all.
    part_results: tuple[str, ...] | None = since(6, default=())
    #: True: the run leaves out the elements that have succeeded in the run before it; see `queries.flows.part_plans`.
    keeps_successes: bool = since(6, default=False)
    #: For each of `elements`: True if it is JSON, and False if the list had this text. Empty: there was no list.
    elements_are_json: tuple[bool, ...] = since(6, default=())
    #: Id of the node whose disk the run has filled. No other node gets it. Empty: none, or the run has ended.
    stays_on: str = since(7, default="")
    #: True: the run was created in a pause, and waits for its end. Such runs are the last of their job's live runs.
    is_held: bool = since(8, default=False)

    @property
    def is_pinned_shard(self) -> bool:
        """Return whether this is a shard that belongs to a member. Other shards are placed like ordinary runs."""
        return bool(self.parent and self.member)

    @property
    def tries(self) -> tuple[Attempt, ...]:
        """Return the attempts of the run and of its ended shards, in order of their tokens."""
        if not self.ended:
            return self.attempts
        ended = [attempt for shard in self.ended for attempt in shard.attempts]
        return (*self.attempts, *sorted(ended, key=lambda attempt: attempt.token))

    @property
    def final_attempt(self) -> Attempt | None:
        """Return the attempt that explains the outcome. None: the run had no attempt.

        If shards have failed or timed out, the run's reason is about the first of them, so this is its last attempt.
        Otherwise it is the last attempt whose outcome matches the run's outcome, or else simply the last attempt.
        """
        for shard in self.ended:
            if shard.state is self.state and shard.attempts and self.state in (RunState.FAILED, RunState.TIMED_OUT):
                return shard.attempts[-1]
        tries = self.tries
        if len(tries) == 1:
            return tries[0]
        alike = [attempt for attempt in tries if attempt.state.value == self.state.value]
        return (alike or tries or (None,))[-1]

    @property
    def live_attempt(self) -> Attempt | None:
        if self.attempts and self.attempts[-1].state in LIVE_ATTEMPT_STATES:
            return self.attempts[-1]
        return None


@as_struct
class LedgerEntry:
    """The outcome of a run, or of a slot that got no run."""

    run_id: str
    slot_ms: int
    manual: bool
    outcome: RunState
    reason: str
    attempts: int
    #: Member of the last attempt. Empty: there was no attempt.
    member: str
    #: Token of the last attempt. 0: there was no attempt.
    token: int
    decided_ms: int
    #: As in `Run`.
    revision_number: int = since(4, default=0)
    #: For a success: the run by hand or of an event whose work it has done, as a retry or a later step. Empty: none.
    origin: str = since(5, default="")
    #: True: a request or an event has given params. So the entry alone is not enough for a retry.
    had_params: bool = since(6, default=False)
