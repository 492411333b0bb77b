"""Apply commands to a `ClusterState`.

A refused command has no effect, except in two cases:
- If a node reports the result of an attempt that already counts as lost, the result is still noted on the attempt.
- If a bug stops a command halfway, the changes made until then remain.

The outcome depends only on the state, the command and `now_ms`.

If a command assigns an attempt, grants a lock or delivers a queue item, the command's index becomes the fencing
token. Tokens must be unique, so a command can make only one such grant.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from peercron.core import feature_level as levels
from peercron.core.apply.alerts.channels import (
    begin_message,
    delete_channel,
    record_delivery,
    record_ping,
    route_alerts,
    set_channel,
)
from peercron.core.apply.alerts.problems import report_problems, silence_alerts
from peercron.core.apply.attempts import attempt_finished, attempt_ready, attempt_started, checkpoint
from peercron.core.apply.audit import apply_for, record_change
from peercron.core.apply.backfill import backfill
from peercron.core.apply.calendars import delete_calendar, set_calendar
from peercron.core.apply.cluster_pause import pause_cluster, resume_cluster
from peercron.core.apply.contend_mode import contend
from peercron.core.apply.due_slots import fire_slots
from peercron.core.apply.event_triggers import call_hook, emit_event
from peercron.core.apply.flows.downstream_jobs import notify_followers
from peercron.core.apply.flows.retry_and_cancel import cancel_live_flow, retry_flow
from peercron.core.apply.health_results import report_health
from peercron.core.apply.idempotency import answer_once
from peercron.core.apply.incoming_payloads import stage_payload
from peercron.core.apply.job_file_uploads import adopt_jobs, stage_jobs
from peercron.core.apply.jobs import apply_jobs, delete_job, pause_job, put_job, resume_job, run_job
from peercron.core.apply.leases import close_client, expire_lease, open_client
from peercron.core.apply.locks import acquire_lock, grant_lock, release_lock, remove_waiter
from peercron.core.apply.member_sessions import expire_session, open_session
from peercron.core.apply.members import drain_member, invite, uninvite
from peercron.core.apply.message_queues import delete_queue, purge_queue, put_item, put_queue, replay_items
from peercron.core.apply.placement_history import fail_back
from peercron.core.apply.placements import place_run
from peercron.core.apply.pools import delete_pool, set_pool
from peercron.core.apply.queue_deliveries import ack_items, extend_delivery, nack_items, receive_items
from peercron.core.apply.queue_item_runs import take_item
from peercron.core.apply.runs import cancel_run
from peercron.core.apply.shared_state import delete_key, incr_key, put_key
from peercron.core.apply.slice_mode import arrange_slices, record_slices
from peercron.core.apply.snapshot_restore import (
    abandon_restore,
    adopt_snapshot,
    begin_restore,
    end_runs,
    stage_snapshot,
)
from peercron.core.apply.tokens import create_token, revoke_token
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands import (
    AbandonRestore,
    AckItems,
    AcquireLock,
    AdoptJobs,
    AdoptSnapshot,
    ApplyJobs,
    ArrangeSlices,
    AttemptFinished,
    AttemptReady,
    AttemptStarted,
    Backfill,
    BeginMessage,
    BeginRestore,
    CallHook,
    CancelFlow,
    CancelRun,
    Checkpoint,
    CloseClient,
    Command,
    Contend,
    CreateToken,
    DeleteCalendar,
    DeleteChannel,
    DeleteJob,
    DeleteKey,
    DeletePool,
    DeleteQueue,
    DrainMember,
    EmitEvent,
    EndRuns,
    ExpireLease,
    ExpireSession,
    ExtendDelivery,
    FailBack,
    Fire,
    ForsakeLock,
    GrantLock,
    IncrKey,
    Invite,
    NackItems,
    OpenClient,
    OpenSession,
    PauseCluster,
    PauseJob,
    PlaceRun,
    Proposal,
    PurgeQueue,
    PutItem,
    PutJob,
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
    StageSnapshot,
    TakeItem,
    Uninvite,
)
from peercron.core.feature_level import level_of, objection
from peercron.core.limits import RESULTS_PER_SESSION_MAX
from peercron.core.reasons import stored

__all__ = ["apply", "apply_proposal"]

#: Command type -> the function that applies it. Each function takes only its own command type, hence `Any`.
APPLY: dict[type[Command], Callable[[ClusterState, Any], Verdict]] = {
    OpenSession: open_session,
    ExpireSession: expire_session,
    Invite: invite,
    Uninvite: uninvite,
    DrainMember: drain_member,
    PutJob: put_job,
    ApplyJobs: apply_jobs,
    DeleteJob: delete_job,
    PauseJob: pause_job,
    ResumeJob: resume_job,
    RunJob: run_job,
    FailBack: fail_back,
    AttemptReady: attempt_ready,
    Contend: contend,
    CancelRun: cancel_run,
    Fire: fire_slots,
    PlaceRun: place_run,
    AttemptStarted: attempt_started,
    AttemptFinished: attempt_finished,
    Checkpoint: checkpoint,
    PutKey: put_key,
    DeleteKey: delete_key,
    IncrKey: incr_key,
    BeginRestore: begin_restore,
    StageSnapshot: stage_snapshot,
    EndRuns: end_runs,
    AdoptSnapshot: adopt_snapshot,
    AbandonRestore: abandon_restore,
    SetPool: set_pool,
    SetCalendar: set_calendar,
    DeleteCalendar: delete_calendar,
    PauseCluster: pause_cluster,
    ResumeCluster: resume_cluster,
    Backfill: backfill,
    DeletePool: delete_pool,
    OpenClient: open_client,
    CloseClient: close_client,
    ExpireLease: expire_lease,
    RecordSlices: record_slices,
    ArrangeSlices: arrange_slices,
    ReportHealth: report_health,
    PutQueue: put_queue,
    DeleteQueue: delete_queue,
    PutItem: put_item,
    ReceiveItems: receive_items,
    AckItems: ack_items,
    NackItems: nack_items,
    ExtendDelivery: extend_delivery,
    PurgeQueue: purge_queue,
    ReplayItems: replay_items,
    TakeItem: take_item,
    AcquireLock: acquire_lock,
    GrantLock: grant_lock,
    ReleaseLock: release_lock,
    ForsakeLock: remove_waiter,
    CallHook: call_hook,
    EmitEvent: emit_event,
    CreateToken: create_token,
    RevokeToken: revoke_token,
    StagePayload: stage_payload,
    StageJobs: stage_jobs,
    AdoptJobs: adopt_jobs,
    RecordChange: record_change,
    RetryFlow: retry_flow,
    CancelFlow: cancel_live_flow,
    SetChannel: set_channel,
    DeleteChannel: delete_channel,
    RouteAlerts: route_alerts,
    BeginMessage: begin_message,
    RecordDelivery: record_delivery,
    ReportProblems: report_problems,
    SilenceAlerts: silence_alerts,
    RecordPing: record_ping,
}


def apply(state: ClusterState, command: Command, now_ms: int) -> Verdict:
    """Apply one command to the state. `now_ms`: the leader's time, in UTC.

    An exception in the command's function becomes a refusal (internal), and `state.internal_error` keeps the exception.
    Only MemoryError is re-raised, because it can happen on one member alone. If that member refused the command, its
    state would differ from that of the other members.

    >>> apply(ClusterState(), PutKey("default", "stock", b"10"), now_ms=1_000)
    Done(index=1, value=1)
    """
    state.index += 1
    if now_ms > state.now_ms:
        state.now_ms = now_ms
    level = state.level  # the command that raises the feature level is itself applied at the old level
    try:
        if level < levels.LEVEL and level_of(command) > level:
            return in_level(Refused(state.index, Refusal.UNSUPPORTED, objection(state, command)), level)
        verdict = APPLY[type(command)](state, command)
        if state.ended or state.rewired:
            notify_followers(state)
    except MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 apply must not raise: an exception would stop every member for good
        # Some rows may have changed. Drop the indexes, so that they are built from the rows again.
        state.job_order = state.occupied = state.client_waiters = None
        state.key_orders.clear()
        state.queue_indexes.clear()
        state.ended.clear()
        state.rewired.clear()
        state.flow_graph = None
        state.internal_error = error
        return Refused(state.index, Refusal.INTERNAL, type(error).__name__)
    return in_level(verdict, level)


def in_level(verdict: Verdict, level: int) -> Verdict:
    """If the verdict is a refusal, convert its reason to the form used at this feature level: a code or a sentence."""
    if type(verdict) is Refused:
        return replace(verdict, detail=stored(level, verdict.detail))
    return verdict


def apply_proposal(state: ClusterState, proposal: Proposal, now_ms: int) -> Verdict:
    """Apply a command that a member has sent, and store and return the result.

    If the same proposal arrives again, return the stored result without applying the command again.
    """
    if type(proposal.command) is OpenSession:
        return _open_session(state, proposal, proposal.command, now_ms)
    member = state.members.get(proposal.member)
    if member is None or member.session != proposal.session:
        return in_level(_stale_session(state, proposal), state.level)
    results = state.results.get(proposal.member)
    answered = results.get(proposal.seq) if results is not None else None
    if answered is not None:
        return answered
    if not member.open or proposal.seq < state.floors[proposal.member]:
        return in_level(_stale_session(state, proposal), state.level)
    if results is None:
        results = state.results[proposal.member] = {}
    _raise_floor(state, proposal, results)
    if len(results) >= RESULTS_PER_SESSION_MAX:
        return in_level(_too_many_answers(state), state.level)
    command = proposal.command
    verdict = apply_for(
        state, proposal.by, command, lambda: answer_once(state, proposal.once, lambda: apply(state, command, now_ms))
    )
    results[proposal.seq] = verdict
    return verdict


def _open_session(state: ClusterState, proposal: Proposal, command: OpenSession, now_ms: int) -> Verdict:
    """Apply the command that opens a session. After a success, a retry of this command gets the same result."""
    if (command.info.id, command.session) != (proposal.member, proposal.session):
        return in_level(refuse(state.index, Refusal.INVALID, "own_session_only"), state.level)
    member = state.members.get(proposal.member)
    if member is not None and member.session == proposal.session:
        results = state.results.get(proposal.member, {})
        if proposal.seq in results:
            return results[proposal.seq]
        if len(results) >= RESULTS_PER_SESSION_MAX:
            return in_level(_too_many_answers(state), state.level)
    verdict = apply(state, command, now_ms)
    if type(verdict) is Done:
        results = state.results.setdefault(proposal.member, {})
        results[proposal.seq] = verdict
        _raise_floor(state, proposal, results)
    return verdict


def _raise_floor(state: ClusterState, proposal: Proposal, results: dict[int, Verdict]) -> None:
    """Drop the results that the sender no longer needs: those with a sequence number below `proposal.floor`.

    The gap between the old and the new floor can be huge. So the function loops over that gap or over the stored
    results, whichever is shorter.
    """
    old, new = state.floors[proposal.member], min(proposal.floor, proposal.seq)
    if new <= old:
        return
    state.floors[proposal.member] = new
    forgotten = range(old, new) if new - old <= len(results) else [seq for seq in results if seq < new]
    for seq in forgotten:
        results.pop(seq, None)


def _too_many_answers(state: ClusterState) -> Refused:
    return refuse(state.index, Refusal.LIMIT, "too_many_results", RESULTS_PER_SESSION_MAX)


def _stale_session(state: ClusterState, proposal: Proposal) -> Refused:
    return refuse(state.index, Refusal.STALE_SESSION, "stale_proposal", proposal.seq, proposal.session, proposal.member)


assert APPLY.keys() == set(Command.__args__), "APPLY must have a function for each command"
