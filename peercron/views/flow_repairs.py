"""The command that takes a slot to the end of its flows."""

from __future__ import annotations

from contextlib import suppress

from peercron.core.cluster_state import ClusterState
from peercron.core.model.joins import UpstreamEnd
from peercron.core.model.policies import Overlap, Require
from peercron.core.model.runs import RunState
from peercron.core.names import short_name
from peercron.core.queries.jobs_of_flow import first_job
from peercron.core.queries.joins import find_night, has_schedule, job_of, outcomes_by_slot
from peercron.core.queries.next_flow_steps import steps_to_retry
from peercron.core.queries.packed_flows import find_flow, flow_of_slot
from peercron.core.schedule.pairing import nearest_slot
from peercron.core.schedule.slots import ScheduleError
from peercron.views.json_rows import instant


def repair_of_slot(state: ClusterState, key: str, slot_ms: int) -> str:
    """Return the command that lets the job `key` run for a slot. It repeats the first cause, also before a join."""
    while (end := _cause_before_join(state, key, slot_ms)) is not None:
        if not end.run_id:
            return backfill_of_slot(state, end.job_key, end.slot_ms, end.slot_ms)
        key, slot_ms = end.job_key, end.slot_ms
    first = job_of(state, first_job(state, key))
    own, of_first = outcomes_by_slot(state, key).get(slot_ms), outcomes_by_slot(state, first.key).get(slot_ms)
    known = find_flow(state, flow_of_slot(state, job_of(state, key), own.run_id)) if own is not None else None
    if known is not None and steps_to_retry(state, known):
        return f"peercron flow retry {known.flow.id}"
    has_begun = (
        of_first is None or of_first.outcome is RunState.SUCCEEDED
    )  # then an edit has moved the job to this flow
    if (entry := own if has_begun else of_first) is not None:
        return f"peercron run retry {entry.run_id}"
    return backfill_of_slot(state, key, slot_ms, slot_ms)


def backfill_of_slot(state: ClusterState, key: str, first_ms: int, last_ms: int) -> str:
    """Return the command that backfills the flows of the job `key`. If it allows none, explain the job instead."""
    first = job_of(state, first_job(state, key))
    if first.definition.after or not has_schedule(state, first.key) or first.definition.overlap is Overlap.REPLACE:
        return f"peercron job explain {short_name(first.key)}"
    with suppress(ScheduleError):  # the schedule may have been edited since
        first_ms, last_ms = (nearest_slot(first, at_ms, state.calendars) for at_ms in (first_ms, last_ms))
    return f"peercron job backfill {short_name(first.key)} --from {instant(first_ms)} --to {instant(last_ms)}"


def _cause_before_join(state: ClusterState, key: str, slot_ms: int) -> UpstreamEnd | None:
    """If the flow of the job begins with a skipped join that lacks an upstream job, return that job's end."""
    first = job_of(state, first_job(state, key))
    night = find_night(state, first.uid, slot_ms)
    entry = outcomes_by_slot(state, first.key).get(slot_ms) if night is not None else None
    if night is None or entry is None or entry.outcome is not RunState.SKIPPED:
        return None
    # The reason of the skip does not decide: a pause hides that an upstream job is missing too.
    unwell = [end for end in night.ends if not end.is_well and end.job_key in first.definition.after]
    unwell = [end for end in unwell if not _has_succeeded_since(state, end)]
    needs_all = first.definition.require is Require.ALL_SUCCEEDED
    return next((end for end in unwell if needs_all or not end.has_begun), None)


def _has_succeeded_since(state: ClusterState, end: UpstreamEnd) -> bool:
    """Return whether the job has been repaired, while its night still waits for another job."""
    entry = outcomes_by_slot(state, end.job_key).get(end.slot_ms)
    return entry is not None and entry.outcome is RunState.SUCCEEDED
