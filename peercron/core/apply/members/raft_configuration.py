"""Updates the member list in the state when a new Raft configuration is committed."""

from __future__ import annotations

from collections.abc import Mapping

from peercron.core import rules
from peercron.core.apply.alerts.problems import forget_node
from peercron.core.apply.coordination.shared_state import forget_changes
from peercron.core.apply.feature_level import raise_level
from peercron.core.apply.members.health_results import drop_results_about
from peercron.core.apply.modes import slice_mode
from peercron.core.apply.pools.node_capacity_queues import renew_room_queues
from peercron.core.apply.restores.awaited_workers import await_workers
from peercron.core.apply.restores.lost_time import go_on_after_lost_time
from peercron.core.apply.workers.rows import return_name
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import FORMER_NAMES_KEPT, GENERATION_MAX, GENERATION_SHIFT, RECOVERIES_KEPT, REMOVED_KEPT
from peercron.core.model.members import VOTING, Configuration, Recovery, Seat
from peercron.core.queries.attempts.uncertain_attempts import NOT_YET, all_disconnected
from peercron.core.reconciler.lost_after import lost_after_range
from peercron.core.row_copies import replace


def configure(state: ClusterState, configuration: Configuration) -> None:
    """Store the members of a committed Raft configuration. Removed members get no new work.

    The row of a removed member stays in `state.members` until its session and its attempts have ended, because the
    member may still be running jobs.
    """
    index, from_ms = configuration.committed or (state.index, state.now_ms)
    state.index += 1
    state.now_ms = max(state.now_ms, configuration.at_ms)
    may_lack_writes = configuration.recoveries != state.recoveries and not _has_every_write(state, configuration)
    if configuration.recoveries != state.recoveries:
        state.recoveries = configuration.recoveries
        _forget_directories(state)
        begin_generation(state, state.generation + 1)
        _record_recovery(state, Recovery(index + 1, state.index, min(from_ms, state.now_ms)), configuration)
        await_workers(state)
        if state.level in rules.PATIENCE:
            state.took_over_ms = NOT_YET
        _extend_disconnected(state)
        state.record_event("cluster", "recovered", "", generation=state.generation)
    before, state.seats = state.seats, {seat.id: seat for seat in configuration.seats}
    for member_id in before:
        if member_id not in state.seats:
            state.removed[member_id] = state.index
            state.drained.pop(member_id, None)
            remember_names(state, {member_id: before[member_id].name})
    for member_id in list(state.removed)[: max(0, len(state.removed) - REMOVED_KEPT)]:
        del state.removed[member_id]
    for seat in configuration.seats:
        state.invitations.pop(seat.address, None)
    _record_seat_events(state, before)
    _inherit_drains(state, before)
    state.roster_revision = state.index
    renamed = {before[id_].name: seat.name for id_, seat in state.seats.items() if id_ in before}
    if any(old != new for old, new in renamed.items()):
        slice_mode.rename(state, renamed)
    for member_id in tuple(state.members):
        forget_if_removed(state, member_id)
    _update_addresses(state)
    renew_room_queues(state)
    raise_level(state)
    if may_lack_writes and state.level in rules.LOST_TIME:
        go_on_after_lost_time(state, state.now_ms)


def _has_every_write(state: ClusterState, recovered: Configuration) -> bool:
    """Return whether the survivor of a recovery was part of every majority: as one of at most two that vote."""
    voting = {seat.id for seat in state.seats.values() if seat.role in VOTING}
    return len(voting) <= 2 and any(seat.id in voting for seat in recovered.seats)


def begin_generation(state: ClusterState, generation: int, skipped_indexes: int = 0) -> None:
    """Begin a new generation, with larger tokens, revisions and indexes than the cluster has ever given out."""
    state.generation, state.raised_generations = min(generation, GENERATION_MAX), 0
    state.index = max(state.index, ((state.generation - 1) << GENERATION_SHIFT) + skipped_indexes)
    forget_changes(state)  # watchers may know changes that were lost, so they must list the keys again


def remember_names(state: ClusterState, names: Mapping[str, str]) -> None:
    """Remember the names of former members (member id -> name)."""
    if state.level not in rules.REMOVED_NAMES:
        return
    kept = {id_: name for id_, name in state.former_names.items() if id_ not in names} | dict(names)
    state.former_names = dict(list(kept.items())[-FORMER_NAMES_KEPT:])


def forget_if_removed(state: ClusterState, member_id: str) -> None:
    """Drop the member's rows if it has left the Raft configuration, and its session and attempts have ended."""
    if member_id in state.live_attempts:
        return
    if state.seats and member_id not in state.seats and not state.members[member_id].open:
        name = state.members.pop(member_id).info.name
        forget_node(state, name)
        if all(member.info.name != name for member in state.members.values()):
            return_name(state, name)
        state.results.pop(member_id, None)
        state.floors.pop(member_id, None)
        drop_results_about(state, member_id)
        state.wellness.pop(member_id, None)


def _record_recovery(state: ClusterState, recovery: Recovery, configuration: Configuration) -> None:
    """Remember where a recovery has left the old cluster, and which of the members that it drops are drained."""
    if state.level not in rules.RECOVERY_RECORDS:
        return
    state.last_recoveries = (*state.last_recoveries, recovery)[-RECOVERIES_KEPT:]
    dropped = [seat for seat in state.seats.values() if configuration.seat(seat.id) is None]
    drained = [seat.address for seat in dropped if seat.id in state.drained]
    state.drained_addresses = (*state.drained_addresses, *drained)[-REMOVED_KEPT:]


def _inherit_drains(state: ClusterState, before: Mapping[str, Seat]) -> None:
    """Drain each new member that has the address of a drained one which a recovery has dropped."""
    for seat in state.seats.values():
        if seat.address in state.drained_addresses:
            state.drained_addresses = tuple(each for each in state.drained_addresses if each != seat.address)
            if seat.id not in before:
                state.drained[seat.id] = state.index
                state.record_event("member", "drained", seat.name or seat.address)


def _record_seat_events(state: ClusterState, before: dict[str, Seat]) -> None:
    """Record an event for each member that has joined, left or got another role."""
    for member_id, seat in state.seats.items():
        if member_id not in before or before[member_id].role is not seat.role:
            state.record_event(
                "member", "joined", seat.name or seat.address, address=seat.address, role=seat.role.value
            )
    for member_id, seat in before.items():
        if member_id not in state.seats:
            state.record_event("member", "left", seat.name or seat.address, address=seat.address)


def _extend_disconnected(state: ClusterState) -> None:
    """Give disconnected attempts their longest `lost_after`. The lost entries may have adopted and extended them."""
    if state.level not in rules.OLD_CLUSTER:
        return
    for run, attempt in tuple(all_disconnected(state)):
        lost_after_ms = max(attempt.lost_after_ms, lost_after_range(state, run).longest_ms)
        extended = replace(attempt, lost_after_ms=lost_after_ms)
        state.runs[run.id] = replace(run, attempts=(*run.attempts[:-1], extended))
        state.touch(run.job_uid)


def _forget_directories(state: ClusterState) -> None:
    """Forget which data directory each member has. After a recovery, members may come back with new ones."""
    for member_id, member in state.members.items():
        state.members[member_id] = replace(member, info=replace(member.info, incarnation=""))


def _update_addresses(state: ClusterState) -> None:
    """Copy the members' addresses from the Raft configuration. All other details come from the members themselves."""
    for member_id, member in state.members.items():
        seat = state.seats.get(member_id)
        if seat is not None and seat.address != member.info.address:
            state.members[member_id] = replace(member, info=replace(member.info, address=seat.address))
