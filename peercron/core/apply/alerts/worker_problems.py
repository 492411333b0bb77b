"""The problems of a group of workers: those that are lost, and those with faults."""

from __future__ import annotations

from peercron.core.apply.alerts.notices import add_notices
from peercron.core.apply.alerts.problems import BRIEF_MS, close_problem, tell_what_is_due
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import NoticeKind, OpenAlert, ProblemKind, problem_id
from peercron.core.model.workers import Worker
from peercron.core.queries.alerts.recipients import is_silenced, notify_of, silenced_by_teams
from peercron.core.reasons import coded
from peercron.core.row_copies import replace

# Lost workers open one problem for their group. Its `count` is the number of workers that are lost now.

#: The channels get a reminder when the number of lost workers grows to one of these. Otherwise one forgotten host
#: would hide the loss of all others.
REMINDED_AT = frozenset({2, 10, 100, 1_000})
#: While more workers of a group are lost, their ups and downs are no events. They would push all others out of the log.
EVENTS_UP_TO = 32


def note_session_end(state: ClusterState, worker: Worker) -> None:
    """Record the end of a session. `worker` is the row after that end."""
    if worker.is_missed:
        _add_lost(state, worker.group)
    if not worker.ephemeral and (not worker.is_missed or _lost_in(state, worker.group) <= EVENTS_UP_TO):
        state.record_event("worker", "down", worker.info.name, group=worker.group, session=worker.session)


def note_return(state: ClusterState, before: Worker, worker: Worker) -> None:
    """Record a new session of a known worker. `before` is its earlier row."""
    if not worker.ephemeral and (not before.is_missed or _lost_in(state, worker.group) <= EVENTS_UP_TO):
        info = worker.info
        state.record_event("worker", "up", info.name, group=worker.group, session=worker.session, version=info.version)
    stop_missing(state, before, is_back=True)


def stop_missing(state: ClusterState, worker: Worker, *, is_back: bool) -> None:
    """Count a worker as lost no longer, if it was: it is back, or removed. The last one closes the problem."""
    name = problem_id(ProblemKind.WORKERS_LOST, worker.group)
    if not worker.is_missed or (problem := state.problems.get(name)) is None:
        return
    if problem.count > 1:
        state.problems[name] = with_count(problem, problem.count - 1)
        return
    state.record_event("group", "complete", worker.group)
    close_problem(state, ProblemKind.WORKERS_LOST, worker.group, why="" if is_back else coded("over_worker_removed"))


def _add_lost(state: ClusterState, group: str) -> None:
    known = state.problems.get(problem_id(ProblemKind.WORKERS_LOST, group))
    if known is None:
        known = OpenAlert(ProblemKind.WORKERS_LOST, group, state.now_ms, state.now_ms, 0)
        state.record_event("group", "incomplete", group)
    add_one(state, known)


def add_one(state: ClusterState, known: OpenAlert) -> None:
    """Count one more worker in the problem of a group, and tell the channels what is due."""
    group = known.subject
    problem = replace(with_count(known, known.count + 1), last_ms=state.now_ms)
    is_old_news = bool(problem.told) and state.now_ms - problem.told_ms >= BRIEF_MS
    if problem.count in REMINDED_AT and is_old_news and not is_silenced(state, group, state.now_ms):
        problem = replace(problem, told_ms=state.now_ms)
        to, silenced = notify_of(state, problem.kind, group).to, silenced_by_teams(state, problem, state.now_ms)
        channels = [name for name in problem.told if name in to and name not in silenced]
        add_notices(state, NoticeKind.REMINDER, problem, channels)
    tell_what_is_due(state, problem)


def with_count(problem: OpenAlert, count: int) -> OpenAlert:
    is_lost = problem.kind is ProblemKind.WORKERS_LOST
    return replace(
        problem, count=count, reason=str(coded("workers_lost", count) if is_lost else coded("workers_faulty", count))
    )


def _lost_in(state: ClusterState, group: str) -> int:
    problem = state.problems.get(problem_id(ProblemKind.WORKERS_LOST, group))
    return problem.count if problem is not None else 0


# Online workers with faults open one problem for their group. Its `count` is the number of these workers.


def note_faults(state: ClusterState, before: Worker | None, worker: Worker) -> None:
    """Count a worker that has become faulty, or has ceased to be. `before` is its earlier row."""
    if worker.is_faulty == (before is not None and before.is_faulty):
        return
    kind, group = ProblemKind.WORKERS_FAULTY, worker.group
    known = state.problems.get(problem_id(kind, group))
    if worker.is_faulty:
        add_one(state, known or OpenAlert(kind, group, state.now_ms, state.now_ms, 0))
    elif known is not None and known.count > 1:
        state.problems[problem_id(kind, group)] = with_count(known, known.count - 1)
    else:
        is_mended = before is not None and before.session == worker.session and not worker.faults
        close_problem(state, kind, group, why="" if is_mended else coded("over_worker_left"))
