"""Members: invitations and draining. The Raft configuration decides who is a member."""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.apply.pools.node_capacity_queues import renew_room_queues
from peercron.core.apply.runs.placement_history import note_undrained
from peercron.core.apply.workers import rows as worker_rows
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.members import DrainMember, Invite, Uninvite
from peercron.core.limits import ADDRESS_LENGTH_MAX, MEMBERS_MAX, NAME_LENGTH_MAX
from peercron.core.model.members import VOTING, Invitation
from peercron.core.names import is_valid_name
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.core.queries.nodes.workers import worker_named


@applies(Invite)
def invite(state: ClusterState, command: Invite) -> Verdict:
    """Invite a node to join. Returns the node's address."""
    refused = _refusal(state, command)
    if refused is not None:
        return refused
    known = state.invitations.get(command.address)
    if known is None or (known.role, known.name) != (command.role, command.name):
        invitation = Invitation(command.address, command.role, command.name, state.now_ms)
        state.invitations[command.address] = invitation
        state.record_event("member", "invited", command.name or command.address, address=command.address)
    return Done(state.index, command.address)


@applies(Uninvite)
def uninvite(state: ClusterState, command: Uninvite) -> Verdict:
    """Withdraw an invitation."""
    if state.invitations.pop(command.address, None) is None:
        return refuse(state.index, Refusal.NOT_FOUND, "not_invited", command.address)
    return Done(state.index, command.address)


@applies(DrainMember)
def drain_member(state: ClusterState, command: DrainMember) -> Verdict:
    """Drain a member, or end its drain. A drained member gets no new work."""
    worker = state.workers.get(command.member)
    if worker is None and command.member not in (state.seats or state.members):
        return refuse(state.index, Refusal.NOT_FOUND, "no_member", command.member)
    if command.drained != (command.member in state.drained):
        if command.drained:
            state.drained[command.member] = state.index
        else:
            del state.drained[command.member]
            note_undrained(state, command.member)
        name = name_of(state, command.member) or command.member
        what = "drained" if command.drained else "undrained"
        if worker is not None:
            worker_rows.store(state, worker)
            state.record_event("worker", what, name, group=worker.group)
        else:
            state.record_event("member", what, name)
            state.roster_revision = state.index  # so that the planner looks again at all runs that wait for a node
            renew_room_queues(state)
    return Done(state.index, command.member)


def _refusal(state: ClusterState, command: Invite) -> Refused | None:
    """Return why the invitation is impossible, or None."""
    if not 0 < len(command.address) <= ADDRESS_LENGTH_MAX:
        return refuse(state.index, Refusal.INVALID, "address_length", ADDRESS_LENGTH_MAX)
    if command.role not in VOTING:
        return refuse(state.index, Refusal.INVALID, "invited_role")
    if command.name and not is_valid_name(command.name):
        return refuse(state.index, Refusal.INVALID, "invalid_member_name", command.name, NAME_LENGTH_MAX)
    if worker_named(state, command.name) is not None:
        return refuse(state.index, Refusal.CONFLICT, "name_of_worker", command.name)
    for seat in state.seats.values():
        if seat.address == command.address:
            return refuse(state.index, Refusal.CONFLICT, "address_taken", command.address, seat.name)
        if command.name and seat.name == command.name:
            return refuse(state.index, Refusal.CONFLICT, "name_taken", command.name, seat.address)
    others = [known for known in state.invitations.values() if known.address != command.address]
    for other in others:
        if command.name and other.name == command.name:
            return refuse(state.index, Refusal.CONFLICT, "name_invited", command.name, other.address)
    if len(state.seats) + len(others) >= MEMBERS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_members", MEMBERS_MAX)
    return None
