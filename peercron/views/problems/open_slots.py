"""Open slots: the slots of a job that failed or were missed, and whose work is still undone.

They come from the ledger, which is replicated. So every node, and every alert, arrives at the same repair.
"""

from __future__ import annotations

from dataclasses import field
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.dependencies import DISMISSED, NOT_NEEDED
from peercron.core.model.event_statistics import label_for
from peercron.core.model.jobs import Job
from peercron.core.model.repairs import backfill_of, work_key
from peercron.core.model.runs import LedgerEntry, RunState
from peercron.core.queries.runs.own_input import is_input_undone
from peercron.core.queries.runs.packed_runs import decided_ms_of, is_silent, unpack_entry
from peercron.core.queries.slots.outcomes import live_slots
from peercron.first_use import dataclass
from peercron.views.runs.error_lines import FAILURES

#: A slot that was skipped for one of these reasons counts as missed: the cluster could not run it.
_UNSERVED: Final = frozenset({"no_leader", "node_down"})


@dataclass(slots=True)
class OpenSlot:
    slot_ms: int
    #: The run that a retry continues from: the newest one that had an attempt, or else the entry of the missed slot.
    run_id: str
    is_missed: bool
    #: False: only requests have made this slot, as with `job run`.
    is_due: bool = False


@dataclass(slots=True)
class Slots:
    """The recent slots of one job."""

    #: The newest first. A slot that runs again now is not among them.
    open: list[OpenSlot] = field(default_factory=list)
    #: The slots that have succeeded, or whose step was not needed or was dismissed.
    done: set[int] = field(default_factory=set)
    live: set[int] = field(default_factory=set)


def recent_slots(state: ClusterState, job: Job, since_ms: int) -> Slots:
    """Return the slots that ended since an instant, and the series of failures that leads up to that instant."""
    slots, found = Slots(live=live_slots(state, [job])), dict[int, OpenSlot]()
    cancelled, due = dict[int, str](), set[int]()
    has_passed_success = False
    for packed in reversed(state.ledger.get(job.uid, ())):
        if has_passed_success and decided_ms_of(packed) < since_ms:
            break
        if is_silent(packed):
            continue
        entry = unpack_entry(job.uid, packed)
        slot_ms = entry.slot_ms
        if not entry.manual or backfill_of(entry.run_id):
            due.add(slot_ms)
        if entry.outcome is RunState.SUCCEEDED or (entry.reason in (NOT_NEEDED, DISMISSED) and slot_ms not in found):
            slots.done.add(slot_ms)
            has_passed_success = has_passed_success or not entry.manual
        elif entry.outcome in FAILURES or _is_missed(entry):
            run_id = cancelled.get(slot_ms, entry.run_id)
            found.setdefault(slot_ms, OpenSlot(slot_ms, run_id, entry.outcome not in FAILURES))
            has_passed_success = False
            since_ms = min(since_ms, slot_ms) if entry.manual else since_ms  # an earlier run may have done this slot
        elif entry.attempts:
            cancelled.setdefault(slot_ms, entry.run_id)
    for slot in found.values():
        slot.is_due = slot.slot_ms in due
        if any(work_key(job.uid, slot.slot_ms, origin) in state.merged_successes for origin in ("", slot.run_id)):
            slots.done.add(slot.slot_ms)
    newest_done_ms = max(slots.done, default=-1)
    # A later success does the work of a run that somebody started by hand, unless that had other params.
    undone = [slot for slot in found.values() if slot.slot_ms not in slots.done and slot.slot_ms not in slots.live]
    undone = [
        slot
        for slot in undone
        if slot.is_due or slot.slot_ms > newest_done_ms or is_input_undone(state, job, slot.run_id)
    ]
    slots.open = sorted(undone, key=lambda slot: slot.slot_ms, reverse=True)
    return slots


def _is_missed(entry: LedgerEntry) -> bool:
    is_skipped = entry.outcome is RunState.SKIPPED
    return entry.outcome is RunState.MISSED or (is_skipped and label_for(entry.reason) in _UNSERVED)
