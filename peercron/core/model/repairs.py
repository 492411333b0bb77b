"""Repairs: runs that do the work of a past slot, because a backfill or a retry has asked for it.

`queries.slots.admission` decides when a repair may start.
"""

from __future__ import annotations

from peercron.core.model.runs import RunState
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct


@as_struct
class Repair:
    """The request behind a run or a flow. `model.runs.Run` explains the fields."""

    is_forced: bool = False
    origin: str = ""


@as_struct
class BackfillRow:
    """A backfill. It is live until each of its slots has an outcome."""

    #: "job-uid/m17". The run of its first slot, and the flow that this run begins, have the id "job-uid/m17-0".
    id: str
    job_uid: str
    created_ms: int
    slots: tuple[int, ...]
    #: For each slot, the outcome of its run or of its whole flow. QUEUED: it has none yet.
    outcomes: tuple[RunState, ...]
    force: bool = False
    cancelled: bool = False
    ended_ms: int = 0
    #: Successes that the ledger has dropped, each as (slot, run id). The proposing node has found them in its history.
    old_successes: tuple[tuple[int, str], ...] = ()
    #: Index of an edit that may have taken slots from the job. No slot starts before its `ReviewBackfill`. 0: none.
    edited_index: int = since(6, default=0)
    #: The slots that were skipped because of an edit, each as (its place in `slots`, coded reason).
    left_out: tuple[tuple[int, str], ...] = since(6, default=())


@as_struct
class Success:
    """A successful run that only the history has, and the work that it has done. `origin` is as in `Run`."""

    run_id: str
    slot_ms: int
    origin: str = ""


def work_key(job_uid: str, slot_ms: int, origin: str = "") -> str:
    """Return the key in `ClusterState.merged_successes` for the work of a slot, a request or an event."""
    return f"{job_uid} {slot_ms} {origin}"


def backfill_of(run_id: str) -> str:
    """Return the id of the backfill that has created this run or flow, or "" if none has.

    >>> backfill_of("a-1/m17-3"), backfill_of("a-1/m17"), backfill_of("a-1/e17-2")
    ('a-1/m17', '', '')
    """
    name = run_id.partition("/")[2]
    return run_id.rpartition("-")[0] if name.startswith("m") and "-" in name else ""
