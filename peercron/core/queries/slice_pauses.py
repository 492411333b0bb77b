"""Mode slice with on_absent = skip: tells whether a slot was skipped for a pause of its job or of the cluster."""

from __future__ import annotations

from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.reasons import coded
from peercron.core.schedule.slice_mode import INSTANT_NEVER

#: From this feature level on, a slot in a pause of the cluster says so. Release 0.2.0 always names the job.
CLUSTER_PAUSE_LEVEL: Final = 3


def cluster_pause_after_ms(state: ClusterState, job: Job) -> int:
    """Return the instant after which only a pause of the cluster skips the job's slots. INSTANT_NEVER: there is none.

    If both the job and the cluster are paused, the job's pause counts, as it does in the other modes.
    """
    own_ends_ms = (job.pause_end_ms or INSTANT_NEVER) if job.paused else state.cursors[job.uid].paused_through_ms
    is_longer = state.paused or state.paused_through_ms > own_ends_ms
    return own_ends_ms if is_longer and state.level >= CLUSTER_PAUSE_LEVEL else INSTANT_NEVER


def paused_entry(slot_ms: int, cluster_after_ms: int) -> SliceEntry:
    """Return the entry of a slot in a pause. `cluster_after_ms` is the result of `cluster_pause_after_ms`."""
    reason = coded("cluster_paused") if slot_ms > cluster_after_ms else coded("job_paused")
    return SliceEntry(slot_ms, RunState.SKIPPED, reason)
