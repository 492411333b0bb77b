"""ClusterState: the replicated data. At the same index, all members have the same data."""

from __future__ import annotations

from dataclasses import field
from typing import Final

from peercron.core.command_result import Verdict
from peercron.core.copy_on_write_table import Table
from peercron.core.expressions.patterns import Matcher
from peercron.core.model.alerts import Channel, Notice, OpenAlert, Silence, Streak
from peercron.core.model.application_jobs import Declaration
from peercron.core.model.call_results import CallResult, CallResultIndex
from peercron.core.model.deleted_jobs import DeletedJob
from peercron.core.model.dependencies import Heard
from peercron.core.model.event_log import EventLog, Facts, audit_event
from peercron.core.model.event_statistics import Statistics
from peercron.core.model.flows import End, Flow, FlowGraph, Step, UnrepairedFlow
from peercron.core.model.health_checks import Opinion
from peercron.core.model.history_rows import AuditEntry, Incident, Unwritten
from peercron.core.model.idempotency import Answered
from peercron.core.model.incoming_payloads import Payload, PayloadUpload
from peercron.core.model.job_file_uploads import StagedFile
from peercron.core.model.jobs import Cursor, Job
from peercron.core.model.joins import JoinSlot, UpstreamEnd
from peercron.core.model.leases import Lease
from peercron.core.model.locks import Grant, Lock, Waiter
from peercron.core.model.members import Invitation, Member, Recovery, Seat
from peercron.core.model.message_queues import Delivery, Item, Queue, QueueIndex
from peercron.core.model.namespaces import EndedNamespace, Namespace
from peercron.core.model.placement_history import Colocation, Incumbent, Place, Wellness
from peercron.core.model.pools import PoolIndex, Rank, Rate
from peercron.core.model.repairs import BackfillRow, Repair
from peercron.core.model.revisions import Revision
from peercron.core.model.rewinds import Rewind
from peercron.core.model.runs import Run, ShardCounts
from peercron.core.model.secrets import StoredSecret
from peercron.core.model.shared_state import Change, Key, KeyOrder
from peercron.core.model.slice_mode import Slices
from peercron.core.model.snapshot_restore import Stage
from peercron.core.model.tokens import Token
from peercron.core.model.watched_files import SeenFile
from peercron.core.model.workers import Worker, WorkerIndex, queue_of_group
from peercron.core.stored_format import since
from peercron.first_use import dataclass

#: Kinds of events that the history file keeps, because they can explain what happened to runs.
INCIDENT_KINDS: Final = frozenset({"member", "cluster", "group"})
#: (kind, namespace, name) of a resource, such as a lock or a key. Clients can wait for a resource to change.
Resource = tuple[str, str, str]


@dataclass(slots=True)
class ClusterState:
    """Tables of frozen rows. Only `apply` changes them.

    `index`, the state index, grows with each applied command. It is not the index of the Raft log, because one log
    entry can have several commands. An attempt, lock grant or delivery uses the index of its command as its fencing
    token, so each token is unique.

    Dicts keep insertion order, which is the same on all members. Nested dicts are never empty: they are removed
    together with their last row. The largest tables are copy-on-write (`Table`), so that taking a snapshot does not
    block the node.
    """

    index: int = 0
    #: The largest now_ms of any command. Only a rewind takes it back; see `model.rewinds`.
    now_ms: int = 0
    #: Job uid -> job.
    jobs: dict[str, Job] = field(default_factory=Table)
    #: "namespace/name" -> uid.
    job_uids: dict[str, str] = field(default_factory=Table)
    #: Job uid -> the job's cursor: the time up to which each slot has got a run, or was skipped or missed.
    cursors: dict[str, Cursor] = field(default_factory=Table)
    #: Run id -> live run or shard, in order of creation. `queries.runs.lookups.find_run` also finds ended runs.
    runs: dict[str, Run] = field(default_factory=Table)
    #: Job uid -> ids of its live runs, in order of creation (absent: none).
    live_runs: dict[str, tuple[str, ...]] = field(default_factory=dict)
    #: Job uid -> its last ended runs (at most RUNS_KEPT_PER_JOB), packed (see `queries.runs.packed_runs`), in order of
    #: their end.
    ended_runs: dict[str, tuple[bytes, ...]] = field(default_factory=Table)
    #: Job uid -> its last ledger entries (at most LEDGER_KEPT_PER_JOB), packed, oldest first. The entries of a deleted
    #: job are kept as long as its row in `deleted_jobs`.
    ledger: dict[str, tuple[bytes, ...]] = field(default_factory=Table)
    #: Number of runs ever created.
    run_count: int = 0
    #: Ring buffer with the ids of the last RECENT_RUNS_KEPT runs. Run number n has the key n % RECENT_RUNS_KEPT.
    recent_runs: dict[int, str] = field(default_factory=Table)
    #: Member id -> member.
    members: dict[str, Member] = field(default_factory=dict)
    #: Member id -> the member's entry in the last Raft configuration. Empty: no configuration was applied yet.
    seats: dict[str, Seat] = field(default_factory=dict)
    #: Member id -> index of its removal, for the last REMOVED_KEPT removed members, oldest first.
    removed: dict[str, int] = field(default_factory=dict)
    #: Address -> invitation, kept until a member joins with that address. `seats` and `invitations` together have at
    #: most MEMBERS_MAX entries.
    invitations: dict[str, Invitation] = field(default_factory=dict)
    #: Id of a drained member or worker -> index of the command that drained it.
    drained: dict[str, int] = field(default_factory=dict)
    #: Increases with each forced recovery and each restore of a snapshot. `index` then jumps past every token and
    #: revision that the cluster has issued, to at least `(generation - 1) << GENERATION_SHIFT`.
    generation: int = 1
    #: Number of forced recoveries, as the last Raft configuration states it.
    recoveries: int = 0
    #: The feature level in force, which all members support; see `feature_level`. It never falls.
    level: int = 1
    #: Index at which the members last changed. This covers the Raft configuration, sessions and draining.
    roster_revision: int = 0
    #: Member id -> `Proposal.seq` -> result, for the member's last session. A repeated proposal gets its result from
    #: here, even after the session has expired.
    results: dict[str, dict[int, Verdict]] = field(default_factory=dict)
    #: Member id -> the lowest `Proposal.seq` that the member can still retry. Results with lower numbers are dropped.
    floors: dict[str, int] = field(default_factory=dict)
    #: The last fencing token: the index of the command that granted an attempt, a lock or a delivery.
    last_token: int = 0
    #: Member id -> run id -> token of the run's live attempt on this member, in order of grant (absent: none).
    live_attempts: dict[str, dict[str, int]] = field(default_factory=dict)
    #: Run id -> index at which the run began to wait for a node. Queued runs that still wait for an earlier run of
    #: their job are not in this table.
    unplaced: dict[str, int] = field(default_factory=dict)
    #: Job uid -> job key, for the last DELETED_JOBS_KEPT deleted jobs, oldest first. Their runs and ledger are still
    #: kept.
    deleted_jobs: dict[str, str] = field(default_factory=dict)
    #: The shared state: namespace -> key -> value and revision.
    keys: dict[str, dict[str, Key]] = field(default_factory=dict)
    #: Number of entries of `keys` over all namespaces.
    key_count: int = 0

    #: The restore under way. None: no snapshot is being restored.
    stage: Stage | None = None
    #: Part number -> data, for the snapshot that is being restored. Only parts that have arrived are included.
    staged: dict[int, bytes] = field(default_factory=dict)
    #: Restore id of the last adopted snapshot. A repeated AdoptSnapshot with this id succeeds. Empty: no snapshot was
    #: adopted.
    adopted: str = ""
    #: Lease id -> lease.
    leases: dict[int, Lease] = since(2, default_factory=Table)
    #: Client session -> ids of the leases that end with it (absent: none). The inner dict is an ordered set.
    client_leases: dict[int, dict[int, int]] = since(2, default_factory=dict)
    #: Job uid -> assignment of the job's time slices to nodes (mode slice). Only jobs that run without the leader have
    #: a row. The row is kept as long as the job's ledger.
    slices: dict[str, Slices] = since(2, default_factory=dict)
    #: Job uid -> node name -> time. The node has reported the outcomes of its slots up to this time (absent: it has
    #: reported none).
    slices_through: dict[str, dict[str, int]] = since(2, default_factory=dict)
    #: Sequence number -> change, for the newest changes of the shared state. The numbers are consecutive, and the
    #: newest is `change_count - 1`.
    changes: dict[int, Change] = since(2, default_factory=dict)
    change_count: int = since(2, default=0)
    #: Size of `changes`, in bytes.
    changes_bytes: int = since(2, default=0)
    #: `changes` has all changes after this index.
    changes_floor: int = since(2, default=0)
    #: Idempotency key -> result, for the last ANSWERS_KEPT requests that have such a key.
    answers: dict[str, Answered] = since(2, default_factory=dict)
    #: The keys of `answers`, numbered in the order in which they were added. The newest has number `answer_count - 1`.
    answer_keys: dict[int, str] = since(2, default_factory=dict)
    answer_count: int = since(2, default=0)
    #: Job uid -> (check, member id of the checked node, member id of the observer) -> result. A result is dropped when
    #: the session of its observer expires.
    health: dict[str, dict[tuple[str, str, str], Opinion]] = since(2, default_factory=dict)
    #: The jobs that listen to each topic: topic -> job uid -> job revision. See `queries.jobs.jobs_by_topic`.
    listening: dict[str, dict[str, int]] = since(2, default_factory=dict)
    #: Index of the last command that may have changed the health checks or the probe of a job.
    watch_revision: int = since(2, default=0)
    #: Job uid -> its rotation of members, next one first (mode turns; absent: no member has had a turn).
    turns: dict[str, tuple[Place, ...]] = since(2, default_factory=dict)
    #: Job uid -> its current member (mode standby; absent: it has none yet).
    incumbents: dict[str, Incumbent] = since(2, default_factory=dict)
    #: Member id -> its health history (absent: nothing was recorded yet).
    wellness: dict[str, Wellness] = since(2, default_factory=dict)
    #: Job key -> uids of its downstream jobs (absent: none). See `model.dependencies`.
    followers: dict[str, tuple[str, ...]] = since(2, default_factory=dict)
    #: The outcomes that downstream jobs have collected: downstream job uid -> upstream job key -> last outcome. Once a
    #: downstream job has an outcome from each upstream job, it is run or skipped, and its row is removed.
    joins: dict[str, dict[str, Heard]] = since(2, default_factory=dict)
    #: Pool -> how many live attempts its jobs can have in total. See `queries.pools.capacity`.
    pools: dict[str, int] = since(2, default_factory=dict)
    #: Pool -> run id -> index at which the run joined the pool's queue (absent: no run waits).
    pool_lines: dict[str, dict[str, int]] = since(2, default_factory=dict)
    #: True: all schedules are paused.
    paused: bool = since(2, default=False)
    #: End of the last pause of all schedules. Slots up to then are skipped if they have no outcome yet. 0: none.
    paused_through_ms: int = since(2, default=0)
    #: Calendar -> its rules; see `schedule.calendars`.
    calendars: dict[str, tuple[str, ...]] = since(2, default_factory=dict)
    #: Run id -> members that were offered the run in mode contend and have not answered yet (absent: none).
    contests: dict[str, tuple[str, ...]] = since(2, default_factory=dict)

    #: "namespace/name" -> queue.
    queues: dict[str, Queue] = since(2, default_factory=dict)
    #: "namespace/name" -> item id -> item, in order of their places.
    items: dict[str, dict[int, Item]] = since(2, default_factory=dict)
    #: Number of `items` over all queues, and the bytes of their payloads.
    item_count: int = since(2, default=0)
    item_bytes: int = since(2, default=0)
    #: The last `Item.place` that was given to an item, over all queues.
    last_place: int = since(2, default=0)
    #: Token -> delivery. A client's delivery ends with its lease, whose id is the token. A run's delivery has no lease.
    deliveries: dict[int, Delivery] = since(2, default_factory=dict)
    #: The unique keys of items that have left their queue: "namespace/name" -> unique key -> item id. Only the last
    #: keys of each queue are kept, oldest first.
    done_keys: dict[str, dict[str, int]] = since(2, default_factory=dict)

    #: "namespace/name" -> lock, if it is held, waited for, or in its lock delay.
    locks: dict[str, Lock] = since(2, default_factory=dict)
    #: Lock -> token -> grant.
    lock_grants: dict[str, dict[int, Grant]] = since(2, default_factory=dict)
    #: Lock -> id -> waiter, in the order of the queue.
    lock_waiters: dict[str, dict[int, Waiter]] = since(2, default_factory=dict)
    #: Lock -> request id (`Claim.request`) -> id of the request's grant or waiter. Lost grants are not included.
    lock_requests: dict[str, dict[str, int]] = since(2, default_factory=dict)
    #: Owner (`Claim.owner_or_run`) -> id of a grant or waiter -> lock that the owner holds or waits for. Lost grants
    #: are not included.
    lock_owners: dict[str, dict[int, str]] = since(2, default_factory=dict)
    #: Number of waiters of all locks.
    lock_waiting: int = since(2, default=0)
    #: The last results of probe triggers: job uid -> member id -> 1 (passing) or 0 (failing). Only a file probe has a
    #: result for each member. Any other probe has one result, with the member id "". A file that
    #: exists has its `FileIdentity.version` instead of 1, if that is known.
    edges: dict[str, dict[str, int]] = since(2, default_factory=dict)

    #: Member id -> Python classes that the member has reported as missing since its session began (absent: none). See
    #: `placement.missing_job_classes`.
    lacking: dict[str, tuple[str, ...]] = since(2, default_factory=dict)
    #: Index of the last command whose result was dropped from `answers`. All later results are still stored there.
    answers_floor: int = since(2, default=0)
    #: SHA-256 of an access token -> its name, scopes and lifetime. Empty: requests need no token.
    tokens: dict[bytes, Token] = since(2, default_factory=dict)
    #: Run id -> payload of the webhook call that started it, in order of the runs; see `incoming_payloads`.
    payloads: dict[str, Payload] = since(3, default_factory=Table)
    #: Id -> payload that is still being uploaded.
    payload_uploads: dict[int, PayloadUpload] = since(3, default_factory=dict)
    #: Sum of the `weight` of all payloads and uploads.
    payload_weight: int = since(3, default=0)
    #: File id -> parts of a job file that is not applied yet. See `apply.jobs.job_file_uploads`.
    staged_files: dict[str, StagedFile] = since(3, default_factory=dict)
    #: Member id -> name, for removed members and for the members in restored snapshots. Only the last
    #: FORMER_NAMES_KEPT names are kept, oldest first.
    former_names: dict[str, str] = since(3, default_factory=dict)

    #: Flow id -> live flow; see `model.flows`.
    flows: dict[str, Flow] = since(3, default_factory=dict)
    #: Flow id -> job key -> the job's step in the flow.
    flow_steps: dict[str, dict[str, Step]] = since(3, default_factory=dict)
    #: Job uid -> ids of the live flows that begin with this job, oldest first (absent: none).
    live_flows: dict[str, tuple[str, ...]] = since(3, default_factory=dict)
    #: Job uid -> the last ended flows that began with this job, packed, oldest first (absent: none).
    ended_flows: dict[str, tuple[bytes, ...]] = since(3, default_factory=Table)
    #: The runs that wait for room on each member: member id -> run id -> index at which the wait began (absent: no run
    #: waits). A run can wait for several members. See `apply.pools.node_capacity_queues`.
    room_queues: dict[str, dict[str, int]] = since(3, default_factory=dict)

    #: Problem id -> open problem. See `apply.alerts.problems.problem_id`.
    problems: dict[str, OpenAlert] = since(3, default_factory=dict)
    #: Name -> alert channel.
    channels: dict[str, Channel] = since(3, default_factory=dict)
    #: Name of a channel -> number of a notice -> notice that was not sent yet. The oldest notice comes first. Channels
    #: without such notices are absent.
    notices: dict[str, dict[int, Notice]] = since(3, default_factory=dict)
    #: Names of the channels that get notices about nodes, queues and the cluster itself.
    cluster_alerts: tuple[str, ...] = since(3, default=())
    #: Pattern -> silence: no notices are sent about jobs, nodes and queues whose names match the pattern.
    silences: dict[str, Silence] = since(3, default_factory=dict)
    #: Job uid -> id of the successful run that the leader must still report to the job's `ping` URL.
    pings: dict[str, str] = since(3, default_factory=dict)
    #: Job uid -> its recent outcomes (absent: its slots succeed in time).
    streaks: dict[str, Streak] = since(4, default_factory=Table)
    #: Uid of a join -> the ends of its upstream jobs that wait for their slot, oldest first (absent: none). From level
    #: 4 on, this table and `nights` take the place of `joins`; see `model.joins`.
    upstream_ends: dict[str, tuple[UpstreamEnd, ...]] = since(4, default_factory=dict)
    #: Uid of a join -> the last slots for which it has run or was skipped, in order of their last change.
    #: This field and its limits keep the names that they were released with.
    nights: dict[str, tuple[JoinSlot, ...]] = since(4, default_factory=Table)
    #: When the pause of all schedules ends by itself. 0: never, or they are not paused.
    pause_end_ms: int = since(4, default=0)
    #: As `pings`, for the runs whose start or failure the leader must still report.
    start_pings: dict[str, str] = since(4, default_factory=dict)
    failure_pings: dict[str, str] = since(4, default_factory=dict)
    #: Worker id -> worker. Code that loops over `members` trusts them with secrets, so workers have their own table.
    workers: dict[str, Worker] = since(4, default_factory=dict)
    #: Worker id -> name, for the last REMOVED_WORKERS_KEPT removed workers, oldest first. They cannot join again.
    removed_workers: dict[str, str] = since(4, default_factory=dict)
    #: The runs that wait for room on workers: id of a worker, or `queue_of_group` -> run id -> index at which the wait
    #: began (absent: no run waits). See `apply.workers.room_queues`.
    worker_queues: dict[str, dict[str, int]] = since(4, default_factory=dict)
    #: Run id -> the keys of `worker_queues` under which the run waits (absent: none).
    awaited_workers: dict[str, tuple[str, ...]] = since(4, default_factory=dict)
    #: Id of a live run -> the counts of its shards. Only some runs have a row; see `queries.runs.counted_shards`.
    shard_counts: dict[str, ShardCounts] = since(4, default_factory=dict)
    #: Token -> id of the shard whose live attempt has it, for the runs in `shard_counts`.
    shard_tokens: dict[int, str] = since(4, default_factory=dict)
    #: Job uid -> the declaration of an application job, in order of their last changes.
    application_jobs: dict[str, Declaration] = since(4, default_factory=dict)
    #: Job key -> number of the change that deleted the application job, oldest first.
    deleted_application_jobs: dict[str, int] = since(4, default_factory=dict)
    #: Number of the newest change of an application job, and of the newest deletion that is no longer listed.
    application_changes: int = since(4, default=0)
    application_changes_floor: int = since(4, default=0)
    #: Client session of a scheduler inside an application -> the namespace of its jobs.
    schedulers: dict[int, str] = since(4, default_factory=dict)
    #: Session of a scheduler -> id of a live run that it has claimed -> `ClaimRun.due_ms` (absent: none).
    claimed_runs: dict[int, dict[str, int]] = since(4, default_factory=dict)
    #: Item id -> result of the call. Expired rows stay for a while; see `apply.queues.call_results`.
    call_results: dict[int, CallResult] = since(4, default_factory=Table)
    #: Sum of the `weight` of all results.
    call_results_weight: int = since(4, default=0)
    #: Job uid -> the job's earlier revisions, oldest first (absent: it has never changed). See `apply.jobs.revisions`.
    revisions: dict[str, tuple[Revision, ...]] = since(4, default_factory=Table)
    #: Sum of the `weight` of all these revisions.
    revisions_weight: int = since(4, default=0)
    #: Id of a live flow that a backfill or a retry has asked for -> that request.
    repair_flows: dict[str, Repair] = since(5, default_factory=dict)
    #: Id -> backfill: the live ones, and the last BACKFILLS_KEPT that have ended.
    backfills: dict[str, BackfillRow] = since(5, default_factory=dict)
    #: While the cluster waits for its workers after a recovery or a restore: how long one that has returned may need to
    #: end its attempts. 0: the cluster does not wait. See `apply.restores.awaited_workers`.
    awaited_grace_ms: int = since(5, default=0)
    #: Token -> session, of the attempts that the last restore has left disconnected. See `old_cluster_nodes`.
    restored_attempts: dict[int, int] = since(5, default_factory=dict)
    #: As `Job.pause_set_ms`, for the pause of all schedules.
    pause_set_ms: int = since(6, default=0)
    #: The last rewind of the time. None: there was none.
    rewind: Rewind | None = since(6, default=None)
    #: When this cluster took over from another, by a recovery or a restore. 0: never.
    #: See `queries.attempts.uncertain_attempts`.
    took_over_ms: int = since(6, default=0)
    #: The last RECOVERIES_KEPT forced recoveries, the oldest first.
    last_recoveries: tuple[Recovery, ...] = since(6, default=())
    #: Addresses of drained members that a recovery has dropped, at most REMOVED_KEPT. The next member there is drained.
    drained_addresses: tuple[str, ...] = since(6, default=())
    #: By how much `RaiseGeneration` has raised the generation since the last recovery or restore.
    raised_generations: int = since(6, default=0)
    #: `work_key` -> run id, for the last OLD_SUCCESSES_MAX successes that the ledger lacks; see `RecordSuccesses`.
    merged_successes: dict[str, str] = since(6, default_factory=dict)
    #: Job uid -> deleted job that can return, oldest first. Each also has a row in `deleted_jobs`.
    returnable_jobs: dict[str, DeletedJob] = since(6, default_factory=dict)
    #: `return_key` -> uid, for these jobs, and the sum of their `weight`.
    returnable_uids: dict[str, str] = since(6, default_factory=dict)
    returnable_weight: int = since(6, default=0)
    #: `resource_key` -> owner of the calendar, pool or channel (absent: it has none).
    resource_owners: dict[str, str] = since(6, default_factory=dict)
    #: Pool -> its rate (absent: it has none).
    pool_rates: dict[str, Rate] = since(6, default_factory=dict)
    #: Pool with a rate -> consecutive number -> when a start was recorded, oldest first. See `queries.pools.queues`.
    pool_starts: dict[str, dict[int, int]] = since(6, default_factory=dict)
    #: Pool with a rate -> run id -> token of a live attempt that is not known to have started (absent: none).
    pool_grants: dict[str, dict[str, int]] = since(6, default_factory=dict)
    #: Pool -> run id -> rank, in order of arrival (absent: no run needs a place). See `queries.pools.queues`.
    pool_ranks: dict[str, dict[str, Rank]] = since(6, default_factory=dict)
    #: Name -> settings of a team's namespace. Each change replaces the dict, so readers can cache by its identity.
    namespaces: dict[str, Namespace] = since(6, default_factory=dict)
    #: Namespace -> name -> stored secret (absent: none), and the sum of their weights.
    secrets: dict[str, dict[str, StoredSecret]] = since(6, default_factory=dict)
    secrets_weight: int = since(6, default=0)
    #: Job uid -> the last files that have started it by `on.file`, oldest first (absent: none).
    seen_files: dict[str, tuple[SeenFile, ...]] = since(7, default_factory=dict)
    #: The end of the time that the last restore or recovery has lost; see `queries.slots.lost_time`. 0: none.
    lost_through_ms: int = since(7, default=0)
    #: `work_key` -> run id, for the successes of that time which the cluster would otherwise repeat.
    lost_successes: dict[str, str] = since(7, default_factory=dict)
    #: Id of a flow that has been live since before that time -> index of the restore or the recovery.
    lost_flows: dict[str, int] = since(7, default_factory=dict)
    #: The `lost_successes` for the restore under way.
    staged_successes: dict[str, str] = since(7, default_factory=dict)
    #: Uid of a job -> `work_of` -> the work that a flow of the job has left undone, oldest first (absent: none).
    unrepaired_flows: dict[str, dict[str, UnrepairedFlow]] = since(7, default_factory=dict)
    #: Job uid -> run id -> packed run that an unrepaired flow needs, in order of their ends (absent: none).
    unrepaired_runs: dict[str, dict[str, bytes]] = since(7, default_factory=dict)
    #: Uid of a job -> sum of the weights of its unrepaired flows (absent: it has none).
    unrepaired_weights: dict[str, int] = since(7, default_factory=dict)
    #: Name -> trace of a namespace whose settings were deleted, for the last ENDED_NAMESPACES_KEPT, oldest first.
    ended_namespaces: dict[str, EndedNamespace] = since(7, default_factory=dict)
    #: Version of a module -> index at which it was deployed, the oldest first; see `queries.nodes.code_versions`.
    code_versions: dict[str, int] = since(8, default_factory=dict)
    #: Id of a member or a worker -> (owner of jobs, digest) for each module that it has imported (absent: none).
    node_code: dict[str, tuple[tuple[str, str], ...]] = since(8, default_factory=dict)
    #: "namespace/value of together_on" -> the node of these jobs (absent: they have none yet).
    colocations: dict[str, Colocation] = since(8, default_factory=dict)

    #: Transient: the client that has sent the current command, as in `Proposal.by`.
    actor: str = field(default="", compare=False, repr=False, metadata={"transient": True})
    #: Transient: the order in which results of calls are dropped. None: not computed yet.
    call_result_index: CallResultIndex | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: lookup tables for the workers; see `queries.nodes.workers.worker_index`. None: not computed yet.
    worker_index: WorkerIndex | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: ids of workers whose rows or live attempts changed since this member last looked. None: it serves no
    #: workers.
    changed_workers: dict[str, None] | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: groups whose workers changed since the planner last looked. None: there is no planner here.
    changed_groups: dict[str, None] | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: keys of `worker_queues` that the planner must look at. None: there is no planner here.
    changed_worker_queues: dict[str, None] | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: counted shards that changed since the planner last looked. None: there is no planner here.
    changed_shards: dict[str, None] | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: queues whose items changed since the planner last looked. None: there is no planner here.
    changed_queues: dict[str, None] | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: "namespace/name" -> lookup tables for the queue's items; see `queries.queues.item_runs.queue_index`.
    queue_indexes: dict[str, QueueIndex] = field(
        default_factory=dict, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: pool -> its waiting runs in order; see `queries.pools.queues.pool_index`.
    pool_indexes: dict[str, PoolIndex] = field(
        default_factory=dict, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: pools whose room or queue changed since the planner last looked. None: there is no planner here.
    changed_pools: dict[str, None] | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: the snapshot that is being restored. The state machine decodes it from the parts in `staged`.
    #: None: no AdoptSnapshot is being applied, or the parts form no valid snapshot.
    staged_state: ClusterState | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: numbers of live attempts, for example of a job or a pool; see `queries.pools.capacity.count_all`.
    #: None: not counted yet.
    occupied: dict[str, int] | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: uids of all jobs in order of creation; see `views.pagination`. None: not computed yet.
    job_order: list[str] | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: namespace -> uids of its jobs, oldest first. None: not computed yet.
    #: See `queries.jobs.namespace_jobs`.
    namespace_jobs: dict[str, list[str]] | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: namespace -> its keys in order of name; see `views.pagination`.
    key_orders: dict[str, KeyOrder] = field(
        default_factory=dict, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: the locks that each client waits for, as client session -> waiter id -> lock key. Computed when
    #: needed. None: not computed yet.
    client_waiters: dict[int, dict[int, str]] | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: the runs that the current command has ended, and the slots that got no run. The last step of the
    #: command starts or skips their downstream jobs.
    ended: list[End] = field(default_factory=list, compare=False, repr=False, metadata={"transient": True})
    #: Transient: keys of jobs whose `after` or `require` the current command has changed.
    rewired: list[str] = field(default_factory=list, compare=False, repr=False, metadata={"transient": True})
    #: Transient: live flow -> the key of a job of it that the current command deletes, and the keys of the steps that
    #: had not begun by then. The last step of the command skips those that the flow can no longer reach.
    steps_at_risk: dict[str, tuple[str, list[str]]] = field(
        default_factory=dict, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: the index of the last command that has checked declared params, and its matcher.
    matcher: tuple[int, Matcher] | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: which jobs belong to which flows, computed when needed. None: not computed yet.
    flow_graph: FlowGraph | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: uids of jobs that changed since the planner last looked, in order. None: there is no planner here.
    changed_jobs: dict[str, None] | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: ids of leases that changed since the leader last looked. None: this node does not lead.
    changed_leases: dict[int, None] | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: locks that changed since the planner last looked. None: there is no planner here.
    changed_locks: dict[str, None] | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: resources that changed since this member last woke its waiting requests. None: nothing waits.
    changed_resources: dict[Resource, None] | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )
    #: Transient: the event log of this member. None: it keeps none.
    event_log: EventLog | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: the statistics of this member since it started. None: it keeps none.
    statistics: Statistics | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: rows that this member has not written to its history file yet, oldest first. None: it has no such
    #: file.
    unwritten: list[Unwritten] | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: the exception behind the last `Refusal.INTERNAL`. The state machine logs the exception, and then
    #: resets this field to None.
    internal_error: Exception | None = field(default=None, compare=False, repr=False, metadata={"transient": True})
    #: Transient: uids of jobs in mode slice that changed since this node last looked. None: this node does not track
    #: these changes.
    changed_slices: dict[str, None] | None = field(
        default=None, compare=False, repr=False, metadata={"transient": True}
    )

    @property
    def takeover_generation(self) -> int:
        """The generation that the last recovery or restore has begun, or 1. No write has been lost since."""
        return self.generation - self.raised_generations

    def record_event(self, kind: str, what: str, name: str, **facts: str | int) -> None:
        """Record an event, so that users can read it; see `model.event_log.KINDS`. No decision depends on events."""
        self.record_facts(kind, what, name, facts)

    def record_facts(self, kind: str, what: str, name: str, facts: dict[str, str | int]) -> None:
        """Do the same as `record_event`, for a caller that has the facts in a dict."""
        if self.event_log is not None:
            self.event_log.add(self.index, self.now_ms, kind, what, name, facts)
            self.notify("event", "", "")
        if self.statistics is not None:
            self.statistics.count_event(kind, what, name, facts)
        if self.unwritten is not None and kind in INCIDENT_KINDS:
            self.unwritten.append(Incident(self.now_ms, kind, what, name))

    def record_change(
        self, what: str, name: str, namespace: str, by: str, *, n: int = 1, is_data: bool = False, details: Facts = ()
    ) -> None:
        """Add the `n`th entry of this command to the audit log. The history file gets it, unless it changes data."""
        if self.event_log is not None:
            self.event_log.audit.add(
                audit_event(self.index, n, self.now_ms, what, name, namespace, by, details), is_data=is_data
            )
        if self.unwritten is not None and not is_data:
            self.unwritten.append(AuditEntry(self.index, n, self.now_ms, what, name, namespace, by, details))

    def touch(self, job_uid: str) -> None:
        """Mark a job as changed, after a change of the job, its cursor, its slices or its runs."""
        if self.changed_jobs is not None:
            self.changed_jobs[job_uid] = None
        if self.changed_slices is not None and job_uid in self.slices:
            self.changed_slices[job_uid] = None

    def touch_worker(self, node_id: str) -> None:
        """Mark a worker as changed, after a change of its row or of a live attempt. Ids of members are ignored."""
        worker = self.workers.get(node_id)
        if worker is None:
            return
        if self.changed_workers is not None:
            self.changed_workers[node_id] = None
        if self.worker_index is not None:
            self.worker_index.unchecked[node_id] = None
        if self.worker_queues:
            self.touch_worker_queue(node_id)
            self.touch_worker_queue(queue_of_group(worker.group))

    def touch_worker_queue(self, key: str) -> None:
        """Mark a queue of `worker_queues`, because some of its runs may be able to start."""
        if self.changed_worker_queues is not None and key in self.worker_queues:
            self.changed_worker_queues[key] = None

    def touch_run(self, run: Run) -> None:
        """Mark the run's job as changed. The planner looks at a counted shard only if that is marked too."""
        self.touch(run.job_uid)
        if self.changed_shards is not None and run.parent in self.shard_counts:
            self.changed_shards[run.id] = None

    def touch_group(self, group: str) -> None:
        """Mark a group of workers as changed, so that the planner looks again at the runs that wait for it."""
        if self.changed_groups is not None:
            self.changed_groups[group] = None

    def touch_pool(self, name: str) -> None:
        """Mark a pool as changed, so that the planner looks which of its runs have room."""
        if self.changed_pools is not None:
            self.changed_pools[name] = None

    def touch_lease(self, lease_id: int) -> None:
        """Mark a lease as created, changed or ended, so that the leader updates the lease's expiry time."""
        if self.changed_leases is not None:
            self.changed_leases[lease_id] = None

    def touch_lock(self, key: str) -> None:
        """Mark a lock as changed, so that the planner and waiting requests look at it again."""
        if self.changed_locks is not None:
            self.changed_locks[key] = None
        if self.changed_resources is not None:
            namespace, _, name = key.partition("/")
            self.changed_resources["lock", namespace, name] = None

    def touch_queue(self, namespace: str, name: str) -> None:
        """Mark a queue or its items as changed, so that the planner and waiting requests look at the queue again."""
        if self.changed_queues is not None:
            self.changed_queues[f"{namespace}/{name}"] = None
        self.notify("queue", namespace, name)

    def notify(self, kind: str, namespace: str, name: str) -> None:
        """Mark a resource as changed, so that the requests that wait for it are woken.

        `kind` is "lock", "queue", "key", "client", "event" (a new event or audit entry), "waiter" (a waiter was
        removed from the queue of a lock) or "call" (with the key of a queue and the id of an item that has a result).
        """
        if self.changed_resources is not None:
            self.changed_resources[kind, namespace, name] = None
