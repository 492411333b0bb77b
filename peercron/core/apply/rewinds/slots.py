"""A rewind lets the slots of the false future come due again, except those that have run."""

from __future__ import annotations

from typing import TypeVar

from peercron.core.apply.application_jobs.changes import note_change
from peercron.core.apply.slots.ledger import entries_kept, entry_of_run
from peercron.core.cluster_state import ClusterState
from peercron.core.model.application_jobs import ENDED
from peercron.core.model.jobs import Job
from peercron.core.model.joins import UpstreamEnd
from peercron.core.model.rewinds import Rewind
from peercron.core.model.slice_mode import Slices
from peercron.core.queries.flows.packed_flows import flow_of_slot
from peercron.core.queries.runs.history_rows import row_of_entry
from peercron.core.queries.runs.lookups import packed_since
from peercron.core.queries.runs.packed_runs import (
    decided_ms_of,
    id_of_packed,
    pack_entry,
    unpack_entry,
    unpack_run,
    with_decided_ms,
)
from peercron.core.queries.slots.rewinds import RewoundSlots, has_no_run, rewound_slots
from peercron.core.row_copies import replace

Row = TypeVar("Row")


def rewind_slots(state: ClusterState, job: Job, rewind: Rewind) -> None:
    """Take back the job's cursor, and the outcomes of its slots that got no run."""
    slots = rewound_slots(state, job, rewind, entries_kept(state))
    if slots.undone:
        kept = [each for each in state.ledger[job.uid] if each not in slots.undone]
        _keep(state.ledger, job.uid, _with_displaced(state, job, kept))
    if state.unwritten is not None:  # the history file drops all rows without a run, so it needs those that stay
        for packed in filter(has_no_run, packed_since(state, job.uid, rewind.to_ms + 1)):
            entry = unpack_entry(job.uid, with_decided_ms(packed, rewind.to_ms))
            state.unwritten.append(row_of_entry(state, job.uid, job.key, entry, flow_of_slot(state, job, entry.run_id)))
    if job.uid in state.slices:
        _rewind_slices(state, job.uid, rewind, slots)
    elif slots.after_ms < state.cursors[job.uid].after_ms or job.created_ms > rewind.to_ms:
        _rewind_cursor(state, job, slots)
    if job.definition.after:
        _rewind_join(state, job.uid, rewind.to_ms)
    state.touch(job.uid)


def rewind_deleted_jobs(state: ClusterState, rewind: Rewind) -> None:
    """Take back the slots and pauses of the jobs that were deleted in the false future, because they may return."""
    for uid, deleted in state.returnable_jobs.items():
        if deleted.deleted_ms > rewind.to_ms:
            job, state.cursors[uid] = deleted.job, deleted.cursor
            rewind_slots(state, replace(job, definition=replace(job.definition, after=())), rewind)
            job = replace(job, pause_end_ms=rewind.deadline_ms(job.pause_end_ms, set_ms=job.pause_set_ms))
            state.returnable_jobs[uid] = replace(deleted, job=job, cursor=state.cursors.pop(uid))


def _with_displaced(state: ClusterState, job: Job, entries: list[bytes]) -> list[bytes]:
    """Return the ledger entries, plus rebuilt entries for the kept runs that missed slots have pushed out."""
    known = {id_of_packed(job.uid, each) for each in entries}
    displaced = [each for each in state.ended_runs.get(job.uid, ()) if id_of_packed(job.uid, each) not in known]
    runs = [unpack_run(job.uid, job.key, each) for each in displaced]
    again = [pack_entry(replace(entry_of_run(state, run), decided_ms=run.finished_ms or 0)) for run in runs]
    return sorted([*again, *entries], key=decided_ms_of)[-entries_kept(state) :]


def _rewind_cursor(state: ClusterState, job: Job, slots: RewoundSlots) -> None:
    cursor = state.cursors[job.uid]
    is_removed = job.uid in state.application_jobs and cursor.next_ms == ENDED
    if cursor.last_slot_ms > slots.after_ms:
        cursor = replace(cursor, last_slot_ms=0, last_origin_ms=0)
    cursor = replace(cursor, next_ms=ENDED if is_removed else None, gap_walked=0, gap_fired=0, long_gap=None)
    state.cursors[job.uid] = replace(cursor, after_ms=slots.after_ms, ran_early=slots.ran_early)
    note_change(state, job)


def _rewind_slices(state: ClusterState, uid: str, rewind: Rewind, slots: RewoundSlots) -> None:
    """Drop the assignments that have not begun. `arrange` then appends the present one again."""
    cursor, (first, *later) = state.cursors[uid], state.slices[uid].shares
    begun = [share for share in later if share.since_ms <= rewind.to_ms]
    state.slices[uid] = Slices((replace(first, since_ms=min(first.since_ms, rewind.to_ms)), *begun))
    offset_ms = cursor.token_offset_ms + rewind.token_offset_ms
    state.cursors[uid] = replace(cursor, ran_early=slots.ran_early, token_offset_ms=offset_ms)


def _rewind_join(state: ClusterState, uid: str, to_ms: int) -> None:
    """Forget that upstream jobs have missed their slots. The ends of their runs still wait for partners."""

    def stays(end: UpstreamEnd) -> bool:
        return bool(end.flow) or end.is_well or max(end.ended_ms, end.slot_ms) <= to_ms

    _keep(state.upstream_ends, uid, [end for end in state.upstream_ends.get(uid, ()) if stays(end)])
    _keep(state.nights, uid, [join_slot for join_slot in state.nights.get(uid, ()) if all(map(stays, join_slot.ends))])


def _keep(table: dict[str, tuple[Row, ...]], uid: str, rows: list[Row]) -> None:
    if rows:
        table[uid] = tuple(rows)
    else:
        table.pop(uid, None)
