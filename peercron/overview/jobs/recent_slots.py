"""The last slots of a job with their durations, for a small bar chart."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run
from peercron.core.queries.runs.lookups import live_runs
from peercron.core.queries.runs.packed_runs import id_of_packed, outcome_and_times, unpack_entry, unpack_run
from peercron.views.json_rows import instant

if TYPE_CHECKING:
    from peercron.formats.api.overview import RecentSlot

#: A larger packed run has many shards, and unpacking it takes long. Its duration counts from its creation.
UNPACKED_BYTES_MAX: Final = 20_000
#: At most this many of the slots are live runs, so that a long queue does not hide all outcomes.
LIVE_SHOWN_MAX: Final = 3


def recent_slots(state: ClusterState, job_uid: str, count: int) -> list[RecentSlot]:
    """Return at most `count` slots of a job: the last ones that have ended, oldest first, and then live runs."""
    live = [_live_slot(run) for run in live_runs(state, job_uid)[: min(count, LIVE_SHOWN_MAX)]]
    entries = state.ledger.get(job_uid, ())
    ended = {id_of_packed(job_uid, packed): packed for packed in state.ended_runs.get(job_uid, ())}
    slots: list[RecentSlot] = []
    for packed in entries[max(0, len(entries) - count + len(live)) :]:
        entry = unpack_entry(job_uid, packed)
        took_ms = _duration_ms(ended[entry.run_id]) if entry.run_id in ended else None
        at = instant(entry.slot_ms)
        slots.append({"run": entry.run_id, "at": at, "outcome": entry.outcome.value, "took_ms": took_ms})
    return slots + live


def _live_slot(run: Run) -> RecentSlot:
    return {"run": run.id, "at": instant(run.slot_ms), "outcome": run.state.value, "took_ms": None}


def _duration_ms(packed: bytes) -> int | None:
    if len(packed) > UNPACKED_BYTES_MAX:
        _, created_ms, finished_ms = outcome_and_times(packed)
        return max(0, finished_ms - created_ms)
    run = unpack_run("", "", packed)
    starts = [attempt.started_ms for attempt in run.tries if attempt.started_ms]
    return max(0, run.finished_ms - min(starts)) if starts and run.finished_ms is not None else None
