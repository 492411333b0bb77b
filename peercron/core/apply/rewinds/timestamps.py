"""Caps the state's timestamps at the time to which a rewind goes back. So none is in the future or out of order."""

from __future__ import annotations

from typing import Any, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import Channel, Notice, OpenAlert, Silence, Streak
from peercron.core.model.application_jobs import Declaration
from peercron.core.model.call_results import CallResult, Tries
from peercron.core.model.deleted_jobs import DeletedJob
from peercron.core.model.flows import Flow, Step
from peercron.core.model.health_checks import Opinion
from peercron.core.model.incoming_payloads import PayloadUpload
from peercron.core.model.job_file_uploads import StagedFile
from peercron.core.model.jobs import Backlog, Cursor, FormerCalendars, Job
from peercron.core.model.joins import JoinSlot, UpstreamEnd
from peercron.core.model.locks import Grant, Waiter
from peercron.core.model.members import Invitation, Member, Recovery
from peercron.core.model.message_queues import Delivery, Item
from peercron.core.model.namespaces import EndedNamespace
from peercron.core.model.placement_history import Incumbent, Interruptions, Wellness
from peercron.core.model.repairs import BackfillRow
from peercron.core.model.revisions import Revision
from peercron.core.model.runs import Attempt, Run, Shard
from peercron.core.model.secrets import StoredSecret
from peercron.core.model.snapshot_restore import Stage
from peercron.core.model.tokens import Token
from peercron.core.model.workers import Worker
from peercron.core.queries.flows.packed_flows import pack_flow, unpack_flow
from peercron.core.queries.runs.lookups import packed_since
from peercron.core.queries.runs.packed_runs import outcome_and_times, pack_run, unpack_run, with_decided_ms
from peercron.core.row_copies import replace

#: Row -> its fields that are timestamps, or that hold rows with timestamps. A slot is listed if it marks progress.
TIMESTAMPS: Final[dict[type, tuple[str, ...]]] = {
    ClusterState: (
        "now_ms",
        "paused_through_ms",
        "pause_set_ms",
        "jobs",
        "cursors",
        "revisions",
        "application_jobs",
        "runs",
        "members",
        "workers",
        "invitations",
        "health",
        "incumbents",
        "wellness",
        "slices_through",
        "backfills",
        "items",
        "deliveries",
        "call_results",
        "lock_grants",
        "lock_waiters",
        "tokens",
        "stage",
        "payload_uploads",
        "staged_files",
        "flows",
        "flow_steps",
        "upstream_ends",
        "nights",
        "problems",
        "channels",
        "notices",
        "silences",
        "streaks",
        "took_over_ms",
        "lost_through_ms",
        "last_recoveries",
        "returnable_jobs",
        "pool_starts",
        "secrets",
        "ended_namespaces",
    ),
    Attempt: ("assigned_ms", "started_ms", "finished_ms"),
    BackfillRow: ("created_ms", "ended_ms"),
    Backlog: ("after_ms", "through_ms"),
    CallResult: ("put_ms", "finished_ms", "tries"),
    Channel: ("sent_ms", "failing_since_ms", "digest_ms", "dropped_ms"),
    Cursor: ("after_ms", "paused_through_ms", "backlogs"),
    Declaration: ("seen_ms",),
    DeletedJob: ("job", "cursor", "deleted_ms", "revisions", "join_slots", "upstream_ends"),
    Delivery: ("received_ms",),
    EndedNamespace: ("ended_ms",),
    Flow: ("created_ms", "ended_ms"),
    FormerCalendars: ("edited_ms", "cursor_ms", "last_slot_ms", "first_slot_ms", "backfilled_from_ms"),
    Grant: ("granted_ms",),
    Incumbent: ("since_ms",),
    Interruptions: ("since_ms", "last_ms"),
    Invitation: ("invited_ms",),
    Item: ("put_ms", "delay_set_ms", "tries"),
    Job: ("created_ms", "updated_ms", "changed_ms", "pause_set_ms", "former_calendars", "returned_ms"),
    Member: ("opened_ms", "expired_ms"),
    JoinSlot: ("ends",),
    Notice: ("at_ms", "problem"),
    Opinion: ("since_ms",),
    PayloadUpload: ("touched_ms",),
    OpenAlert: ("since_ms", "last_ms", "told_ms", "slot_ms"),
    Recovery: ("from_ms",),
    Revision: ("changed_ms",),
    Run: ("created_ms", "finished_ms", "opened_ms", "attempts", "ended"),
    Shard: ("finished_ms", "attempts"),
    Silence: ("set_ms",),
    Stage: ("touched_ms",),
    StagedFile: ("touched_ms",),
    Step: ("ended_ms",),
    StoredSecret: ("created_ms", "updated_ms"),
    Streak: ("success_ms", "slot_ms", "skipped_since_ms", "skipped_slot_ms", "flow_slot_ms"),
    Token: ("created_ms",),
    Tries: ("first_started_ms", "last_started_ms"),
    UpstreamEnd: ("ended_ms",),
    Waiter: ("since_ms",),
    Wellness: ("well_ms", "fell_ms", "interruptions"),
    Worker: ("opened_ms", "expired_ms"),
}


def rewind_timestamps(state: ClusterState, to_ms: int) -> None:
    """Set each timestamp that is later than `to_ms` to `to_ms`, including `state.now_ms`."""
    for name in TIMESTAMPS[ClusterState]:
        setattr(state, name, _capped(getattr(state, name), to_ms))
    for uid, entries in state.ledger.items():
        if false := packed_since(state, uid, to_ms + 1):
            state.ledger[uid] = (*entries[: -len(false)], *[with_decided_ms(each, to_ms) for each in false])
    for uid, runs in state.ended_runs.items():
        if runs and outcome_and_times(runs[-1])[2] > to_ms:
            state.ended_runs[uid] = tuple([_capped_run(uid, each, to_ms) for each in runs])
    for uid, flows in state.ended_flows.items():
        if unpack_flow(flows[-1]).flow.ended_ms > to_ms:
            state.ended_flows[uid] = _capped_flows(flows, to_ms)
    for uid, needed in state.unrepaired_runs.items():
        needed.update({run_id: _capped_run(uid, each, to_ms) for run_id, each in needed.items()})
    for rows in state.unrepaired_flows.values():
        ended = {work: row for work, row in rows.items() if row.packed}
        rows.update({work: replace(row, packed=_capped_flows((row.packed,), to_ms)[0]) for work, row in ended.items()})
    for uid, deleted in state.returnable_jobs.items():
        if deleted.deleted_ms == to_ms:
            state.returnable_jobs[uid] = replace(deleted, ended_flows=_capped_flows(deleted.ended_flows, to_ms))


def _capped_flows(flows: tuple[bytes, ...], to_ms: int) -> tuple[bytes, ...]:
    return tuple([pack_flow(*_capped(tuple(unpack_flow(each)), to_ms)) for each in flows])


def _capped_run(uid: str, packed: bytes, to_ms: int) -> bytes:
    return pack_run(_capped(unpack_run(uid, "", packed), to_ms)) if outcome_and_times(packed)[2] > to_ms else packed


def _capped(value: Any, to_ms: int) -> Any:
    """Return the value without timestamps after `to_ms`: the same object if it has none. Tables change in place."""
    if value is None or type(value) is int:
        return value if value is None or value <= to_ms else to_ms
    if isinstance(value, dict):
        value.update({key: new for key, row in value.items() if (new := _capped(row, to_ms)) is not row})
        return value
    if isinstance(value, tuple):
        rows = tuple([_capped(row, to_ms) for row in value])
        return value if rows == value else rows
    changes = {}
    for name in TIMESTAMPS[type(value)]:
        if (old := getattr(value, name)) and (new := _capped(old, to_ms)) is not old:
            changes[name] = new
    return replace(value, **changes) if changes else value
