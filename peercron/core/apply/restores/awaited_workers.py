"""After a recovery or a restore, the cluster waits for its workers before it starts their jobs.

A worker may run attempts that began after the last write that the cluster has kept. The cluster would start the same
work again. A worker that returns ends these attempts, which takes up to their `kill_grace`.
"""

from __future__ import annotations

from typing import Final

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.snapshot_restore import StopAwaitingWorkers

#: The wait covers at most this much of a `kill_grace`, so that one job cannot hold up all others for long.
GRACE_MS_MAX: Final = 300_000


def await_workers(state: ClusterState) -> None:
    """Begin the wait, unless no job runs on workers."""
    if state.level not in rules.OLD_CLUSTER:
        return
    graces = [job.definition.kill_grace_ms for job in state.jobs.values() if job.definition.workers]
    if graces:
        state.awaited_grace_ms = max(1, state.awaited_grace_ms, min(max(graces), GRACE_MS_MAX))


@applies(StopAwaitingWorkers)
def stop_awaiting_workers(state: ClusterState, command: StopAwaitingWorkers) -> Verdict:
    """End the wait."""
    if not state.awaited_grace_ms or command.generation != state.generation:
        return refuse(state.index, Refusal.STALE_PLAN, "workers_not_awaited", command.generation)
    state.awaited_grace_ms = 0
    state.roster_revision = state.index  # so that the planner looks again at all runs that wait
    return Done(state.index)
