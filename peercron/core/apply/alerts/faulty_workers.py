"""Online workers with faults open one problem for their group. Its `count` is the number of these workers."""

from __future__ import annotations

from peercron.core.apply.alerts.lost_workers import add_one, with_count
from peercron.core.apply.alerts.problems import close_problem
from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import OpenAlert, ProblemKind, problem_id
from peercron.core.model.workers import Worker
from peercron.core.reasons import coded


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
