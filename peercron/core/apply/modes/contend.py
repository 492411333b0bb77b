"""Mode contend: a run is offered to the eligible nodes, and each node that accepts gets a shard.

The candidates of a run are the nodes that have not answered yet.
"""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.apply.runs import shards
from peercron.core.apply.runs.runs import advance
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.runs import Contend
from peercron.core.queries.nodes.member_names_and_sessions import has_open_session
from peercron.core.row_copies import replace


@applies(Contend)
def contend(state: ClusterState, command: Contend) -> Verdict:
    """Add a shard for a node that contends for the run. Returns the shard's number.

    The shards run one at a time, in the order in which their Contend commands appear in the log.
    """
    if not has_open_session(state, command.member, command.session):
        return refuse(state.index, Refusal.STALE_SESSION, "session_not_open", command.session, command.member)
    if command.member not in state.contests.get(command.run_id, ()):
        return refuse(state.index, Refusal.NOT_READY, "not_a_contender", command.member, command.run_id)
    remove_candidate(state, command.run_id, command.member)
    run = state.runs[command.run_id]
    shards.add_shard(state, run, run.shards, command.member)
    state.runs[run.id] = replace(run, shards=run.shards + 1)
    advance(state, run.job_uid)
    state.touch(run.job_uid)
    return Done(state.index, run.shards)


def remove_candidate_everywhere(state: ClusterState, member_id: str) -> None:
    """Remove a member from the candidates of all runs, because it stops or its session has ended."""
    for run_id in [run_id for run_id, candidates in state.contests.items() if member_id in candidates]:
        run = state.runs[run_id]
        remove_candidate(state, run_id, member_id)
        advance(state, run.job_uid)
        state.touch(run.job_uid)


def remove_candidate(state: ClusterState, run_id: str, member_id: str) -> None:
    """Remove a member from the candidates of a run: the members that can still contend for it."""
    left = tuple([candidate for candidate in state.contests[run_id] if candidate != member_id])
    if left:
        state.contests[run_id] = left
    else:
        del state.contests[run_id]
