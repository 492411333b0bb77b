"""A rewind moves the deadlines that were set in the false future, and restores the pauses that it has cut short.

Sessions and leases need nothing, because the leader times them on its monotonic clock.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from peercron.core.apply.jobs.jobs import pause_job
from peercron.core.apply.slots.cluster_pause import pause_cluster
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.jobs import PauseJob
from peercron.core.limits import BARRIER_MS_MAX
from peercron.core.model.rewinds import Rewind
from peercron.core.model.runs import Run
from peercron.core.row_copies import replace

Row = TypeVar("Row")


def rewind_deadlines(state: ClusterState, rewind: Rewind) -> None:
    """Move the deadlines. Call it before the timestamps change, because they tell when a deadline was set."""

    def move(table: dict[Any, Row], field: str, set_ms: Callable[[Row], int]) -> None:
        for key, row in table.items():
            end_ms = getattr(row, field)
            if end_ms > rewind.to_ms and (moved_ms := rewind.deadline_ms(end_ms, set_ms=set_ms(row))) != end_ms:
                table[key] = replace(row, **{field: moved_ms})  # type: ignore[type-var]  # all rows are dataclasses

    _restore_pauses(state, rewind)
    state.pause_end_ms = rewind.deadline_ms(state.pause_end_ms, set_ms=state.pause_set_ms)
    move(state.jobs, "pause_end_ms", lambda job: job.pause_set_ms or job.updated_ms)
    move(state.tokens, "expires_ms", lambda token: token.created_ms)
    move(state.silences, "until_ms", lambda silence: silence.set_ms)
    move(state.call_results, "expires_ms", lambda result: result.finished_ms)
    move(state.runs, "barrier_by_ms", lambda run: run.barrier_by_ms - BARRIER_MS_MAX)
    move(state.runs, "not_before_ms", lambda run: _wait_set_ms(state, run))
    for grants in state.lock_grants.values():
        move(grants, "free_ms", lambda grant: grant.free_ms - grant.claim.delay_ms)
    for items in state.items.values():
        move(items, "not_before_ms", lambda item: item.delay_set_ms or item.put_ms * (item.put_ms > rewind.to_ms))


def _wait_set_ms(state: ClusterState, run: Run) -> int:
    """Return the earliest time at which the wait of a run can have been set.

    The end of an attempt is not enough, because it has the time of its node's clock, which may have been right.
    """
    definition = run.definition or state.jobs[run.job_uid].definition
    longest_ms = max(definition.retry.cap_ms, definition.retry.base_ms, definition.jitter_ms)
    tried = [max(attempt.assigned_ms, attempt.finished_ms or 0) for attempt in run.attempts]
    return max(run.created_ms, run.not_before_ms - longest_ms, *tried)


def _restore_pauses(state: ClusterState, rewind: Rewind) -> None:
    """Pause again what only the false future has resumed."""
    if not state.paused and 0 < (set_ms := state.pause_set_ms) <= rewind.to_ms < state.paused_through_ms:
        pause_cluster(state, PauseCluster())
        state.pause_end_ms, state.pause_set_ms = state.paused_through_ms, set_ms
    for uid, job in state.jobs.items():
        if not job.paused and 0 < job.pause_set_ms <= rewind.to_ms < (end_ms := state.cursors[uid].paused_through_ms):
            pause_job(state, PauseJob(job.key))
            state.jobs[uid] = replace(
                state.jobs[uid], pause_end_ms=end_ms, pause_set_ms=job.pause_set_ms, pause_source=job.pause_source
            )
