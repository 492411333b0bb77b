"""Colocations: the jobs of a namespace with the same `together_on` have one node, which gets all their attempts.

Only `MoveColocation` changes that node, and only while no attempt of these jobs is live on another one. So they never
run on two nodes at once. `planner.colocations` decides when they move, and where to.
"""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.members import Member
from peercron.core.model.runs import Run
from peercron.core.placement.eligibility import ineligibility, is_candidate
from peercron.core.placement.result import Choice
from peercron.core.queries.nodes.member_names_and_sessions import find_node, name_of
from peercron.core.queries.pools.capacity import has_room_for
from peercron.core.reasons import code_of, coded


def colocation_key(definition: Definition | None) -> str:
    """Return the job's key in `ClusterState.colocations`, or "" if it has no `together_on`."""
    return f"{definition.namespace}/{definition.together_on}" if definition and definition.together_on else ""


def colocation_node(state: ClusterState, definition: Definition) -> Member | None:
    """Return the node of the job's colocation, even if it is offline. None: it has none."""
    row = state.colocations.get(colocation_key(definition))
    return find_node(state, row.member) if row is not None else None


def online_node(state: ClusterState, definition: Definition, run: Run) -> list[Member]:
    """Return the node of the job's colocation if it can take the run now, and else no node."""
    node = colocation_node(state, definition)
    if node is None or (state.stage is not None and state.stage.ending):
        return []
    if ineligibility(state, definition, node) and not _still_drains(state, definition, run, node):
        return []
    return [node] if find_node(state, run.member) in (None, node) else []


def _still_drains(state: ClusterState, definition: Definition, run: Run, node: Member) -> bool:
    """Return whether only a drain keeps the run from its node, which the jobs cannot leave yet.

    The node then takes the run. Otherwise one long run would cost all other jobs their slots.
    """
    if code_of(ineligibility(state, definition, node)) != "drained" or not is_candidate(state, definition, node):
        return False
    is_held = run_that_holds(state, colocation_key(definition), "") is not None
    return is_held and bool(node.processes) and has_room_for(state, run.id, node.info.id)


def why_it_waits(state: ClusterState, definition: Definition) -> str:
    """Return why `online_node` has no node."""
    node = colocation_node(state, definition)
    if node is None or not (reason := ineligibility(state, definition, node)):
        return coded("together_unplaced", definition.together_on)
    return coded("together_waits", definition.together_on, node.info.name, reason)


def shared_node(state: ClusterState, job: Job, candidates: Sequence[Member]) -> Choice:
    """Return the choice of the node that `online_node` has found."""
    row, name = state.colocations[colocation_key(job.definition)], job.definition.together_on
    if row.member == row.home:
        return Choice(candidates[0], coded("together_at_home", name))
    return Choice(candidates[0], coded("together_stand_in", name, name_of(state, row.home)))


def run_that_holds(state: ClusterState, key: str, target: str) -> Run | None:
    """Return a run that keeps the colocation from moving to the node with the id `target`: it is live on another node.

    A run belongs to the colocation with which it began, and to the one that its job has now.
    """
    row = state.colocations.get(key)
    for node_id in state.live_attempts if row is None else (row.member,):
        for run_id in state.live_attempts.get(node_id, ()) if node_id != target else ():
            run = state.runs[run_id]
            job = state.jobs.get(run.job_uid)
            if key in (colocation_key(run.definition), colocation_key(job.definition if job else None)):
                return run
    return None
