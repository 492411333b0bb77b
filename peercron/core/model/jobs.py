"""Jobs: their definitions, their pauses, and the cursors that mark which slots have been handled."""

from __future__ import annotations

from enum import StrEnum

from peercron.core.model.alerts import PingSignal
from peercron.core.model.health_checks import Check, FileProbe
from peercron.core.model.params import DeclaredParam
from peercron.core.model.policies import (
    DEFAULT_MISFIRE,
    DEFAULT_NOTIFY,
    KEEP_AS_NODE,
    NO_EXPECTATIONS,
    NO_RETRY,
    SIDE_BY_SIDE,
    UNLIMITED,
    USUAL_EXIT_CODES,
    Concurrency,
    ExitCodes,
    Expect,
    Failback,
    FlowPolicy,
    ForEach,
    Guarantee,
    Keep,
    Losers,
    MaxFailures,
    Misfire,
    Mode,
    Move,
    Notify,
    OnAbsent,
    OnDisconnect,
    Overlap,
    Quorum,
    Require,
    Retry,
)
from peercron.core.model.rewinds import Span
from peercron.core.model.task_kinds import Reference, Task
from peercron.core.model.triggers import ProbeTrigger, Trigger
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass


@dataclass(frozen=True, slots=True)
class Definition:
    """The definition of a job, as a user wrote it."""

    name: str
    trigger: Trigger
    task: Task
    namespace: str = "default"
    owner: str = ""
    mode: Mode = Mode.SINGLE
    #: Names of the members that may run the job. Empty: all.
    nodes: tuple[str, ...] = ()
    overlap: Overlap = Overlap.FORBID
    guarantee: Guarantee = Guarantee.AT_LEAST_ONCE
    misfire: Misfire = DEFAULT_MISFIRE
    #: 0: no timeout.
    timeout_ms: int = 0
    kill_grace_ms: int = 10_000
    on_disconnect: OnDisconnect = OnDisconnect.KILL
    retry: Retry = since(2, default=NO_RETRY)
    #: Length of a slice in mode slice, 0 in other modes.
    slice_ms: int = since(2, default=0)
    on_absent: OnAbsent = since(2, default=OnAbsent.SKIP)
    #: Each slot starts after a pseudo-random delay of at most this time. All members compute the same delay for a slot.
    jitter_ms: int = since(2, default=0)
    #: Checks that a node must pass to get the job.
    checks: tuple[Check, ...] = since(2, default=())
    #: Mode standby: whether the job returns to a preferred node, and how long that node must have been healthy.
    failback: Failback = since(2, default=Failback.AUTO)
    failback_after_ms: int = since(2, default=60_000)
    #: Keys of the upstream jobs. A job with upstream jobs has no schedule. It runs after them, if their outcomes meet
    #: the condition in `require`.
    after: tuple[str, ...] = since(2, default=())
    require: Require = since(2, default=Require.ALL_SUCCEEDED)
    concurrency: Concurrency = since(2, default=UNLIMITED)
    #: Name of the job's pool. Empty: none.
    pool: str = since(2, default="")
    #: "namespace/name" of the lock that each attempt of the job holds. Empty: none.
    lock: str = since(2, default="")
    #: Key of the queue whose items the job processes. Empty: none. Each node processes at most `concurrency.per_node`
    #: items at a time. In mode queue, the slots of the job become items of this queue too.
    queue: str = since(2, default="")
    #: Expression that selects the nodes that may run the job; see `expressions.node_filter`. Empty: all nodes.
    where: str = since(2, default="")
    #: Mode contend: what the other nodes do after one node has succeeded.
    losers: Losers = since(2, default=Losers.WAIT)
    #: Mode parallel: how many nodes run the job. 0: all.
    count: int = since(2, default=0)
    #: Mode parallel: names of the nodes that run the job one after another. Empty: the nodes run it concurrently.
    order: tuple[str, ...] = since(2, default=())
    #: Mode parallel: whether all nodes start the job at the same moment.
    sync: bool = since(2, default=False)
    #: Mode parallel: how many nodes must succeed.
    quorum: Quorum = since(2, default=Quorum.ALL)

    #: Names of calendars. Slots run only on days that are in one of these calendars. Empty: slots run on all days.
    include: tuple[str, ...] = since(2, default=())
    #: Names of calendars. Slots never run on days that are in one of these calendars.
    exclude: tuple[str, ...] = since(2, default=())
    #: Maximum number of processes of an attempt at a time. 0: `execution.constants.PROCESSES_MAX`.
    processes_max: int = since(2, default=0)
    #: Default parameters of each run.
    params: tuple[tuple[str, str], ...] = since(2, default=())
    description: str = since(3, default="")
    #: Lists of jobs can be filtered by tag.
    tags: tuple[str, ...] = since(3, default=())
    #: The policy for flows that begin with this job.
    flow: FlowPolicy = since(3, default=SIDE_BY_SIDE)
    notify: Notify = since(3, default=DEFAULT_NOTIFY)
    #: Mail addresses, separated by commas, to which the nodes send the output of runs. Empty: no mail is sent.
    mailto: str = since(3, default="")
    #: Address of the sender in these mails. Empty: the node chooses the address.
    mailfrom: str = since(3, default="")
    expect: Expect = since(3, default=NO_EXPECTATIONS)
    #: URL that the leader requests after successful runs. An outside service can raise an alarm when the requests stop.
    #: Empty: none.
    ping: str = since(3, default="")
    keep: Keep = since(3, default=KEEP_AS_NODE)
    #: How long a started attempt outlives the session of its node. None: `reconciler.lost_after` chooses the time.
    lost_after_ms: int | None = since(4, default=None)
    #: Where a slot goes from a day that `include` or `exclude` leave out. None: it is skipped.
    move: Move | None = since(4, default=None)
    exit_codes: ExitCodes = since(4, default=USUAL_EXIT_CODES)
    #: Where the leader reads the URL, if `ping` is empty. None: nowhere.
    ping_reference: Reference | None = since(4, default=None)
    #: The events that the leader reports to the URL besides successes.
    ping_also: tuple[PingSignal, ...] = since(4, default=())
    #: Mode parallel: the failure budget of a run. None: `quorum` decides the outcome.
    max_failures: MaxFailures | None = since(4, default=None)
    #: Mode parallel: the number of shards of a run, which any eligible node may take. 0: one shard per node.
    shards: int = since(4, default=0)
    #: The groups of workers that run the job. Empty: the members run it.
    workers: tuple[str, ...] = since(4, default=())
    #: How long the result of a call is kept. None: KEEP_RESULT_MS. 0: it is not kept.
    keep_result_ms: int | None = since(4, default=None)
    #: All params that the job accepts. Empty: it accepts any.
    declared_params: tuple[DeclaredParam, ...] = since(5, default=())
    #: Name of the param whose value extends the name of `lock`; see `queries.locks.lock_of`. Empty: none.
    lock_per: str = since(6, default="")
    #: Runs with a higher priority come first in the queue of the pool.
    priority: int = since(6, default=0)
    #: Mode parallel: as `shards`, but with one shard for each element of a list.
    for_each: ForEach | None = since(6, default=None)
    #: True: the user has written overlap = forbid, which skips any new run. By default, it skips only scheduled slots.
    is_forbid_explicit: bool = since(8, default=False)
    #: Mode standby: the jobs of a namespace with the same value share one node, and prefer the node of this name.
    together_on: str = since(8, default="")

    @property
    def key(self) -> str:
        """Return the key of the job: "namespace/name"."""
        return f"{self.namespace}/{self.name}"

    @property
    def has_numbered_shards(self) -> bool:
        """Return whether the shards of a run are parts of its work that any node may do, and not one for each node."""
        return bool(self.shards) or self.for_each is not None

    def awaits_file(self, check: Check) -> bool:
        """Return whether this check starts the job when a file appears."""
        trigger = self.trigger
        is_own = isinstance(trigger, ProbeTrigger) and trigger.well and trigger.check == check
        return is_own and isinstance(check.probe, FileProbe)

    @property
    def watched(self) -> tuple[Check, ...]:
        """Return the checks of the job, and the check of its trigger if the trigger has a probe."""
        return (*self.checks, self.trigger.check) if isinstance(self.trigger, ProbeTrigger) else self.checks


def is_plain_standby(definition: Definition) -> bool:
    """Return whether the job has mode standby for itself, and does not share its node through `together_on`."""
    return definition.mode is Mode.STANDBY and not definition.together_on


@as_struct
class FormerCalendars:
    """The calendars, `move` and trigger of a job until an edit. They keep its slots in place; see `schedule.pins`."""

    edited_ms: int
    #: The job's cursor after the edit.
    cursor_ms: int
    #: The newest slot that had a run or a ledger entry. 0: none.
    last_slot_ms: int
    move: Move | None
    #: The first day of `included`, counted from 1970-01-01.
    first_day: int
    #: One bit for each day, the lowest bit of the first byte first: whether the calendars included it.
    included: bytes
    #: No slot before this instant had a run or a ledger entry.
    first_slot_ms: int = 0
    #: The row says nothing about the days on which this trigger had no slot.
    trigger: Trigger | None = None
    #: Index of the command that made the edit.
    index: int = 0
    #: Since the edit before this one, no backfill has reached back further than this instant. 0: unknown.
    backfilled_from_ms: int = 0


@as_struct
class Backlog:
    """Undecided slots behind a job's cursor: those of `trigger` after `after_ms`, through `through_ms`.

    They were due when the trigger was replaced, or they belong to a new `at` in the past.
    """

    trigger: Trigger
    after_ms: int
    through_ms: int


class PauseSource(StrEnum):
    FILE = "file"
    HAND = "hand"


@as_struct
class Job:
    """A job in the cluster.

    `key` is "namespace/name". After the job is deleted, a new job can have the same key, but never the same `uid`.
    Only the job itself can return; see `model.deleted_jobs`. No two existing jobs share a key.
    """

    uid: str
    definition: Definition
    #: Index of the command that last changed the definition.
    revision: int
    created_ms: int
    updated_ms: int
    paused: bool = False
    #: When the pause ends by itself. 0: never, or the job is not paused.
    pause_end_ms: int = since(3, default=0)
    #: The note of the person who paused the job.
    pause_note: str = since(3, default="")
    paused_by: str = since(3, default="")
    #: The fields below describe the current revision; see `model.revisions.Revision`.
    revision_number: int = since(4, default=1)
    changed_ms: int = since(4, default=0)
    changed_by: str = since(4, default="")
    is_applied: bool = since(4, default=False)
    restored: int = since(4, default=0)
    #: The oldest first.
    former_calendars: tuple[FormerCalendars, ...] = since(5, default=())
    #: If the job has a queue: the earlier names of its function, the oldest first. It still runs their calls.
    former_targets: tuple[str, ...] = since(5, default=())
    #: When `pause_end_ms` was set; see `model.rewinds`. It outlasts a pause that ends by itself, but not a `resume`.
    pause_set_ms: int = since(6, default=0)
    #: Whether a file or a user has paused the job. Like `pause_set_ms`, it outlasts a pause that ends by itself. None:
    #: an import, an application or an earlier release has paused the job.
    pause_source: PauseSource | None = since(6, default=None)
    #: When the job last returned after a deletion. Undecided slots up to then get no run. 0: never.
    returned_ms: int = since(6, default=0)
    #: As an attempt has last reported them; see `queries.flows.signature_defaults`. They are no part of a revision.
    signature_defaults: tuple[tuple[str, str], ...] = since(6, default=())
    #: The other parameters of that signature.
    signature_names: tuple[str, ...] = since(6, default=())
    #: The parameters of its function, as its import has declared them; see `queries.flows.signature_defaults`.
    parameters: tuple[str, ...] = since(7, default=())
    #: Other owners whose files may have had the job. If one of them applies files without the job, `apply` shows a
    #: note.
    linked_owners: tuple[str, ...] = since(7, default=())
    #: Former owners whose files were since applied without the job; see `queries.jobs.owners`.
    released_by: tuple[str, ...] = since(7, default=())
    #: Counts as `concurrency.per_node` for its parts. The import of an application has declared it. 0: none.
    default_per_node: int = since(7, default=0)

    @property
    def key(self) -> str:
        return self.definition.key

    def paused_until_ms(self, now_ms: int) -> int:
        """Return the instant up to which the job has been paused, or 0 if `paused` is False.

        This is `now_ms` while the pause lasts, and `pause_end_ms` once it is over. A pause ends at `pause_end_ms`, even
        if `paused` is still True because no leader has resumed the job yet.
        """
        return min(now_ms, self.pause_end_ms or now_ms) if self.paused else 0


@as_struct
class Cursor:
    """The position up to which the slots of a job are decided: each has become a run, or was skipped or missed."""

    #: Slots up to this instant are decided, and later slots are not.
    after_ms: int
    #: The next slot. None: the leader has not computed it yet. -1: there is no further slot.
    next_ms: int | None = None
    #: End of the job's last pause. Slots up to this instant are skipped if they are not decided yet. 0: none.
    paused_through_ms: int = 0
    #: If the due slots do not fit into one Fire command, the leader proposes a series of commands. This field counts
    #: the slots that the misfire policy has decided so far in the series. It is 0 if no series is under way. See
    #: `queries.slots.misfire_and_overlap.Gap`.
    gap_walked: int = 0
    #: How many of the `gap_walked` slots the misfire policy has allowed to run.
    gap_fired: int = 0
    #: For a job whose calendars move slots: the index of the last change of one of them. Older plans are refused.
    calendars_index: int = since(4, default=0)
    #: The last slot that had its turn, and the newest origin that had one; see `schedule.moved_slots`. 0: none.
    last_slot_ms: int = since(4, default=0)
    last_origin_ms: int = since(4, default=0)
    #: The exceptions to `after_ms`. The leader decides them first, in this order.
    backlogs: tuple[Backlog, ...] = since(5, default=())
    #: A recent period whose slots got no run, such as one that a jump of the time has passed over. The ledger can be
    #: too short to tell that to a rewind.
    long_gap: Span | None = since(6, default=None)
    #: Slots that had run ahead of the last rewind, in order. They get neither a run nor an entry again. They stay when
    #: the cursor passes them, because that may be another jump.
    ran_early: tuple[Span, ...] = since(6, default=())
    #: Mode slice: the fencing token of a slot is the slot plus this. Each rewind raises it, so that tokens still grow.
    token_offset_ms: int = since(6, default=0)
