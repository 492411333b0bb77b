"""Mode standby: one member does the work until it fails.

If the active member cannot run the job when a run is due, the first eligible member in the job's order takes over.
Later, the job can return to a member that comes earlier in the order, but only after that member has been healthy for a
while. So a member that flaps does not get the job back each time. A suspicion moves single runs, but not the job.
"""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.members import Member
from peercron.core.model.policies import Failback
from peercron.core.model.runs import Run
from peercron.core.placement.eligibility import eligible
from peercron.core.placement.fail_back_delay import health_history, hold_ms
from peercron.core.placement.result import Choice, joined_names, preferred_members
from peercron.core.queries.nodes.job_nodes import roster
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.nodes.workers import nodes_for
from peercron.core.reasons import coded, joined


def first_healthy(state: ClusterState, job: Job, run: Run, candidates: Sequence[Member]) -> Choice:
    order = in_order(state, job.definition, candidates)
    incumbent = incumbent_of(state, job, order)
    if incumbent is None and (suspect := suspect_incumbent(state, job)):
        return Choice(preferred_members(run, order)[0], coded("standby_stand_in", suspect.info.name))
    if incumbent is None:
        return Choice(*_first_or_takeover(state, job, order))
    wanted = preferred_members(run, order)
    if incumbent not in wanted:
        return Choice(wanted[0], coded("standby_retry", incumbent.info.name))
    return _stay_or_fail_back(state, job, wanted if state.level in rules.RETRY_BEFORE_FAIL_BACK else order, incumbent)


def in_order(state: ClusterState, definition: Definition, candidates: Sequence[Member]) -> list[Member]:
    """Return the candidates in the order of the job's `nodes`. Without `nodes`, use the order of the members."""
    order = {name: place for place, name in enumerate(roster(state, definition))}
    return sorted(candidates, key=lambda member: order.get(member.info.name, len(order)))


def incumbent_of(state: ClusterState, job: Job, candidates: Sequence[Member]) -> Member | None:
    """Return the job's active member, or None if the job has none or that member is not among the candidates."""
    holder = state.incumbents.get(job.uid)
    return next((member for member in candidates if holder and member.info.id == holder.member), None)


def suspect_incumbent(state: ClusterState, job: Job) -> Member | None:
    """Return the job's active member if it is eligible but suspect. It then keeps the job, and others only stand in.

    A job without an eligible incumbent belongs to the first eligible member in its order.
    """
    if not any(member.suspect for member in nodes_for(state, job.definition)):
        return None
    order = in_order(state, job.definition, eligible(state, job.definition))
    active = incumbent_of(state, job, order) or next(iter(order), None)
    return active if active is not None and active.suspect else None


def _first_or_takeover(state: ClusterState, job: Job, order: Sequence[Member]) -> tuple[Member, str]:
    first = order[0]
    before = state.incumbents.get(job.uid)
    known = find_node(state, before.member) if before else None
    if before is None:
        return first, coded("standby_first", joined_names(order))
    return first, coded("standby_takeover", known.info.name if known else before.member)


def _stay_or_fail_back(state: ClusterState, job: Job, order: Sequence[Member], incumbent: Member) -> Choice:
    earlier = order[: order.index(incumbent)]
    if not earlier:
        return Choice(incumbent, coded("standby_first", joined_names(order)))
    if job.definition.failback is not Failback.AUTO:
        return Choice(incumbent, coded("standby_no_failback", joined_names(earlier), job.definition.failback.value))
    for member in earlier:
        history = health_history(state, job.definition, member)
        if state.now_ms - history.well_ms >= hold_ms(job.definition, history.falls):
            well_s = (state.now_ms - history.well_ms) // 1_000
            return Choice(member, coded("standby_back", incumbent.info.name, well_s))
    holds = joined(_hold(state, job.definition, member) for member in earlier)
    return Choice(incumbent, coded("standby_holds", holds))


def _hold(state: ClusterState, definition: Definition, member: Member) -> str:
    """Return why the job stays where it is: this member has not been healthy long enough to get the job back."""
    history = health_history(state, definition, member)
    needed_ms = hold_ms(definition, history.falls)
    name, well_s = member.info.name, (state.now_ms - history.well_ms) // 1_000
    if history.falls > 1:
        return coded("standby_hold_extended", name, well_s, needed_ms // 1_000, history.falls)
    return coded("standby_hold", name, well_s, needed_ms // 1_000)
