"""Commands: requests to change the replicated state, as plain data. `core.apply` has a handler for each.

A command is applied as a whole or refused as a whole. A refusal changes nothing, with two exceptions: a late
`AttemptFinished` leaves a note on its attempt, and a bug can stop a command halfway.

The leader adds a timestamp to each batch of commands. Time in the state never goes back.
"""

from __future__ import annotations

from dataclasses import dataclass

# These modules declare the commands. Importing them fills COMMANDS.
from peercron.core.commands import (  # noqa: F401
    alerts,
    audit,
    calendars,
    cluster_pause,
    external_triggers,
    health_results,
    jobs,
    leases,
    locks,
    members,
    message_queues,
    pools,
    runs,
    shared_state,
    slice_mode,
    snapshot_restore,
    tokens,
)
from peercron.core.commands.alerts import (
    BeginMessage,
    DeleteChannel,
    RecordDelivery,
    RecordPing,
    ReportProblems,
    RouteAlerts,
    SetChannel,
    SilenceAlerts,
)
from peercron.core.commands.audit import RecordChange
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.declaration import COMMANDS, Command
from peercron.core.commands.external_triggers import CallHook, EmitEvent, StagePayload
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import (
    AdoptJobs,
    ApplyJobs,
    DeleteJob,
    FailBack,
    Fire,
    PauseJob,
    PutJob,
    ResumeJob,
    StageJobs,
)
from peercron.core.commands.leases import CloseClient, ExpireLease, OpenClient
from peercron.core.commands.locks import AcquireLock, ForsakeLock, GrantLock, ReleaseLock
from peercron.core.commands.members import DrainMember, ExpireSession, Invite, OpenSession, Uninvite
from peercron.core.commands.message_queues import (
    AckItems,
    DeleteQueue,
    ExtendDelivery,
    NackItems,
    PurgeQueue,
    PutItem,
    PutQueue,
    ReceiveItems,
    ReplayItems,
    TakeItem,
)
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.commands.runs import (
    AttemptFinished,
    AttemptReady,
    AttemptStarted,
    Backfill,
    CancelFlow,
    CancelRun,
    Checkpoint,
    Contend,
    PlaceRun,
    RetryFlow,
    RunJob,
)
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.commands.slice_mode import ArrangeSlices, RecordSlices
from peercron.core.commands.snapshot_restore import AbandonRestore, AdoptSnapshot, BeginRestore, EndRuns, StageSnapshot
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.model.idempotency import Once
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct

__all__ = [
    "COMMANDS",
    "AbandonRestore",
    "AckItems",
    "AcquireLock",
    "AdoptJobs",
    "AdoptSnapshot",
    "ApplyJobs",
    "ArrangeSlices",
    "AttemptFinished",
    "AttemptReady",
    "AttemptStarted",
    "Backfill",
    "BeginMessage",
    "BeginRestore",
    "CallHook",
    "CancelFlow",
    "CancelRun",
    "Checkpoint",
    "CloseClient",
    "Command",
    "Contend",
    "CreateToken",
    "DeleteCalendar",
    "DeleteChannel",
    "DeleteJob",
    "DeleteKey",
    "DeletePool",
    "DeleteQueue",
    "DrainMember",
    "EmitEvent",
    "EndRuns",
    "ExpireLease",
    "ExpireSession",
    "ExtendDelivery",
    "FailBack",
    "Fire",
    "ForsakeLock",
    "GrantLock",
    "IncrKey",
    "Invite",
    "NackItems",
    "Once",
    "OpenClient",
    "OpenSession",
    "PauseCluster",
    "PauseJob",
    "PlaceRun",
    "Proposal",
    "PurgeQueue",
    "PutItem",
    "PutJob",
    "PutKey",
    "PutQueue",
    "ReceiveItems",
    "RecordChange",
    "RecordDelivery",
    "RecordPing",
    "RecordSlices",
    "ReleaseLock",
    "ReplayItems",
    "ReportHealth",
    "ReportProblems",
    "ResumeCluster",
    "ResumeJob",
    "RetryFlow",
    "RevokeToken",
    "RouteAlerts",
    "RunJob",
    "SetCalendar",
    "SetChannel",
    "SetPool",
    "SilenceAlerts",
    "StageJobs",
    "StagePayload",
    "StageSnapshot",
    "TakeItem",
    "Uninvite",
]


@as_struct
@dataclass(frozen=True, slots=True)
class Proposal:
    """A command with its sender. A repeated proposal is not applied again, but gets the original result."""

    #: The member that sends the command, and the session of this member.
    member: str
    session: int
    #: Number of the proposal in the session. Each new proposal has the next number.
    seq: int
    #: The sender no longer needs the results of its proposals below this number, so the cluster can drop them.
    floor: int
    command: Command
    #: Identifies a client's request, so that a repeated request is recognized even if it comes through another member.
    #: None: the request has no idempotency key.
    once: Once | None = since(2, default=None)
    #: The client that sent the request, such as "root" or "token alice". Empty: unknown, or the node itself.
    by: str = since(3, default="")
