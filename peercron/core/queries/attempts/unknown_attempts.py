"""After a recovery or a restore, members of the old cluster may still run attempts that this cluster does not know.

These attempts were granted so recently that they have only their first `lost_after`, and outlive the old cluster by
that time. So a run that could overlap with one of them waits for that time.
"""

from __future__ import annotations

from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run
from peercron.core.reconciler.lost_after import DEFAULT_MS, first_lost_after_ms

#: `ClusterState.took_over_ms` from a recovery until its first command, because a recovery has no time of its own.
NOT_YET: Final = -1
#: The wait is this many percent of a `lost_after`, because clocks differ in speed.
WAIT_PERCENT: Final = 102


def unknown_attempts_end_ms(state: ClusterState, job: Job, run: Run) -> int:
    """Return until when the run must wait for unknown attempts. 0: it need not wait."""
    since_ms, definition = state.took_over_ms, run.definition or job.definition
    if since_ms <= 0 or run.parent or definition.workers:  # for workers, see `apply.restores.awaited_workers`
        return 0
    if run.attempts and (run.attempts[-1].finished_ms or 0) >= since_ms:
        return 0  # this cluster has seen the end of its last attempt
    if definition.lock or definition.pool:  # the attempt of any other job may hold these
        value_ms = DEFAULT_MS
    elif (run.created_ms if run.manual else run.slot_ms) < since_ms:
        value_ms = min(DEFAULT_MS, first_lost_after_ms(run, definition))
    else:
        return 0
    end_ms = since_ms + value_ms * WAIT_PERCENT // 100
    return end_ms if end_ms > state.now_ms else 0
