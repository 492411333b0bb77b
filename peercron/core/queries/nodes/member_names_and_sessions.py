"""Members and workers: their names and sessions."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member
from peercron.core.names import is_valid_worker_id


def find_node(state: ClusterState, node_id: str) -> Member | None:
    """Return the member or the worker with this id, or None."""
    return state.members.get(node_id) or state.workers.get(node_id)


def node_of(state: ClusterState, node_id: str) -> Member:
    """Return the member or the worker with this id. It must exist, as the node of every live attempt does."""
    return state.members.get(node_id) or state.workers[node_id]


def stays(state: ClusterState, member: Member) -> bool:
    """Return whether a member is neither drained nor removed. A removed one keeps its row until its session ends."""
    id_ = member.info.id
    return id_ not in state.drained and (id_ in state.seats or id_ not in state.removed)


def name_of(state: ClusterState, member_id: str) -> str:
    """Return the name of a member or a worker, also of a removed one. If the name is not known, return the id."""
    member, seat = find_node(state, member_id), state.seats.get(member_id)
    if member is not None:
        return member.info.name
    if seat is not None:
        return seat.name
    if name := state.former_names.get(member_id) or state.removed_workers.get(member_id):
        return name
    # The state keeps no name of an ephemeral worker that has left. But its id is its name with a suffix.
    is_of_worker = state.level in rules.WORKERS and is_valid_worker_id(member_id)
    return (member_id.rpartition(".")[0] or member_id) if is_of_worker else member_id


def name_to_store(state: ClusterState, member_id: str) -> str:
    """Return the member's name, for use in a reason that `apply` stores.

    Below `rules.REMOVED_NAMES`, return the id of a removed member instead, as release 0.2.0 does.
    """
    return name_of(state, member_id) if state.level in rules.REMOVED_NAMES or member_id in state.members else member_id


def has_open_session(state: ClusterState, member_id: str, session: int) -> bool:
    """Return whether the member or worker has an open session with this number."""
    member = find_node(state, member_id)
    return member is not None and member.open and member.session == session
