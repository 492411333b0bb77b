"""Finds the jobs whose last slot fell into a pause of the cluster, and which have not run since."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.model.triggers import TIMED
from peercron.core.queries.runs.lookups import last_entry
from peercron.core.reasons import first_code
from peercron.views.problems.problem import STOPPED, ListedProblem, Standing
from peercron.views.problems.run_repairs import repair_of_run


def paused_slots(state: ClusterState, *, with_missed: bool = False) -> Iterator[ListedProblem | None]:
    """Yield a problem for each such job, and None where the caller can pause.

    `with_missed`: also for a job that has no later slot. The list of problems has that slot as missed.
    """
    codes = ("cluster_paused", "last_slot_in_pause") if with_missed else ("cluster_paused",)
    for uid in tuple(state.jobs) if state.paused_through_ms and not state.paused else ():
        job, entry = state.jobs.get(uid), last_entry(state, uid)
        is_idle = job is not None and isinstance(job.definition.trigger, TIMED) and uid not in state.live_runs
        if job is None or entry is None or not is_idle or first_code(entry.reason) not in codes:
            yield None
            continue
        why, repair = "its last slot fell into the pause of the cluster", repair_of_run(state, job, entry.run_id)
        problem = ListedProblem(STOPPED, job.key, entry.slot_ms, entry.decided_ms, why, Standing.EXPECTED)
        yield problem._replace(run_id=entry.run_id, known_repair=repair)
