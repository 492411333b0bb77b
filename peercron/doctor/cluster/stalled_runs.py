"""Findings on runs that wait although nothing holds them up. Such a run shows that the leader has overlooked it."""

from __future__ import annotations

from typing import Final

from peercron.core import placement
from peercron.core.apply.runs.attempt_grants import HURDLES, NEXT_GRANT, is_shared
from peercron.core.apply.runs.runs import shard_waits_for
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.runs import Run, RunState
from peercron.core.placement.shard_actions import shard_problem
from peercron.core.queries.slots.admission import turn_has_come
from peercron.core.row_copies import replace
from peercron.system.service_steps import RESTART, advised
from peercron.units import span
from peercron.views.findings import Finding, warning
from peercron.views.runs.capacity_shortages import due_ms

#: A run that could start is reported only after it has waited for this long.
STALLED_MS: Final = 30_000


def of_stalled_run(state: ClusterState, run_id: str, now_ms: int) -> Finding | None:
    """Return a finding if the run has waited for STALLED_MS, and could start now.

    The cause of the wait may have ended just now. So the caller must give the leader some time, and ask again.
    """
    run = state.runs.get(run_id)
    if run is None or run.state is not RunState.QUEUED or now_ms - due_ms(run) < STALLED_MS:
        return None
    job = state.jobs.get(run.job_uid)
    # The state's time stands still in an idle cluster, but the run's own start time has passed.
    if job is None or not _could_start(state, job, replace(run, not_before_ms=0)):
        return None
    what = f"run {run.id} has waited for {span(now_ms - due_ms(run))}, although nothing holds it up now"
    advice = advised("a new leader looks at all waiting runs: peercron member transfer, or restart the leader", RESTART)
    return warning("run_stalled", f"job {run.job_key}", what, advice)


def _could_start(state: ClusterState, job: Job, run: Run) -> bool:
    has_turn = run.id in state.unplaced if run.parent else turn_has_come(state, job, run)
    if not has_turn or any(hurdle(state, job, run) not in ("", NEXT_GRANT) for hurdle in HURDLES):
        return False
    if run.is_pinned_shard:
        return not (shard_problem(state, run.definition or job.definition, run) or shard_waits_for(state, run))
    if is_shared(job, run):
        return placement.placeable(state, job, run)
    return placement.choose(state, job, run).member is not None
