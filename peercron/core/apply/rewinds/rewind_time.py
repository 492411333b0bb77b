"""Applies the RewindTime command."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.alerts.problems import close_problem
from peercron.core.apply.declaration import applies
from peercron.core.apply.modes.slice_mode import arrange
from peercron.core.apply.rewinds.deadlines import rewind_deadlines
from peercron.core.apply.rewinds.slots import rewind_deleted_jobs, rewind_slots
from peercron.core.apply.rewinds.timestamps import rewind_timestamps
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.rewinds import RewindTime
from peercron.core.model.alerts import OpenAlert, ProblemKind
from peercron.core.model.rewinds import NAMED, Rewind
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
