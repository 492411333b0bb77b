"""Moves the jobs that stay together to another node; see `placement.colocations`."""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.jobs import MoveColocation
from peercron.core.model.jobs import Job
from peercron.core.model.placement_history import Colocation
from peercron.core.placement.colocations import colocation_key, run_that_holds
from peercron.core.placement.eligibility import exclusion
from peercron.core.queries.nodes.member_names_and_sessions import find_node, name_of


@applies(MoveColocation)
def move_colocation(state: ClusterState, command: MoveColocation) -> Verdict:
    """Give the colocation its node, unless one of its runs is live on another one. Returns the node's name."""
    key = command.key
    if (run := run_that_holds(state, key, command.member)) is not None:
        node = name_of(state, run.attempts[-1].member)
        return refuse(state.index, Refusal.NOT_READY, "together_busy", run.job_key, node)
    if not command.member:
        state.colocations.pop(key, None)
        return Done(state.index, "")
    if unknown := [each for each in (command.member, command.home) if find_node(state, each) is None]:
        return refuse(state.index, Refusal.NOT_FOUND, "no_member", unknown[0])
    state.colocations[key] = Colocation(command.member, command.home)
    for run_id in state.unplaced:
        uid = state.runs[run_id].job_uid
        if uid in state.jobs and colocation_key(state.jobs[uid].definition) == key:
            state.touch(uid)
    return Done(state.index, name_of(state, command.member))


def return_home(state: ClusterState, job: Job) -> Verdict:
    """Apply FailBack to a job with `together_on`: all jobs of its colocation return."""
    key = colocation_key(job.definition)
    row = state.colocations.get(key)
    if row is None or (home := find_node(state, row.home)) is None:
        return refuse(state.index, Refusal.NOT_READY, "together_unplaced", job.definition.together_on)
    if row.member == row.home:
        return refuse(state.index, Refusal.CONFLICT, "failback_done", home.info.name)
    if reason := exclusion(state, job.definition, home):
        return refuse(state.index, Refusal.NOT_READY, "node_says", home.info.name, reason)
    state.touch(job.uid)
    return move_colocation(state, MoveColocation(key, row.home, row.home))
