"""Pauses and resumes the schedules of the whole cluster."""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Verdict
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster


@applies(PauseCluster)
def pause_cluster(state: ClusterState, command: PauseCluster) -> Verdict:
    """Pause all schedules. Live runs continue, and jobs can still be run by hand."""
    return _set_paused(state, paused=True)


@applies(ResumeCluster)
def resume_cluster(state: ClusterState, command: ResumeCluster) -> Verdict:
    """Resume the schedules. Slots that became due in the pause are skipped."""
    return _set_paused(state, paused=False)


def _set_paused(state: ClusterState, *, paused: bool) -> Verdict:
    if state.paused is not paused:
        state.paused = paused
        state.record_event("cluster", "paused" if paused else "resumed", "")
        # Slots that became due in the pause and have no outcome yet must not run late.
        state.paused_through_ms = state.paused_through_ms if paused else state.now_ms
        for uid in state.slices:
            state.touch(uid)
    return Done(state.index)
