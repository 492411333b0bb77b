"""Commands for runs and their attempts."""

from __future__ import annotations

from typing import Final

from peercron.core.commands.declaration import PARAMS, Bound, Command, command
from peercron.core.limits import CHECKPOINT_BYTES_MAX
from peercron.core.model.joins import Pairing
from peercron.core.model.runs import AttemptState
from peercron.core.stored_format import since

#: Value of `AttemptFinished.started_ms` if the node knows for certain that it never started the attempt.
NEVER_STARTED: Final = -1


@command("run", since=1, bounds=PARAMS)
class RunJob(Command):
    """Run a job now. By default, the run waits for the job's earlier runs; see `queries.slots.waiting_work`."""

    key: str
    #: Parameters, each as (name, value).
    params: tuple[tuple[str, str], ...] = since(2, default=())
    #: Id of an ended run to repeat. For a slot that got no run, use the run id from its ledger entry.
    #: The new run gets the same slot. If `params` is empty, it also gets the old parameters, if the run is still kept.
    #: Empty: repeat nothing.
    again: str = since(2, default="")
    #: True: this run does not trigger the downstream jobs. False: it triggers them as usual, so repeating a step of a
    #: flow also repeats the later steps.
    alone: bool = since(3, default=False)
    #: True: repeat only those shards of the run `again` that did not succeed.
    failed_only: bool = since(4, default=False)


@command("backfill", since=2)
class Backfill(Command):
    """Create runs for past slots of a job."""

    key: str
    #: The slots to run. The proposing node computes them, because members with different time zone data could compute
    #: different slots.
    slots: tuple[int, ...]
    #: True: also run slots that have already succeeded.
    force: bool = False
    #: If each new run begins a flow: how many of these flows may run at the same time. Otherwise ignored.
    at_once: int = since(3, default=1)
    #: The index of the state at which the proposing node found that the flows of these slots had not succeeded. Only
    #: newer runs can then rule a slot out. 0: the slots were not judged, so the job's own ledger decides.
    judged_index: int = since(4, default=0)
    #: Steps of these slots whose success the ledger has dropped, each as (slot, run id). They do not run again.
    old_successes: tuple[tuple[int, str], ...] = since(5, default=())


@command("cancel_backfill", since=5)
class CancelBackfill(Command):
    """Cancel the live runs and flows of a backfill."""

    backfill_id: str


@command("review_backfill", since=6)
class ReviewBackfill(Command):
    """Skip the waiting slots of a backfill that an edit has taken from its job, and let the others go on."""

    backfill_id: str
    #: `BackfillRow.edited_index` when the plan was made.
    edited_index: int
    #: As in `BackfillRow`. The leader finds them, because the time zone data of the members may differ.
    left_out: tuple[tuple[int, str], ...] = ()


@command("retry_flow", since=3)
class RetryFlow(Command):
    """Repeat steps of a flow, and all steps after them."""

    flow_id: str
    #: Key of the job whose step is repeated. Empty: repeat all steps that did not succeed.
    start: str = ""


@command("cancel_flow", since=3)
class CancelFlow(Command):
    """Cancel the live runs of a flow. No further step of the flow starts."""

    flow_id: str


@command("dismiss_flow", since=7)
class DismissFlow(Command):
    """Give up the undone steps of an ended flow, so that it is no problem any more."""

    flow_id: str


@command("cancel", since=1)
class CancelRun(Command):
    run_id: str


@command("place", since=1)
class PlaceRun(Command):
    """Start a waiting run if it can start now. Otherwise update the reason why it waits. The planner proposes this.

    If the run's shards wait at a barrier that has timed out, this command ends their wait.
    """

    run_id: str
    #: If the run is a shard: the numbers of further shards of the same run, to be placed after it. Each takes an index
    #: of its own, and so gets its own fencing token. The command is done if that holds for any of its shards.
    more_shards: tuple[int, ...] = since(5, default=())


@command("pair_ends", since=4)
class PairEnds(Command):
    """Run or skip a join for some slots; see `model.joins`. The planner proposes this.

    Refused (stale_plan) if the job's revision has changed since the plan was made.
    """

    job_uid: str
    revision: int
    #: The slots, oldest first.
    nights: tuple[Pairing, ...]
    #: Run ids of the waiting ends that belong to no further slot.
    done: tuple[str, ...]


@command("started", since=1)
class AttemptStarted(Command):
    """Report that the process of an attempt has started."""

    run_id: str
    token: int
    started_ms: int
    #: The first value of `Attempt.lost_after_ms`.
    lost_after_ms: int = since(4, default=0)
    #: With at_most_once, a start is first reported in advance. True: it has really happened, which a rate must know.
    is_running: bool = since(6, default=False)
    #: In a later report of a started attempt: the new value of `Attempt.waits_for`. Then the other facts do not count.
    waits_for: str = since(8, default="")


@command("extend_attempt", since=4)
class ExtendAttempt(Command):
    """Raise the time for which a started attempt outlives its session. That session must be open."""

    run_id: str
    token: int
    lost_after_ms: int


@command("expire_attempt", since=4)
class ExpireAttempt(Command):
    """Lose a disconnected attempt, because its `lost_after` is over. The leader proposes this."""

    run_id: str
    token: int
    #: The ended session for which the leader has counted. If another one has adopted the attempt, nothing changes.
    session: int


@command("ready", since=2)
class AttemptReady(Command):
    """Report that an attempt is ready to start. Its prepared process now waits at the barrier for the other shards."""

    run_id: str
    token: int


@command("contend", since=2)
class Contend(Command):
    """Add a member to the contenders for a run (mode contend). Contenders take turns in log order."""

    run_id: str
    member: str  # the `MemberInfo.id` of the member
    session: int


@command("finished", since=1)
class AttemptFinished(Command):
    """Report the outcome of an attempt.

    If the attempt was already recorded as lost, the command is refused. The late result is still kept in
    `Attempt.note`.
    """

    run_id: str
    token: int
    outcome: AttemptState
    finished_ms: int
    exit_code: int | None = None
    reason: str = ""
    output_tail: str = ""
    #: When the attempt started. 0: `AttemptStarted` has already reported the start, or the time is unknown.
    #: NEVER_STARTED: the node knows that it never started the process; this overrides an earlier report of a start.
    started_ms: int = since(3, default=0)
    #: The result that the attempt left for later steps of the flow: a JSON object. Empty: none. For a call it is
    #: any JSON value, and after a failure an object with `exception` and `traceback`.
    result: str = since(3, default="")
    #: The resources that the attempt has used; see `Attempt`.
    cpu_ms: int = since(3, default=0)
    peak_bytes: int = since(3, default=0)
    #: After a failure, the job has asked for a retry after this pause, or for NO_RETRY or USUAL_PAUSE. 0: it has not.
    retry_after_ms: int = since(6, default=0)
    #: True: the attempt has filled the disk of its node; see `PinRun`.
    has_filled_disk: bool = since(7, default=False)
    #: Why a successful attempt cannot report its result. Empty: it can, or it has none.
    result_dropped: str = since(8, default="")
    #: See `Attempt`.
    error_output: str = since(8, default="")


@command("pin_run", since=7)
class PinRun(Command):
    """Keep a run on the node of this attempt, which has filled the disk there, and would fill the next one too."""

    run_id: str
    token: int


@command(
    "report_defaults",
    since=6,
    is_data=True,
    bounds=PARAMS | {"other_names": PARAMS["params"], "positional": PARAMS["params"]},
)
class ReportDefaults(Command):
    """Report the defaults in the signature of the function that a live attempt is about to call."""

    run_id: str
    token: int
    params: tuple[tuple[str, str], ...]
    #: The parameters that pass on no default.
    other_names: tuple[str, ...] = ()
    #: As in `model.flows.CallArguments`.
    positional: tuple[str, ...] | None = since(8, default=None)


@command("checkpoint", since=2, is_data=True, bounds={"data": Bound(CHECKPOINT_BYTES_MAX, "bytes")})
class Checkpoint(Command):
    """Save the progress of a run, so that the next attempt can continue from there."""

    run_id: str
    #: Token of the run's live attempt. With any other token, the command is refused (stale_token).
    token: int
    data: bytes
