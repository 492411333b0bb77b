"""Pauses and resumes the schedules of the whole cluster."""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.apply.runs.runs import release_held_runs, update_turns
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.limits import PAUSE_MS_MAX
from peercron.core.queries.jobs.pauses import paused_until_ms
from peercron.core.queries.slots.admission import has_repairs
from peercron.core.queries.slots.rewinds import set_now_ms


@applies(PauseCluster)
def pause_cluster(state: ClusterState, command: PauseCluster) -> Verdict:
    """Pause all schedules and backfills. Live runs continue, and jobs can still be run by hand.

    If the schedules are already paused, the command replaces the end of the pause.
    """
    end_ms = end_of_pause_ms(state, for_ms=command.for_ms, until_ms=command.until_ms)
    if isinstance(end_ms, Refused):
        return end_ms
    state.pause_set_ms = set_now_ms(state, is_named=bool(command.until_ms)) if end_ms else 0
    if end_ms != state.pause_end_ms:
        state.pause_end_ms = end_ms
        _touch_slices(state)
    return _set_paused(state, paused=True)


@applies(ResumeCluster)
def resume_cluster(state: ClusterState, command: ResumeCluster) -> Verdict:
    """Resume the schedules. Slots that became due in the pause are skipped, and the work that has waited begins."""
    if command.pause_end_ms and command.pause_end_ms != state.pause_end_ms:
        return refuse(state.index, Refusal.STALE_PLAN, "other_cluster_pause")
    if not command.pause_end_ms:
        state.pause_set_ms = 0
    return _set_paused(state, paused=False)


def end_of_pause_ms(state: ClusterState, *, for_ms: int, until_ms: int) -> int | Refused:
    """Return the last instant of a pause that begins now, or 0 if it has no end."""
    days_max = PAUSE_MS_MAX // 86_400_000
    if not 0 <= for_ms <= PAUSE_MS_MAX:
        return refuse(state.index, Refusal.INVALID, "invalid_pause", days_max)
    if until_ms and not 0 < until_ms - state.now_ms <= PAUSE_MS_MAX:
        return refuse(state.index, Refusal.INVALID, "pause_until_range", days_max)
    return until_ms - 1 if until_ms else state.now_ms + for_ms if for_ms else 0


def _set_paused(state: ClusterState, *, paused: bool) -> Verdict:
    if state.paused is not paused:
        if not paused:
            # Slots that became due in the pause and have no outcome yet must not run late.
            state.paused_through_ms, state.pause_end_ms = paused_until_ms(state, state.now_ms), 0
        state.paused = paused
        state.record_event("cluster", "paused" if paused else "resumed", "")
        _touch_slices(state)
        for uid in dict.fromkeys([run.job_uid for run in state.runs.values() if run.is_held]):
            release_held_runs(state, state.jobs[uid])
        for uid in dict.fromkeys([row.job_uid for row in state.backfills.values() if not row.ended_ms]):
            if has_repairs(state, uid):
                update_turns(state, state.jobs[uid], granting=False)
    return Done(state.index)


def _touch_slices(state: ClusterState) -> None:
    for uid in state.slices:
        state.touch(uid)
