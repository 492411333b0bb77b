"""Reconciler: compare the attempts in the state with those that run on this node, and return the difference.

The difference is computed from scratch each time (level-triggered), so a restart, a snapshot or a missed event needs no
special case. `decide` returns an instruction again and again until its effect shows in `state` or in `running`. So the
caller must remember which instructions it is already carrying out.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.core.placement import eligible
from peercron.core.placement.shard_actions import at_barrier
from peercron.core.queries.member_names_and_sessions import has_open_session
from peercron.core.reasons import words

SUPERSEDED = "the attempt no longer belongs to this node"
CANCELLED = "cancelled"


@dataclass(frozen=True, slots=True)
class Start:
    run: Run
    attempt: Attempt
    definition: Definition
    #: Only prepare the attempt, because it must wait at a barrier. StartPrepared starts it later.
    held: bool = False


@dataclass(frozen=True, slots=True)
class ReportStart:
    """Propose AttemptStarted, because with at_most_once the start must be in the log before anything is spawned."""

    run_id: str
    token: int


@dataclass(frozen=True, slots=True)
class CancelUnstarted:
    """Propose AttemptFinished with the outcome CANCELLED, because no process was started for the attempt."""

    run_id: str
    token: int
    reason: str


@dataclass(frozen=True, slots=True)
class Stop:
    """Stop the process tree of the attempt: TERM, grace period, KILL."""

    run_id: str
    token: int
    reason: str


@dataclass(frozen=True, slots=True)
class ReportReady:
    """Propose AttemptReady if the attempt is prepared."""

    run_id: str
    token: int


@dataclass(frozen=True, slots=True)
class StartPrepared:
    """Start the prepared attempt, because the barrier has opened."""

    run_id: str
    token: int


@dataclass(frozen=True, slots=True)
class JoinContest:
    """Propose `Contend`: this node takes part in the contest for a run of mode contend."""

    run_id: str


Instruction = Start | ReportStart | CancelUnstarted | Stop | ReportReady | StartPrepared | JoinContest


def decide(
    state: ClusterState, member_id: str, session: int, running: Collection[tuple[str, int]]
) -> list[Instruction]:
    """Return the instructions for this member: first for its attempts, then for runs in mode contend.

    `running` has the (run id, token) of every attempt that this process has taken on and whose end is not in the state
    yet. Include ended attempts whose report is still on its way, and those of an earlier process of the node, or they
    would be started twice.
    """
    held = _held(state, member_id, session)
    instructions: list[Instruction] = []
    for run_id, token in held.items():
        instruction = _next_instruction(state, state.runs[run_id], token, (run_id, token) in running)
        if instruction is not None:
            instructions.append(instruction)
    if has_open_session(state, member_id, session):
        superseded = [(run_id, token) for run_id, token in running if held.get(run_id) != token]
    else:  # the next session will adopt the attempts that are still live
        superseded = [key for key in running if has_ended(state, member_id, *key)]
    return [
        *instructions,
        *(Stop(run_id, token, SUPERSEDED) for run_id, token in superseded),
        *(JoinContest(run_id) for run_id in _contests_of(state, member_id, session)),
    ]


def has_ended(state: ClusterState, member_id: str, run_id: str, token: int) -> bool:
    """Return whether the state knows that this attempt of the member is over.

    After a restart, the state may be older than the attempt. A token is the index of the command that granted it.
    """
    return token <= state.index and state.live_attempts.get(member_id, {}).get(run_id) != token


def can_give_back(state: ClusterState, member_id: str, run_id: str) -> bool:
    """Return whether a stopping member may give up its unstarted attempt of the run, without getting the run again.

    Below feature level 4 the cluster cannot know that the member stops. But the next attempt avoids the member that has
    lost the last one. Each member does this only once for a run, or two stopping members would use up its attempts.
    """
    if state.members[member_id].stopping:
        return True
    run = state.runs[run_id]
    if run.member or any(each.member == member_id and each.started_ms is None for each in run.attempts[:-1]):
        return False
    return any(member.info.id != member_id for member in eligible(state, state.jobs[run.job_uid].definition))


def _held(state: ClusterState, member_id: str, session: int) -> dict[str, int]:
    """Return the tokens of this session's live attempts, keyed by run id. Return {} if the session is not open."""
    if not has_open_session(state, member_id, session):
        return {}
    # An attempt of an earlier session may run on another host, of which this one is a clone.
    live = state.live_attempts.get(member_id, {})
    return {run_id: token for run_id, token in live.items() if state.runs[run_id].attempts[-1].session == session}


def _contests_of(state: ClusterState, member_id: str, session: int) -> list[str]:
    """Return the ids of the runs in mode contend that this member is asked to contend for."""
    if not state.contests or not has_open_session(state, member_id, session):
        return []
    return [run_id for run_id, candidates in state.contests.items() if member_id in candidates]


def _next_instruction(state: ClusterState, run: Run, token: int, taken_on: bool) -> Instruction | None:
    """Return the next instruction for one live attempt. None: nothing to do."""
    attempt, definition = run.live_attempt, run.definition
    assert attempt is not None, "each run in state.live_attempts has a live attempt"
    assert definition is not None, "a run has a definition from its first attempt on"
    assert attempt.token == token, "live_attempts has the token of each attempt"
    if run.cancel_requested:
        reason = words(run.reason) or CANCELLED
        return Stop(run.id, token, reason) if taken_on else CancelUnstarted(run.id, token, reason)
    waits = at_barrier(state, run)
    if taken_on:
        return _at_barrier(run, attempt, waits)
    if waits:
        return Start(run, attempt, definition, held=True)
    if definition.guarantee is Guarantee.AT_MOST_ONCE and attempt.state is AttemptState.ASSIGNED:
        return ReportStart(run.id, token)
    return Start(run, attempt, definition)


def _at_barrier(run: Run, attempt: Attempt, waits: bool) -> Instruction | None:
    """Return the next instruction for an attempt that this node has taken on. None: nothing to do.

    `waits`: whether the attempt must wait at a barrier.
    """
    if waits:
        return ReportReady(run.id, attempt.token) if attempt.state is AttemptState.ASSIGNED else None
    return StartPrepared(run.id, attempt.token) if attempt.state is AttemptState.READY else None
