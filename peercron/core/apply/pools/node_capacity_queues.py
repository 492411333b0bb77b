"""Runs that wait until a node has room for another attempt.

A run waits in the queue of each node on which it could start. If a node's report about an attempt frees room, the first
run in the node's queue starts within the same command. So no other run can take the room. If room is freed in another
way, the planner proposes a PlaceRun for the waiting run later.
"""

from __future__ import annotations

from collections.abc import Collection

from peercron.core.apply.workers.room_queues import wait_for_workers
from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member
from peercron.core.model.runs import Run
from peercron.core.placement import PARTICULAR, may_run
from peercron.core.placement.edited_jobs import definition_for_placement


def stop_waiting(state: ClusterState, run_id: str) -> None:
    """Record that a run no longer waits for a node, and remove it from the queues of all nodes."""
    state.unplaced.pop(run_id, None)
    wait_for_room(state, run_id, ())


def wait_for_room(state: ClusterState, run_id: str, members: Collection[str]) -> None:
    """Put the run into the queues of these members, and remove it from the queues of all other members.

    If the run is already in one of these queues, it keeps its position there. `members` may also be keys of
    `worker_queues`.
    """
    queues, of_workers = state.room_queues, []
    for member_id in tuple(queues):
        if run_id in queues[member_id] and not (member_id in members and member_id in state.members):
            del queues[member_id][run_id]
            _drop_if_empty(state, member_id)
    for key in members:
        if key in state.members:
            queues.setdefault(key, {}).setdefault(run_id, state.index)
        else:
            of_workers.append(key)
    if of_workers or run_id in state.awaited_workers:
        wait_for_workers(state, run_id, tuple(of_workers))


def renew_room_queues(state: ClusterState) -> None:
    """Update the members' queues after a member has changed.

    Offline, stopping and drained members lose their queues. Each available member without a queue gets one, filled with
    the waiting runs that it could take. A suspect gets only the runs that wait for no other member.
    """
    if not state.room_queues:
        return
    in_order = _all_waiting(state)
    for member_id in tuple(state.room_queues):
        if member_id not in state.members or not _gets_work(state, state.members[member_id]):
            del state.room_queues[member_id]
    for member_id, member in state.members.items():
        if member_id not in state.room_queues and _gets_work(state, member):
            state.room_queues[member_id] = {
                run_id: index for run_id, index in in_order if _could_take(state, member, state.runs[run_id])
            }
            _drop_if_empty(state, member_id)
    _relieve_suspects(state)


def renew_room_queue_of(state: ClusterState, member_id: str) -> None:
    """Update the queues after a member has become suspect, or has ceased to be.

    Without this, the planner would have to propose a command for each waiting run.
    """
    member = state.members[member_id]
    if state.room_queues and not member.suspect and _gets_work(state, member):
        own = state.room_queues.get(member_id, {})
        state.room_queues[member_id] = {
            run_id: index
            for run_id, index in _all_waiting(state)
            if run_id in own or _could_take(state, member, state.runs[run_id])
        }
        _drop_if_empty(state, member_id)
    _relieve_suspects(state)


def _all_waiting(state: ClusterState) -> list[tuple[str, int]]:
    """Return (run id, index at which it began to wait) of all runs in the queues, the oldest first."""
    waiting: dict[str, int] = {}
    for queue in state.room_queues.values():
        waiting |= queue
    return sorted(waiting.items(), key=lambda entry: entry[1])


def _relieve_suspects(state: ClusterState) -> None:
    """Remove from the queues of suspects each run that also waits for a member that is not suspect."""
    suspects = [id_ for id_, member in state.members.items() if member.suspect and id_ in state.room_queues]
    others = [queue for id_, queue in state.room_queues.items() if id_ not in suspects]
    for member_id in suspects:
        own = state.room_queues[member_id].items()
        state.room_queues[member_id] = {id_: index for id_, index in own if not any(id_ in each for each in others)}
        _drop_if_empty(state, member_id)


def _gets_work(state: ClusterState, member: Member) -> bool:
    return member.open and not member.stopping and member.info.id not in state.drained


def _could_take(state: ClusterState, member: Member, run: Run) -> bool:
    """Return whether a run that waits for room on other members may also wait for room on this one."""
    definition = definition_for_placement(state, state.jobs[run.job_uid], run)
    return not (run.member or run.stays_on) and definition.mode not in PARTICULAR and may_run(state, member, definition)


def _drop_if_empty(state: ClusterState, member_id: str) -> None:
    if not state.room_queues[member_id]:
        del state.room_queues[member_id]
