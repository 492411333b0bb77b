"""Mode turns: the first node in the rotation runs the job, and then moves to the back."""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.placement_history import Place
from peercron.core.model.runs import Run
from peercron.core.placement.eligibility import may_run
from peercron.core.placement.result import Choice, preferred_members
from peercron.core.queries.nodes.workers import nodes_for
from peercron.core.reasons import coded


def first_in_rotation(state: ClusterState, job: Job, run: Run, candidates: Sequence[Member]) -> Choice:
    ready = {member.info.id: member for member in candidates}
    rotation = [ready[place.member] for place in turn_order(state, job) if place.member in ready]
    wanted = preferred_members(run, candidates)
    chosen = next(member for member in rotation if member in wanted)
    if len(rotation) == 1:
        return Choice(chosen, coded("turn_only"))
    others = [member for member in rotation if member is not chosen]
    code = "turn_first" if chosen is rotation[0] else "turn_first_left"
    return Choice(chosen, coded(code, len(rotation), others[0].info.name))


def turn_order(state: ClusterState, job: Job) -> tuple[Place, ...]:
    """Return the current rotation: members that kept their place, then new ones in the order of the member table.

    A member keeps its place only as long as its session lasts. If it goes offline, it rejoins at the end of the
    rotation. A member that misses its turn because of a health check or a limit keeps its place, and gets the next run
    that it can take.
    """
    here = {m.info.id: m.session for m in nodes_for(state, job.definition) if may_run(state, m, job.definition)}
    stayed = [place for place in state.turns.get(job.uid, ()) if here.get(place.member) == place.session]
    known = {place.member for place in stayed}
    joining = [Place(member_id, session) for member_id, session in here.items() if member_id not in known]
    return (*stayed, *joining)


def moved_back(rotation: Sequence[Place], member_id: str) -> tuple[Place, ...]:
    """Return the rotation after this member had its turn."""
    behind = [place for place in rotation if place.member != member_id]
    return (*behind, *(place for place in rotation if place.member == member_id))
