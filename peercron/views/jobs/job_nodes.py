"""The nodes of a job, as views ask for them. A job with `workers` can have thousands."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.runs import Run
from peercron.core.placement.edited_jobs import definition_for_placement
from peercron.core.placement.eligibility import ineligibility
from peercron.core.queries.nodes.workers import nodes_for, worker_index


def has_eligible(state: ClusterState, definition: Definition) -> bool:
    """Return whether a node can run the job now. Unlike `eligible`, this stops at the first one."""
    if state.stage is not None and state.stage.ending:
        return False
    if not definition.workers:
        return any(not ineligibility(state, definition, member) for member in nodes_for(state, definition))
    available = worker_index(state).available
    workers = (state.workers[id_] for group in definition.workers for id_ in available.get(group, ()))
    return any(not ineligibility(state, definition, worker) for worker in workers)


def lacks_node(state: ClusterState, run: Run) -> bool:
    """Return whether a run is waiting, and no online node may run it."""
    job = state.jobs.get(run.job_uid)
    is_waiting = run.id in state.unplaced and not run.posted
    return job is not None and is_waiting and not has_eligible(state, definition_for_placement(state, job, run))
