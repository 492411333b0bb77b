"""Placement history: whose turn it is, which node does the work, and how stable each node is.

Modes `turns` and `standby` use it to choose the next node.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.runs.colocations import return_home
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.jobs import FailBack
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.placement_history import Incumbent, Wellness
from peercron.core.model.policies import Failback, Mode
from peercron.core.placement import eligible
from peercron.core.placement.fail_back_delay import after_failure
from peercron.core.placement.modes.standby import in_order, incumbent_of, suspect_incumbent
from peercron.core.placement.modes.turns import moved_back, turn_order
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.row_copies import replace


def remember(state: ClusterState, job: Job, member: Member) -> None:
    """Update the job's placement history after the member has got an attempt."""
    match job.definition.mode:
        case Mode.TURNS:
            state.turns[job.uid] = moved_back(turn_order(state, job), member.info.id)
        case Mode.STANDBY if not job.definition.together_on:
            _update_incumbent(state, job, member)
        case _:
            pass


def _update_incumbent(state: ClusterState, job: Job, member: Member) -> None:
    """Make the member the incumbent of a standby job: the node that currently does the job's work.

    Nothing changes if the current incumbent is eligible and comes before this member in the job's order of nodes. A
    member that only stands in for a suspect does not become the incumbent.
    """
    member = suspect_incumbent(state, job) or member
    order = in_order(state, job.definition, eligible(state, job.definition))
    incumbent = incumbent_of(state, job, order)
    if incumbent is None or order.index(member) < order.index(incumbent):
        state.incumbents[job.uid] = Incumbent(member.info.id, state.now_ms)


def forget(state: ClusterState, job_uid: str) -> None:
    """Drop the placement history of a job that was deleted or got another mode."""
    state.turns.pop(job_uid, None)
    state.incumbents.pop(job_uid, None)


def note_opened(state: ClusterState, member: Member, before: Member | None) -> None:
    """Record that a member has opened a session: it is healthy from now on.

    If its previous session was still open, record the end of that session as a failure of the member.
    """
    if state.level not in rules.PLACEMENT_HISTORY:
        return
    if before is not None and before.open:
        note_ended(state, before)
    known = state.wellness.get(member.info.id, Wellness(state.now_ms))
    state.wellness[member.info.id] = replace(known, well_ms=state.now_ms)


def note_ended(state: ClusterState, member: Member) -> None:
    """Record the end of a member's session as a failure of the member."""
    if state.level in rules.PLACEMENT_HISTORY:
        known = state.wellness.get(member.info.id, Wellness(member.opened_ms))
        state.wellness[member.info.id] = after_failure(known, state.now_ms)


def forget_placeholder(state: ClusterState, member_id: str) -> None:
    """Give a late founder that has just joined a history without failures."""
    if state.level in rules.LATE_FOUNDER_HEALTH:
        state.wellness[member_id] = Wellness(state.now_ms)


def note_unfit(state: ClusterState, member: Member) -> None:
    """Record a failure of the member, because a health check of a job has begun to fail there.

    The member is still healthy for other jobs, so `well_ms` (healthy since) stays as it is.
    `fail_back_delay.health_history` computes this time for each job, from `well_ms` and the job's check results.
    """
    known = state.wellness.get(member.info.id, Wellness(member.opened_ms))
    state.wellness[member.info.id] = replace(after_failure(known, state.now_ms), well_ms=known.well_ms)


def note_undrained(state: ClusterState, member_id: str) -> None:
    """Record that a drained member gets work again: it counts as healthy from now on. This is not a failure."""
    if state.level in rules.PLACEMENT_HISTORY and find_node(state, member_id) is not None:
        known = state.wellness.get(member_id, Wellness(state.now_ms))
        state.wellness[member_id] = replace(known, well_ms=state.now_ms)


@applies(FailBack)
def fail_back(state: ClusterState, command: FailBack) -> Verdict:
    """Give the future runs of a standby job to the first eligible node in the job's order. Returns the node's name."""
    uid = state.job_uids.get(command.key)
    if uid is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_job", command.key)
    job = state.jobs[uid]
    if job.definition.together_on and job.definition.failback is not Failback.NEVER:
        return return_home(state, job)
    refused = _refusal(state, job)
    if refused is not None:
        return refused
    first = in_order(state, job.definition, eligible(state, job.definition))[0]
    state.incumbents[uid] = Incumbent(first.info.id, state.now_ms)
    state.touch(uid)
    return Done(state.index, first.info.name)


def _refusal(state: ClusterState, job: Job) -> Refused | None:
    """Return why the job cannot fail back, or None."""
    if job.definition.mode is not Mode.STANDBY:
        return refuse(state.index, Refusal.INVALID, "failback_mode", job.key, job.definition.mode.value)
    if job.definition.failback is Failback.NEVER:
        return refuse(state.index, Refusal.CONFLICT, "failback_never", job.key)
    order = in_order(state, job.definition, eligible(state, job.definition))
    if not order:
        return refuse(state.index, Refusal.NOT_READY, "no_node")
    if incumbent_of(state, job, order) is order[0]:
        return refuse(state.index, Refusal.CONFLICT, "failback_done", order[0].info.name)
    return None
