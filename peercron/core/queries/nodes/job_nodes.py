"""The nodes of a job in order, and which node owns a slot in mode slice."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.node_filter import matches
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.members import Role
from peercron.core.model.policies import Mode
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.schedule.slice_mode import slice_at


def roster(state: ClusterState, definition: Definition) -> tuple[str, ...]:
    """Return the names of a job's nodes in order, online or not: its `nodes`, or else all members that can run jobs."""
    return definition.nodes or job_runners(state)


def slice_nodes(state: ClusterState, definition: Definition) -> tuple[str, ...]:
    """Return the nodes that own the slices of a job. Call this only if `is_leaderless` is true for the job.

    These are the nodes of the job's roster, including nodes that have not joined yet. Nodes that were removed from the
    cluster or do not match `where` are left out. If that leaves none, all are returned, so that the ledger still
    records why each slot did not run.
    """
    names = roster(state, definition)
    gone = set(state.former_names.values()) - {seat.name for seat in state.seats.values()}
    if definition.where and state.level in rules.SLICES_FOLLOW_WHERE:
        gone |= {member.info.name for member in state.members.values() if not matches(definition.where, member.info)}
    return tuple([name for name in names if name not in gone]) or names


def owner(state: ClusterState, job: Job, slot_ms: int) -> str:
    """Return the node that owns the slot in mode slice, even if it is offline. Return "" if no node owns it."""
    if is_leaderless(job.definition):
        found = slice_at(state.slices[job.uid].shares, slot_ms)
        return found.owner if found is not None else ""
    order = roster(state, job.definition) if job.definition.mode is Mode.SLICE else ()
    return order[slot_ms // job.definition.slice_ms % len(order)] if order else ""


def job_runners(state: ClusterState) -> tuple[str, ...]:
    """Return the names of the members that can run jobs, in the order of the cluster's member list."""
    if state.seats:
        return tuple([seat.name for seat in state.seats.values() if seat.runs_jobs])
    return tuple([member.info.name for member in state.members.values() if member.info.role is Role.VOTER])
