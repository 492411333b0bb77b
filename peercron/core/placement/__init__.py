"""Placement: choose the member for a run's next attempt."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.members import Member
from peercron.core.model.policies import Mode
from peercron.core.model.runs import Run
from peercron.core.model.workers import queue_of_group
from peercron.core.placement import colocations
from peercron.core.placement.edited_jobs import definition_for_placement, lost_checks
from peercron.core.placement.eligibility import eligible, eligible_for_shards, ineligibility, is_candidate, may_run
from peercron.core.placement.missing_job_classes import class_missing_everywhere, target_of, untried_members
from peercron.core.placement.modes.queue import first_with_room
from peercron.core.placement.modes.single import least_loaded
from peercron.core.placement.modes.slice_mode import slice_owner
from peercron.core.placement.modes.standby import first_healthy
from peercron.core.placement.modes.turns import first_in_rotation
from peercron.core.placement.result import Choice, joined_names
from peercron.core.placement.shard_actions import SHARED, shard_problem
from peercron.core.placement.suspect_members import trusted_for
from peercron.core.placement.workers import some_workers, takes_any_worker
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.pools.capacity import has_room_for, node_full, per_node_of
from peercron.core.queries.slots.late_starts import why_too_late
from peercron.core.reasons import coded
from peercron.core.row_copies import replace

__all__ = [
    "ALL_BUSY",
    "BUSY",
    "MODES",
    "NO_NODE",
    "PARTICULAR",
    "Choice",
    "choose",
    "eligible",
    "eligible_for_shards",
    "ineligibility",
    "may_run",
    "members_to_wait_for",
    "no_node",
    "placeable",
    "wait_for_filled_disk",
    "why_never",
]

NO_NODE = coded("no_node")
ALL_BUSY = coded("all_nodes_busy")
#: Codes of the reasons why a run waits for room.
BUSY = frozenset({"all_nodes_busy", "node_busy"})


def choose(state: ClusterState, job: Job, run: Run) -> Choice:
    """Choose the member for the run's next attempt, or say what the run waits for."""
    if why := why_too_late(state, job, run, state.now_ms):  # PlaceRun then ends the run
        return Choice(None, why)
    if run.definition is not None:  # the job may have been edited since the run began
        if why := lost_checks(state, job, run):
            return Choice(None, why)
        job = _job_for_placement(state, job, run)
    if (node := _node_with_filled_disk(state, job, run)) is not None:
        return _stay(state, job, run, node)
    return _choose(state, job, run)


def _node_with_filled_disk(state: ClusterState, job: Job, run: Run) -> Member | None:
    """Return the node to which the run is pinned because it has filled that node's disk, or None.

    The pin ends when the node is removed, or when an edit of the job excludes the node.
    """
    node = find_node(state, run.stays_on) if run.stays_on else None
    return node if node is not None and is_candidate(state, job.definition, node) else None


def wait_for_filled_disk(state: ClusterState, job: Job, run: Run) -> str:
    """Return why the node to which the run is pinned cannot take it now. Empty: the node can, or there is no pin."""
    return _why_not_back(state, _job_for_placement(state, job, run) if run.definition is not None else job, run)


def _why_not_back(state: ClusterState, job: Job, run: Run) -> str:
    node = _node_with_filled_disk(state, job, run)
    if node is None or not (reason := ineligibility(state, job.definition, node)):
        return ""
    return coded("waits_for_filled_disk", node.info.name, reason)


def _stay(state: ClusterState, job: Job, run: Run, node: Member) -> Choice:
    if why := _why_not_back(state, job, run):
        return Choice(None, why)
    choice = _choose(state, job, replace(run, member=node.info.id))
    return choice if choice.member is None else Choice(choice.member, coded("stays_with_filled_disk"))


def _choose(state: ClusterState, job: Job, run: Run) -> Choice:
    online = _online(state, job, run)
    if not online and job.definition.together_on:
        return Choice(None, colocations.why_it_waits(state, job.definition))
    if not online and (pinned := find_node(state, run.member)):
        reason = ineligibility(state, job.definition, pinned)
        name = pinned.info.name
        return Choice(None, coded("waits_for_node_because", name, reason) if reason else coded("waits_for_node", name))
    candidates = untried_members(state, run.definition or job.definition, run, online)
    if online and not candidates:
        return Choice(None, coded("no_node_with_class", target_of(run.definition or job.definition)))
    if not candidates:
        most = per_node_of(state, job.definition)
        return Choice(None, coded("no_node_with_room", most) if most else no_node(job.definition))
    trusted = trusted_for(run, candidates)
    free = _without_full(state, job, run, trusted)
    if not free and takes_any_worker(job.definition) and not find_node(state, run.member):
        return Choice(None, ALL_BUSY, tuple([queue_of_group(group) for group in job.definition.workers]))
    if not free:
        return Choice(None, ALL_BUSY, tuple([member.info.id for member in trusted]))
    choice = _choose_by_mode(state, job, run, free)
    if (
        choice.member is not None
        and job.definition.mode in PARTICULAR
        and not has_room_for(state, run.id, choice.member.info.id)
    ):
        return Choice(None, coded("node_busy", choice.member.info.name), (choice.member.info.id,))
    if len(trusted) < len(candidates) and choice.member is not None and not choice.member.suspect:
        avoided = joined_names(member for member in candidates if member.suspect)
        return Choice(choice.member, coded("avoids_suspect", choice.why, avoided))
    return choice


def no_node(definition: Definition) -> str:
    """Return the reason of a run that waits because no node is eligible."""
    return coded("no_worker_online", ", ".join(definition.workers)) if definition.workers else NO_NODE


def _job_for_placement(state: ClusterState, job: Job, run: Run) -> Job:
    """Return the job with the definition that decides where the run goes."""
    definition = definition_for_placement(state, job, run)
    return job if definition is job.definition else replace(job, definition=definition)


def why_never(state: ClusterState, job: Job, run: Run) -> str:
    """Return why no node will ever take the run, so that it must fail. Return "" if one may."""
    return lost_checks(state, job, run) or class_missing_everywhere(state, run.definition or job.definition, run)


def members_to_wait_for(state: ClusterState, job: Job, run: Run) -> tuple[str, ...]:
    """Return the ids of the members that have no room for the run now. The run can start when one of them has room.

    The result is empty if the run is not waiting for a full member. For workers, it has keys of `worker_queues`.
    """
    definition = run.definition or job.definition
    if run.is_pinned_shard and run.member in state.workers:
        waits = node_full(state, definition, run.member) or not has_room_for(state, run.id, run.member)
        return (run.member,) if waits and not shard_problem(state, definition, run) else ()
    if run.is_pinned_shard:
        full = find_node(state, run.member) is not None and not has_room_for(state, run.id, run.member)
        return (run.member,) if full and not node_full(state, definition, run.member) else ()
    return choose(state, job, run).busy if run.parent or definition.mode in MODES else ()


def _without_full(state: ClusterState, job: Job, run: Run, candidates: Sequence[Member]) -> Sequence[Member]:
    """Return the candidates that have room.

    For the modes in PARTICULAR, full candidates are returned too. These modes prescribe one member, and the run must
    wait for that member.
    """
    if job.definition.mode in PARTICULAR:
        return candidates
    return [member for member in candidates if has_room_for(state, run.id, member.info.id)]


def _choose_by_mode(state: ClusterState, job: Job, run: Run, candidates: Sequence[Member]) -> Choice:
    if job.definition.together_on:
        return colocations.shared_node(state, job, candidates)
    # The job may have been changed to a mode with shards after this run began without shards. MODES has no entry for
    # such a mode, so the run continues without shards on the least loaded node.
    return MODES.get(job.definition.mode, least_loaded)(state, job, run, candidates)


def _online(state: ClusterState, job: Job, run: Run) -> list[Member]:
    """Return the members that can take the run now.

    A run that is pinned to a member (`run.member`), for example by a file trigger, can go only to that member. If that
    member was removed from the cluster, any eligible member can take the run.
    """
    if (node := _node_with_filled_disk(state, job, run)) is not None:
        run = replace(run, member=node.info.id)
    if job.definition.together_on:
        return colocations.online_node(state, job.definition, run)
    if (worker := state.workers.get(run.member)) is not None and job.definition.workers:
        is_ending = state.stage is not None and state.stage.ending
        return [] if is_ending or ineligibility(state, job.definition, worker) else [worker]
    if takes_any_worker(job.definition) and run.member not in state.members:
        return some_workers(state, job.definition, run)
    online = eligible(state, job.definition)
    return [member for member in online if member.info.id == run.member] if find_node(state, run.member) else online


def placeable(state: ClusterState, job: Job, run: Run) -> bool:
    """Return whether the planner should place the run now.

    True if a member can take the run. Also true if none ever will (`why_never`): the planner must then propose
    PlaceRun so that the run fails.
    """
    definition = run.definition or job.definition
    if definition.for_each is not None and not run.parent and run.reason != no_node(definition):
        return True  # only PlaceRun reads the list, and a run without parts needs no node
    if definition.mode in SHARED and not run.parent and state.level in rules.WAITING_SHARDS:
        online: Sequence[Member] = eligible_for_shards(state, definition)
    else:
        online = _online(state, _job_for_placement(state, job, run), run)
    online = untried_members(state, definition, run, online)
    if definition.order:  # mode parallel: only the members in `order` get shards
        online = [member for member in online if member.info.name in definition.order]
    return bool(online or why_never(state, job, run))


MODES: dict[Mode, Callable[[ClusterState, Job, Run, Sequence[Member]], Choice]] = {
    Mode.SINGLE: least_loaded,
    Mode.SLICE: slice_owner,
    Mode.STANDBY: first_healthy,
    Mode.TURNS: first_in_rotation,
    Mode.QUEUE: first_with_room,
}

#: Modes that prescribe the member of each run. If that member is busy, the run waits for it.
PARTICULAR = frozenset({Mode.SLICE, Mode.STANDBY, Mode.TURNS})
# Runs of the modes that are not in MODES have shards: see `placement.shard_actions`.
assert MODES.keys() | SHARED == set(Mode)
