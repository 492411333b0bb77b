"""Describes a backfill, and how far each of its slots has come."""

from __future__ import annotations

from typing import TYPE_CHECKING

from peercron.core.cluster_state import ClusterState
from peercron.core.model.repairs import BackfillRow
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import timezone_of
from peercron.core.queries.slots.admission import has_begun, holds_backfills
from peercron.core.reasons import code_of, words
from peercron.views.json_rows import instant

if TYPE_CHECKING:
    from peercron.formats.api.backfills import BackfillSlot, BackfillState, BackfillView


def backfill_view(state: ClusterState, row: BackfillRow) -> BackfillView:
    """Return the view of a backfill whose job exists."""
    job, reasons = state.jobs[row.job_uid], dict(row.left_out)
    slots: list[BackfillSlot] = [
        _slot_view(state, row, nth, reasons.get(nth, ""))
        for nth, slot_ms in enumerate(row.slots)
        if slot_ms  # see `core.apply.slots.earlier_repairs`
    ]
    return {
        "id": row.id,
        "job": job.key,
        "timezone": timezone_of(job.definition.trigger),
        "state": _state(state, row),
        "force": row.force,
        "created_at": instant(row.created_ms),
        "finished_at": instant(row.ended_ms) if row.ended_ms else None,
        "slots": slots,
    }


def _slot_view(state: ClusterState, row: BackfillRow, nth: int, reason: str) -> BackfillSlot:
    outcome = _state_of_slot(state, row, nth)
    view: BackfillSlot = {"slot": instant(row.slots[nth]), "run": f"{row.id}-{nth}", "state": outcome.value}
    if reason:
        view["reason"] = words(reason)
    return view


def _state_of_slot(state: ClusterState, row: BackfillRow, nth: int) -> RunState:
    run = state.runs.get(f"{row.id}-{nth}")
    if row.outcomes[nth] is not RunState.QUEUED or (run is not None and not has_begun(run)):
        return row.outcomes[nth]
    return RunState.RUNNING


def _state(state: ClusterState, row: BackfillRow) -> BackfillState:
    if not row.ended_ms:
        return "paused" if holds_backfills(state, state.jobs[row.job_uid]) and not row.cancelled else "running"
    is_undone = any(code_of(why) in ("slot_left_schedule", "calendar_cannot_move") for _, why in row.left_out)
    if not is_undone and all(outcome in (RunState.SUCCEEDED, RunState.SKIPPED) for outcome in row.outcomes):
        return "succeeded"
    return "cancelled" if row.cancelled else "failed"
