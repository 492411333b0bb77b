"""Reconciler: compare the attempts that are assigned to a node with those that run there.

The difference is computed from scratch each time (level-triggered), so a restart, a snapshot or a missed event needs no
special case. `decide` returns an instruction again and again until its effect shows in its arguments. So the caller
must remember which instructions it is already carrying out.
"""

from __future__ import annotations

from collections.abc import Collection

from peercron.core.cluster_state import ClusterState
from peercron.core.model.policies import Guarantee
from peercron.core.model.runs import AttemptState
from peercron.core.placement import eligible
from peercron.core.placement.edited_jobs import definition_for_placement
from peercron.core.queries.nodes.member_names_and_sessions import node_of
from peercron.core.reconciler.assignments import Assignment, Assignments
from peercron.core.struct_rows import as_struct

SUPERSEDED = "the attempt no longer belongs to this node"


@as_struct
class Start:
    run_id: str
    token: int
    #: Only prepare the attempt, because it must wait at a barrier. StartPrepared starts it later.
    held: bool = False


@as_struct
class ReportStart:
    """Propose AttemptStarted, because with at_most_once the start must be in the log before anything is spawned."""

    run_id: str
    token: int


@as_struct
class CancelUnstarted:
    """Propose AttemptFinished with the outcome CANCELLED, because no process was started for the attempt."""

    run_id: str
    token: int
    reason: str


@as_struct
class Stop:
    """Stop the process tree of the attempt: TERM, grace period, KILL."""

    run_id: str
    token: int
    reason: str


@as_struct
class ReportReady:
    """Propose AttemptReady if the attempt is prepared."""

    run_id: str
    token: int


@as_struct
class StartPrepared:
    """Start the prepared attempt, because the barrier has opened."""

    run_id: str
    token: int


@as_struct
class JoinContest:
    """Propose `Contend`: this node takes part in the contest for a run of mode contend."""

    run_id: str


Instruction = Start | ReportStart | CancelUnstarted | Stop | ReportReady | StartPrepared | JoinContest


def decide(assigned: Assignments, running: Collection[tuple[str, int]]) -> list[Instruction]:
    """Return the instructions for a node: first for its attempts, then for runs in mode contend.

    `running` has the (run id, token) of every attempt that this process has taken on and whose end is not in the state
    yet. Include ended attempts whose report is still on its way, and those of an earlier process of the node, or they
    would be started twice.
    """
    steps = (_next_instruction(each, (each.run_id, each.token) in running) for each in assigned.attempts)
    return [
        *(step for step in steps if step is not None),
        *(Stop(run_id, token, SUPERSEDED) for run_id, token in _superseded(assigned, running)),
        *(JoinContest(run_id) for run_id in assigned.contests),
    ]


def has_ended(state: ClusterState, member_id: str, run_id: str, token: int) -> bool:
    """Return whether the state knows that this attempt of the member is over.

    After a restart, the state may be older than the attempt. A token is the index of the command that granted it.
    """
    return token <= state.index and state.live_attempts.get(member_id, {}).get(run_id) != token


def can_give_back(state: ClusterState, member_id: str, run_id: str) -> bool:
    """Return whether a stopping member may give up its unstarted attempt of the run, without getting the run again.

    The cluster may not know yet that the member stops. But the next attempt avoids the member that has lost the last
    one. Each member does this only once for a run, or two stopping members would use up its attempts.
    """
    if node_of(state, member_id).stopping:
        return True
    run = state.runs[run_id]
    if run.member or any(each.member == member_id and each.started_ms is None for each in run.attempts[:-1]):
        return False
    definition = definition_for_placement(state, state.jobs[run.job_uid], run)
    return any(member.info.id != member_id for member in eligible(state, definition))


def _superseded(assigned: Assignments, running: Collection[tuple[str, int]]) -> list[tuple[str, int]]:
    """Return the running attempts that no longer belong to the node."""
    if assigned.to_adopt is not None:  # the state may be older than an attempt, see `has_ended`
        return [key for key in running if key[1] <= assigned.state_index and key not in assigned.to_adopt]
    tokens = {each.run_id: each.token for each in assigned.attempts}
    return [(run_id, token) for run_id, token in running if tokens.get(run_id) != token]


def _next_instruction(attempt: Assignment, taken_on: bool) -> Instruction | None:
    """Return the next instruction for one live attempt. None: nothing to do."""
    run_id, token = attempt.run_id, attempt.token
    if reason := attempt.cancel_reason:
        return Stop(run_id, token, reason) if taken_on else CancelUnstarted(run_id, token, reason)
    if taken_on:
        return _at_barrier(attempt)
    if attempt.waits:
        return Start(run_id, token, held=True)
    if attempt.guarantee is Guarantee.AT_MOST_ONCE and attempt.state is AttemptState.ASSIGNED:
        return ReportStart(run_id, token)
    return Start(run_id, token)


def _at_barrier(attempt: Assignment) -> Instruction | None:
    """Return the next instruction for an attempt that this node has taken on. None: nothing to do."""
    if attempt.waits:
        return ReportReady(attempt.run_id, attempt.token) if attempt.state is AttemptState.ASSIGNED else None
    return StartPrepared(attempt.run_id, attempt.token) if attempt.state is AttemptState.READY else None
