"""Sessions of members. When a session ends, its attempts are lost or disconnected; see `disconnected_attempts`."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.alerts.problems import forget_node, note_node
from peercron.core.apply.coordination.locks import drop_waiters_of_member
from peercron.core.apply.declaration import applies
from peercron.core.apply.feature_level import raise_level
from peercron.core.apply.members.code_versions import forget_missing_classes
from peercron.core.apply.members.health_results import drop_passing_results_of_member, drop_results_of_session
from peercron.core.apply.members.raft_configuration import forget_if_removed
from peercron.core.apply.modes.contend import remove_candidate_everywhere
from peercron.core.apply.pools.node_capacity_queues import renew_room_queue_of, renew_room_queues
from peercron.core.apply.runs.disconnected_attempts import adopt, lose_or_disconnect
from peercron.core.apply.runs.placement_history import forget_placeholder, note_ended, note_opened
from peercron.core.apply.workers import rows as worker_rows
from peercron.core.apply.workers.sessions import end_session
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.members import ExpireSession, OpenSession, SetProcesses, StopSession, SuspectSession
from peercron.core.feature_level import joined, with_late_fields
from peercron.core.limits import (
    ATTACHED_PROCESSES_MAX,
    MEMBERS_MAX,
    NAME_LENGTH_MAX,
)
from peercron.core.model.members import Member, MemberInfo
from peercron.core.model.workers import Worker
from peercron.core.queries.nodes.late_founders import is_placeholder
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.core.validation.members import flaw_of_info


@applies(OpenSession)
def open_session(state: ClusterState, command: OpenSession) -> Verdict:
    """Open the session of a member. Returns the session's number."""
    session = command.session
    known = state.members.get(command.info.id)
    info = _with_incarnation(command.info, known)
    if known is not None and known.session == session and known.open and known.info == info:
        return Done(state.index, session)
    if known is not None and known.session == session and known.open and with_late_fields(known.info, info) == info:
        return _complete_info(state, command, known)
    refused = _refusal(state, command, known)
    if refused is not None:
        return refused
    _free_name(state, info)
    worker_rows.rename_worker(state, info.name, "worker")  # a worker must not keep a member from its session
    opened = Member(info, session, open=True, opened_ms=state.now_ms)
    # Open the new session first: this member may be the only one that can take over the runs of its old session.
    state.members[info.id] = opened
    if not is_placeholder(info):
        state.record_event("member", "up", info.name, session=session, version=info.version)
    note_opened(state, opened, known)
    if known is not None and known.info.name != info.name:
        forget_node(state, known.info.name)
        worker_rows.return_name(state, known.info.name)
    note_node(state, info.name, lost=False)
    state.roster_revision = state.index
    state.results.pop(info.id, None)
    state.floors[info.id] = 0
    drop_passing_results_of_member(state, info.id)
    _release_all(state, info.id)
    if known is not None:
        adopt(state, opened, command.adopt)
        lose_or_disconnect(state, known, coded("session_replaced", known.session, info.name), successor=info)
    renew_room_queues(state)
    raise_level(state)
    if known is not None and is_placeholder(known.info):
        forget_placeholder(state, info.id)
    return Done(state.index, session)


def _complete_info(state: ClusterState, command: OpenSession, known: Member) -> Verdict:
    """Update the newer fields of `MemberInfo` in a member's open session.

    This is needed if the session was opened at an older feature level, which did not store them, and when the lease
    changes.
    """
    if command.info.lease_revision < known.info.lease_revision:  # a late copy of an earlier request
        return Done(state.index, command.session)
    if flaw := flaw_of_info(command.info, command.session):
        return Refused(state.index, Refusal.INVALID, flaw)
    state.members[known.info.id] = replace(known, info=with_late_fields(known.info, command.info))
    state.roster_revision = state.index
    return Done(state.index, command.session)


@applies(ExpireSession)
def expire_session(state: ClusterState, command: ExpireSession) -> Verdict:
    """End a session that the member has not renewed, or that the member itself ends before it stops."""
    member = find_node(state, command.member)
    if member is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_member", command.member)
    if member.session != command.session or not member.open:
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", command.session, member.info.name)
    if isinstance(member, Worker):
        end_session(state, member)
        return Done(state.index, command.session)
    state.members[command.member] = replace(member, open=False, expired_ms=state.now_ms, stopping=False, suspect=False)
    if not is_placeholder(member.info):
        state.record_event("member", "down", member.info.name, session=command.session)
    note_ended(state, member)
    note_node(state, member.info.name, lost=True)
    state.roster_revision = state.index
    drop_results_of_session(state, command.member)
    renew_room_queues(state)
    _release_all(state, command.member)
    lose_or_disconnect(state, member, coded("session_expired", command.session, member.info.name), successor=None)
    forget_if_removed(state, command.member)
    return Done(state.index, command.session)


@applies(StopSession)
def stop_session(state: ClusterState, command: StopSession) -> Verdict:
    """Mark an open session as stopping."""
    member = find_node(state, command.member)
    if member is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_member", command.member)
    if member.session != command.session or not member.open:
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", command.session, member.info.name)
    if isinstance(member, Worker):
        worker_rows.store(state, replace(member, stopping=True))
    elif not member.stopping:
        state.members[command.member] = replace(member, stopping=True)
        state.roster_revision = state.index  # so that the planner looks again at the runs that wait for this node
        renew_room_queues(state)
        remove_candidate_everywhere(state, command.member)
    return Done(state.index, command.session)


@applies(SuspectSession)
def suspect_session(state: ClusterState, command: SuspectSession) -> Verdict:
    """Mark an open session as suspect, or remove the mark."""
    member = find_node(state, command.member)
    if member is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_member", command.member)
    if member.session != command.session or not member.open:
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", command.session, member.info.name)
    if isinstance(member, Worker):
        worker_rows.store(state, replace(member, suspect=command.suspect))
    elif member.suspect != command.suspect:
        state.members[command.member] = replace(member, suspect=command.suspect)
        state.roster_revision = state.index  # so that the planner looks again at the runs and items that wait
        renew_room_queue_of(state, command.member)
    return Done(state.index, command.session)


@applies(SetProcesses)
def set_processes(state: ClusterState, command: SetProcesses) -> Verdict:
    """Store the number of application processes in an open session."""
    member = find_node(state, command.member)
    if member is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_member", command.member)
    if member.session != command.session or not member.open:
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", command.session, member.info.name)
    if not 0 <= command.processes <= ATTACHED_PROCESSES_MAX:
        return refuse(state.index, Refusal.INVALID, "attached_processes_range", ATTACHED_PROCESSES_MAX)
    if state.level in rules.CODE_VERSIONS:  # a worker also sends this after a reload
        forget_missing_classes(state, command.member)
    if isinstance(member, Worker):
        worker_rows.store(state, replace(member, processes=command.processes))
    elif member.processes != command.processes:
        state.members[command.member] = replace(member, processes=command.processes)
        state.roster_revision = state.index  # so that the planner looks again at the runs and items that wait
        renew_room_queue_of(state, command.member)
    return Done(state.index, command.session)


def _release_all(state: ClusterState, member_id: str) -> None:
    """Release what the member held in a session that has ended, except its attempts."""
    remove_candidate_everywhere(state, member_id)
    # Forget which job classes the member lacked, because they may be installed by the time it comes back.
    state.lacking.pop(member_id, None)
    drop_waiters_of_member(state, member_id)  # before any lock is released, so that none of these waiters gets one


def _with_incarnation(info: MemberInfo, known: Member | None) -> MemberInfo:
    """Return `info`, with the stored id of the member's data directory (`incarnation`) if `info` has none.

    Old versions of peercron do not report this id.
    """
    return replace(info, incarnation=known.info.incarnation) if known and not info.incarnation else info


def _refusal(state: ClusterState, command: OpenSession, known: Member | None) -> Refused | None:
    """Return why the session cannot be opened, or None."""
    info, session = command.info, command.session
    flaw = flaw_of_info(info, session)
    if flaw:
        return Refused(state.index, Refusal.INVALID, flaw)
    if state.seats and info.id not in state.seats:
        return refuse(state.index, Refusal.REMOVED, "member_without_seat", info.name, info.id)
    if info.level < state.level:
        return Refused(state.index, Refusal.UNSUPPORTED, _level_too_old(state, info))
    if known is not None and known.info.incarnation and info.incarnation not in ("", known.info.incarnation):
        return refuse(state.index, Refusal.WIPED, "other_data_dir", info.name, info.id)
    if known is not None and session < known.session:
        return refuse(state.index, Refusal.STALE_SESSION, "session_older", session, info.name, known.session)
    if known is not None and session == known.session:
        if known.open:
            return refuse(state.index, Refusal.CONFLICT, "session_details", session, known.info.name)
        return refuse(state.index, Refusal.STALE_SESSION, "session_has_expired", session, known.info.name)
    members = [member for member in state.members.values() if not _stays_for_attempts(state, member)]
    for other in members:
        if other.info.name == info.name and other.info.id != info.id and not _gives_up_name(state, other):
            return refuse(state.index, Refusal.CONFLICT, "member_name_taken", info.name, other.info.id)
    if known is None and len(members) >= MEMBERS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_members", MEMBERS_MAX)
    return None


def _stays_for_attempts(state: ClusterState, member: Member) -> bool:
    """Return whether the member was removed, and has a row only because of its disconnected attempts.

    Such a row must not keep a successor from opening its session: a leader without a session can propose nothing.
    """
    is_removed = bool(state.seats) and member.info.id not in state.seats
    return is_removed and not member.open and member.info.id in state.live_attempts


def _gives_up_name(state: ClusterState, member: Member) -> bool:
    """Return whether the member was removed. If only its successors are up, none of them could end its session."""
    return state.level in rules.OLD_CLUSTER and bool(state.seats) and member.info.id not in state.seats


def _free_name(state: ClusterState, successor: MemberInfo) -> None:
    """Rename the removed member that has the successor's name, so that `confirm-down` can tell their hosts apart."""
    for member_id, member in state.members.items():
        if member.info.name == successor.name and member_id != successor.id:
            suffix = f"-removed-{state.index}"
            name = successor.name[: NAME_LENGTH_MAX - len(suffix)] + suffix
            state.members[member_id] = replace(member, info=replace(member.info, name=name))


def _level_too_old(state: ClusterState, info: MemberInfo) -> str:
    """Return the reason for refusing a member that does not support the cluster's feature level."""
    members = [member.info for member in state.members.values() if member.info.level >= state.level]
    others = joined([coded("member_runs", other.name, other.version) for other in members if other.id != info.id])
    return coded("member_outgrown", info.name, info.version, info.level, state.level, others)
