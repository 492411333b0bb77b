"""Records the outcomes of the slots of backfills, and drops the oldest backfills that have ended."""

from __future__ import annotations

from collections.abc import Mapping

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import BACKFILLS_KEPT
from peercron.core.model.flows import Step
from peercron.core.model.repairs import backfill_of
from peercron.core.model.runs import RunState
from peercron.core.row_copies import replace


def note_slot(state: ClusterState, run_id: str, outcome: RunState) -> None:
    """Record the outcome of a run or a flow, if a backfill has created it. A retry of the flow replaces the outcome."""
    row = state.backfills.get(backfill_of(run_id)) if state.backfills else None
    if row is None:
        return
    nth = int(run_id.rpartition("-")[2])
    row = state.backfills[row.id] = replace(row, outcomes=(*row.outcomes[:nth], outcome, *row.outcomes[nth + 1 :]))
    if not row.ended_ms and RunState.QUEUED not in row.outcomes:
        del state.backfills[row.id]  # so the ended ones stand in the order of their ends
        state.backfills[row.id] = replace(row, ended_ms=state.now_ms, old_successes=())
        for ended in [each.id for each in state.backfills.values() if each.ended_ms][:-BACKFILLS_KEPT]:
            del state.backfills[ended]


def outcome_of_flow(steps: Mapping[str, Step]) -> RunState:
    """Return the outcome of a slot whose flow has ended. A flow that was cut short has failed."""
    unwell = {step.state for step in steps.values() if step.state is not RunState.SUCCEEDED and not step.needless}
    if not unwell:
        return RunState.SUCCEEDED
    return RunState.CANCELLED if unwell - {RunState.SKIPPED} == {RunState.CANCELLED} else RunState.FAILED


def forget_backfills(state: ClusterState, job_uid: str) -> None:
    for row in [row for row in state.backfills.values() if row.job_uid == job_uid]:
        del state.backfills[row.id]
