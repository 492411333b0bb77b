"""Feature levels: which commands, rows and values the members of a cluster understand.

A release that adds something to the replicated state raises LEVEL, and SINCE lists what it adds. The level of a cluster
rises when all of its members run a release that supports the next level. Until then, the cluster refuses commands that
need the next level.
"""

from __future__ import annotations

import types
import typing
from collections.abc import Callable, Sequence
from dataclasses import MISSING, Field, fields, is_dataclass, replace
from enum import StrEnum
from functools import cache, reduce
from typing import Any, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands import (
    AckItems,
    AcquireLock,
    AdoptJobs,
    ArrangeSlices,
    AttemptFinished,
    AttemptReady,
    Backfill,
    BeginMessage,
    CallHook,
    CancelFlow,
    Checkpoint,
    CloseClient,
    Command,
    Contend,
    CreateToken,
    DeleteCalendar,
    DeleteChannel,
    DeletePool,
    DeleteQueue,
    EmitEvent,
    ExpireLease,
    ExtendDelivery,
    FailBack,
    Fire,
    ForsakeLock,
    GrantLock,
    IncrKey,
    NackItems,
    Once,
    OpenClient,
    PauseCluster,
    PauseJob,
    Proposal,
    PurgeQueue,
    PutItem,
    PutKey,
    PutQueue,
    ReceiveItems,
    RecordChange,
    RecordDelivery,
    RecordPing,
    RecordSlices,
    ReleaseLock,
    ReplayItems,
    ReportHealth,
    ReportProblems,
    ResumeCluster,
    ResumeJob,
    RetryFlow,
    RevokeToken,
    RouteAlerts,
    RunJob,
    SetCalendar,
    SetChannel,
    SetPool,
    SilenceAlerts,
    StageJobs,
    StagePayload,
    TakeItem,
)
from peercron.core.model.health_checks import UrlProbe
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.members import MemberInfo
from peercron.core.model.policies import Mode, Require
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.core.model.shared_state import Key
from peercron.core.model.task_kinds import ClassTask, CommandTask, HttpTask, TcpTask
from peercron.core.model.triggers import ConditionTrigger, EventTrigger, HookTrigger, ProbeTrigger, QueueTrigger
from peercron.core.reasons import coded
from peercron.core.reconciler.slice_mode import SlicePlan

#: The highest level that this release supports.
LEVEL: Final = 3
#: The release that introduced each level.
RELEASES: Final[dict[int, str]] = {1: "0.1.0", 2: "0.2.0", 3: "0.3.0"}

#: The feature level that introduced each part of the replicated data. A key is a command class, a row class, a pair
#: (class, field name) or a pair (enum, value). Anything that is not listed has level 1. An entry must not be changed
#: once it has been released.
SINCE: Final[dict[Any, int]] = {
    # Leases.
    OpenClient: 2,
    CloseClient: 2,
    ExpireLease: 2,
    (ClusterState, "leases"): 2,
    (ClusterState, "client_leases"): 2,
    # Keys: counters, lifetimes and watches.
    IncrKey: 2,
    (PutKey, "ttl_ms"): 2,
    (Key, "lease"): 2,
    (ClusterState, "changes"): 2,
    (ClusterState, "change_count"): 2,
    (ClusterState, "changes_bytes"): 2,
    (ClusterState, "changes_floor"): 2,
    # Idempotency keys.
    (Proposal, "once"): 2,
    (ClusterState, "answers"): 2,
    (ClusterState, "answer_keys"): 2,
    (ClusterState, "answer_count"): 2,
    (ClusterState, "answers_floor"): 2,
    (Once, "since"): 2,
    (Refusal, "unknown_outcome"): 2,
    # Params of a run, and repeated runs.
    (RunJob, "params"): 2,
    (RunJob, "again"): 2,
    (Definition, "params"): 2,
    (Run, "params"): 2,
    # Retries.
    (Definition, "retry"): 2,
    (Run, "not_before_ms"): 2,
    # Mode slice, and jitter.
    (Mode, "slice"): 2,
    (Definition, "slice_ms"): 2,
    (Definition, "on_absent"): 2,
    RecordSlices: 2,
    ArrangeSlices: 2,
    (ClusterState, "slices"): 2,
    (ClusterState, "slices_through"): 2,
    (Definition, "jitter_ms"): 2,
    # Health checks.
    (Definition, "checks"): 2,
    ReportHealth: 2,
    (ClusterState, "health"): 2,
    (ClusterState, "listening"): 2,
    (ClusterState, "watch_revision"): 2,
    # Queues.
    PutQueue: 2,
    DeleteQueue: 2,
    PutItem: 2,
    ReceiveItems: 2,
    AckItems: 2,
    NackItems: 2,
    ExtendDelivery: 2,
    PurgeQueue: 2,
    ReplayItems: 2,
    # Jobs that consume a queue, and the tables of queues.
    TakeItem: 2,
    (Definition, "queue"): 2,
    (Run, "delivery"): 2,
    (ClusterState, "queues"): 2,
    (ClusterState, "items"): 2,
    (ClusterState, "item_count"): 2,
    (ClusterState, "item_bytes"): 2,
    (ClusterState, "last_place"): 2,
    (ClusterState, "deliveries"): 2,
    (ClusterState, "done_keys"): 2,
    # Modes standby and turns, and the reason for a placement.
    (Mode, "standby"): 2,
    (Mode, "turns"): 2,
    (Definition, "failback"): 2,
    (Definition, "failback_after_ms"): 2,
    (Attempt, "why"): 2,
    (ClusterState, "turns"): 2,
    (ClusterState, "incumbents"): 2,
    (ClusterState, "wellness"): 2,
    FailBack: 2,
    # Locks.
    AcquireLock: 2,
    GrantLock: 2,
    ReleaseLock: 2,
    ForsakeLock: 2,
    (Refusal, "locked"): 2,
    (Refusal, "deadlock"): 2,
    (ClusterState, "locks"): 2,
    (ClusterState, "lock_grants"): 2,
    (ClusterState, "lock_waiters"): 2,
    (ClusterState, "lock_requests"): 2,
    (ClusterState, "lock_owners"): 2,
    (ClusterState, "lock_waiting"): 2,
    # Jobs that run after other jobs.
    (Definition, "after"): 2,
    (Definition, "require"): 2,
    (ClusterState, "followers"): 2,
    (ClusterState, "joins"): 2,
    # The pause of the cluster, and backfills.
    PauseCluster: 2,
    ResumeCluster: 2,
    Backfill: 2,
    (ClusterState, "paused"): 2,
    (ClusterState, "paused_through_ms"): 2,
    # Calendars.
    (Definition, "include"): 2,
    (Definition, "exclude"): 2,
    (Fire, "left_out"): 2,
    SetCalendar: 2,
    DeleteCalendar: 2,
    (ClusterState, "calendars"): 2,
    # Concurrency limits, pools, and locks of jobs.
    (Definition, "concurrency"): 2,
    (Definition, "pool"): 2,
    (Definition, "lock"): 2,
    SetPool: 2,
    DeletePool: 2,
    (ClusterState, "pools"): 2,
    (ClusterState, "pool_lines"): 2,
    # Job classes, TCP tasks, checkpoints, and the limit of processes.
    (Definition, "processes_max"): 2,
    ClassTask: 2,
    TcpTask: 2,
    (AttemptState, "refused"): 2,
    (ClusterState, "lacking"): 2,
    Checkpoint: 2,
    (Run, "checkpoint"): 2,
    # Triggers that wait for an event.
    ConditionTrigger: 2,
    HookTrigger: 2,
    EventTrigger: 2,
    QueueTrigger: 2,
    ProbeTrigger: 2,
    CallHook: 2,
    EmitEvent: 2,
    (ClusterState, "edges"): 2,
    (Run, "cause"): 2,
    # Modes parallel, contend and queue.
    (Mode, "parallel"): 2,
    (Mode, "contend"): 2,
    (Mode, "queue"): 2,
    (AttemptState, "ready"): 2,
    (Definition, "where"): 2,
    (Definition, "losers"): 2,
    (Definition, "count"): 2,
    (Definition, "order"): 2,
    (Definition, "sync"): 2,
    (Definition, "quorum"): 2,
    (Run, "parent"): 2,
    (Run, "shard"): 2,
    (Run, "member"): 2,
    (Run, "shards"): 2,
    (Run, "ended"): 2,
    (Run, "barrier_by_ms"): 2,
    (Run, "opened_ms"): 2,
    (Run, "posted"): 2,
    (ClusterState, "contests"): 2,
    AttemptReady: 2,
    Contend: 2,
    # Access tokens.
    CreateToken: 2,
    RevokeToken: 2,
    (ClusterState, "tokens"): 2,
    # Settings of HTTP tasks and URL probes.
    (HttpTask, "expect_body"): 3,
    (HttpTask, "expect_json"): 3,
    (HttpTask, "ca"): 3,
    (UrlProbe, "ca"): 3,
    # Settings of command tasks.
    (CommandTask, "memory_max_bytes"): 3,
    (CommandTask, "background"): 3,
    # One report for the start and the end of a short attempt.
    (AttemptFinished, "started_ms"): 3,
    # Payloads of webhooks.
    StagePayload: 3,
    (CallHook, "payload"): 3,
    (CallHook, "upload"): 3,
    (Run, "payload_bytes"): 3,
    (ClusterState, "payloads"): 3,
    (ClusterState, "payload_uploads"): 3,
    (ClusterState, "payload_weight"): 3,
    # Descriptions and tags of jobs.
    (Definition, "description"): 3,
    (Definition, "tags"): 3,
    # Job files that are uploaded in parts.
    StageJobs: 3,
    AdoptJobs: 3,
    (ClusterState, "staged_files"): 3,
    # Names of removed members.
    (ClusterState, "former_names"): 3,
    # The setting `runs_max` of a node.
    (MemberInfo, "runs_max"): 3,
    # Flows, and the results and resource usage of attempts.
    (Run, "flow"): 3,
    (Attempt, "result"): 3,
    (AttemptFinished, "result"): 3,
    (Attempt, "cpu_ms"): 3,
    (Attempt, "peak_bytes"): 3,
    (AttemptFinished, "cpu_ms"): 3,
    (AttemptFinished, "peak_bytes"): 3,
    (Definition, "flow"): 3,
    (Require, "any_failed"): 3,
    (RunJob, "alone"): 3,
    (Backfill, "at_once"): 3,
    RetryFlow: 3,
    CancelFlow: 3,
    (ClusterState, "flows"): 3,
    (ClusterState, "flow_steps"): 3,
    (ClusterState, "live_flows"): 3,
    (ClusterState, "ended_flows"): 3,
    # Runs that wait for room on a node.
    (ClusterState, "room_queues"): 3,
    # Limits that a job sets for its own history and outputs.
    (Definition, "keep"): 3,
    # Alerts.
    (Definition, "notify"): 3,
    (Definition, "mailto"): 3,
    (Definition, "mailfrom"): 3,
    (Definition, "expect"): 3,
    (Definition, "ping"): 3,
    SetChannel: 3,
    DeleteChannel: 3,
    RouteAlerts: 3,
    BeginMessage: 3,
    RecordDelivery: 3,
    ReportProblems: 3,
    SilenceAlerts: 3,
    RecordPing: 3,
    (ClusterState, "problems"): 3,
    (ClusterState, "channels"): 3,
    (ClusterState, "notices"): 3,
    (ClusterState, "cluster_alerts"): 3,
    (ClusterState, "silences"): 3,
    (ClusterState, "pings"): 3,
    # Pauses with an end and a note.
    (PauseJob, "for_ms"): 3,
    (PauseJob, "why"): 3,
    (PauseJob, "by"): 3,
    (ResumeJob, "pause_end_ms"): 3,
    (Job, "pause_end_ms"): 3,
    (Job, "pause_note"): 3,
    (Job, "paused_by"): 3,
    # The audit log.
    (Proposal, "by"): 3,
    RecordChange: 3,
    # This field is not replicated, but it is stored in the slice journal. It is listed here because release 0.2.0 must
    # be able to read that journal until the cluster's level rises.
    (SlicePlan, "cluster_pause_after_ms"): 3,
}

#: A function that returns the feature level that a value needs.
LevelOf = Callable[[Any], int]


def objection(state: ClusterState, command: Command) -> str:
    """Return why the cluster's feature level is too low for the command, or "" if the command is allowed."""
    if state.level >= LEVEL or (needed := level_of(command)) <= state.level:
        return ""
    return coded("needs_release", type(command).__name__, RELEASES[needed], joined(members_behind(state, needed)))


def members_behind(state: ClusterState, level: int) -> list[str]:
    """Return a reason for each member that does not support the level: it runs an old release or has not joined."""
    found: list[str] = []
    for member_id in state.seats or state.members:
        member, seat = state.members.get(member_id), state.seats.get(member_id)
        if member is None:
            found.append(coded("member_not_seen", seat.name if seat else member_id))
        elif member.info.level < level:
            found.append(coded("member_runs", member.info.name, member.info.version))
    return found


def joined(reasons: Sequence[str]) -> str:
    """Combine the reasons into one reason that lists them all. Returns "" if there are none."""
    return reduce(lambda some, more: coded("list", some, more), reasons) if reasons else ""


def level_of(value: Any) -> int:
    """Return the lowest level at which members understand this command, row or enum value."""
    kind: Any = type(value)
    level = _level_function(kind)
    return 1 if level is None else level(value)


def late_fields(row: type) -> tuple[Field[Any], ...]:
    """Return the fields of a row that were added after level 1. These are always the last fields of the row."""
    return tuple(field for field in fields(row) if (row, field.name) in SINCE)


def default_of(field: Field[Any]) -> Any:
    return field.default if field.default_factory is MISSING else field.default_factory()


def info_in_level(info: MemberInfo, level: int) -> MemberInfo:
    """Return `info` with all fields that were added after this level reset to their defaults."""
    late = [field for field in late_fields(type(info)) if SINCE[type(info), field.name] > level]
    return replace(info, **{field.name: default_of(field) for field in late}) if late else info


@cache
def _level_function(annotation: Any) -> LevelOf | None:
    """Return a function that computes the level of a value of this type, or None if the level is always 1."""
    if is_dataclass(annotation) and isinstance(annotation, type):
        return _level_function_of_row(annotation)
    if isinstance(annotation, type) and issubclass(annotation, StrEnum):
        late = {choice: SINCE[annotation, choice.value] for choice in annotation if (annotation, choice.value) in SINCE}
        return (lambda choice: late.get(choice, 1)) if late else None
    options = [option for option in typing.get_args(annotation) if option is not type(None)]
    if typing.get_origin(annotation) is tuple and options[-1] is Ellipsis:
        item_level = _level_function(options[0])
        return None if item_level is None else lambda items: max(map(item_level, items), default=1)
    if typing.get_origin(annotation) in {typing.Union, types.UnionType}:
        if len(options) > 1:
            return level_of if any(map(_level_function, options)) else None
        level = _level_function(options[0])
        return None if level is None else lambda value: 1 if value is None else level(value)
    return None


def _level_function_of_row(row: type) -> LevelOf | None:
    own = SINCE.get(row, 1)
    hints = typing.get_type_hints(row)
    late = [(field.name, default_of(field), SINCE[row, field.name]) for field in late_fields(row)]
    inner = [(field.name, level) for field in fields(row) if (level := _level_function(hints[field.name])) is not None]
    if own == 1 and not late and not inner:
        return None

    def level_of_row(value: Any) -> int:
        used = [level for name, default, level in late if getattr(value, name) != default]
        return max([own, *used, *[level(getattr(value, name)) for name, level in inner]])

    return level_of_row
