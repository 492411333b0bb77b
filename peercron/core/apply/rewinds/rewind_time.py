"""Applies the RewindTime command."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from peercron.core import rules
from peercron.core.apply.alerts.problems import close_problem
from peercron.core.apply.declaration import applies
from peercron.core.apply.jobs.jobs import pause_job
from peercron.core.apply.modes.slice_mode import arrange
from peercron.core.apply.rewinds.slots import rewind_deleted_jobs, rewind_slots
from peercron.core.apply.rewinds.timestamps import rewind_timestamps
from peercron.core.apply.slots.cluster_pause import pause_cluster
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.cluster_pause import PauseCluster
from peercron.core.commands.jobs import PauseJob
from peercron.core.commands.rewinds import RewindTime
from peercron.core.limits import BARRIER_MS_MAX
from peercron.core.model.alerts import OpenAlert, ProblemKind
from peercron.core.model.rewinds import NAMED, Rewind
from peercron.core.model.runs import Run
from peercron.core.queries.runs.lookups import find_entry
from peercron.core.reasons import coded
from peercron.core.row_copies import replace

#: Problems that a jump of the time causes by itself. The leader reports them again if they are real.
_OF_DELAYS = frozenset({ProblemKind.LATE, ProblemKind.LONG, ProblemKind.NO_SUCCESS, ProblemKind.FLOW_LATE})


@applies(RewindTime)
def rewind_time(state: ClusterState, command: RewindTime) -> Verdict:
    """Take the time back. The index goes on, and so do the fencing tokens."""
    if not NAMED < command.to_ms < command.from_ms == state.now_ms:
        return refuse(state.index, Refusal.CONFLICT, "time_not_ahead")
    rewind = state.rewind = Rewind(command.from_ms, command.to_ms, state.index)
    state.now_ms = rewind.to_ms
    if state.unwritten is not None:
        state.unwritten.append(rewind)
    rewind_deadlines(state, rewind)
    for job in state.jobs.values():
        rewind_slots(state, job, rewind)
    rewind_deleted_jobs(state, rewind)
    _close_false_problems(state)
    if state.level in rules.TEAM_ALERTS:
        _keep_incidents(state)
    rewind_timestamps(state, rewind.to_ms)
    for uid in [uid for uid in state.slices if uid in state.jobs]:
        arrange(state, state.jobs[uid])
    state.queue_indexes.clear()
    state.call_result_index = state.worker_index = None
    for queue in state.queues.values():
        state.touch_queue(queue.namespace, queue.name)
    for name in state.pool_rates:
        state.touch_pool(name)
    state.record_event("cluster", "rewound", "", by_ms=rewind.by_ms)
    return Done(state.index)


def _close_false_problems(state: ClusterState) -> None:
    for problem in [each for each in state.problems.values() if each.since_ms > state.now_ms]:
        is_of_slot = problem.kind in (ProblemKind.MISSED, ProblemKind.UNFINISHED)
        if problem.kind in _OF_DELAYS or (is_of_slot and find_entry(state, problem.run_id) is None):
            close_problem(state, problem.kind, problem.subject, why=coded("over_rewound"))


def _keep_incidents(state: ClusterState) -> None:
    """Remember the times at which problems have opened. PagerDuty knows an incident by that time."""

    def kept(problem: OpenAlert) -> OpenAlert:
        is_capped = problem.since_ms > state.now_ms
        return replace(problem, first_since_ms=problem.first_since_ms or problem.since_ms) if is_capped else problem

    state.problems.update({name: kept(problem) for name, problem in state.problems.items()})
    for waiting in state.notices.values():
        waiting.update({number: replace(each, problem=kept(each.problem)) for number, each in waiting.items()})


# A rewind moves the deadlines that were set in the false future, and restores the pauses that it has cut short.
#
# Sessions and leases need nothing, because the leader times them on its monotonic clock.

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
