"""Assignments: the few facts of the state from which a node decides which attempts it starts and stops."""

from __future__ import annotations

from typing import NamedTuple

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Guarantee
from peercron.core.model.runs import Attempt, AttemptState, Run
from peercron.core.placement.shard_actions import at_barrier
from peercron.core.queries.nodes.member_names_and_sessions import has_open_session, node_of
from peercron.core.queries.pools.capacity import is_repeatable_call
from peercron.core.reasons import words
from peercron.core.reconciler.lost_after import LostAfterRange, lost_after_range

CANCELLED = "cancelled"


class Assignment(NamedTuple):
    """A live attempt that belongs to a node's session."""

    run_id: str
    token: int
    state: AttemptState
    guarantee: Guarantee
    #: Why the attempt must stop. Empty: its run is not cancelled.
    cancel_reason: str
    #: True: the attempt must wait at a barrier for the other shards of its run.
    waits: bool


class AttemptTerms(NamedTuple):
    """The facts about a live attempt that its node needs to report and to extend it."""

    #: The committed `lost_after`, and the values that the node may ask for.
    lost_after_ms: int
    wanted: LostAfterRange
    #: None: the state has no start yet.
    started_ms: int | None
    #: True: it is an HTTP or TCP call that is made again if it is lost.
    is_repeatable_call: bool


class Assignments(NamedTuple):
    """All that the state at `state_index` asks of one session of a node."""

    state_index: int
    attempts: tuple[Assignment, ...] = ()
    #: Ids of the runs in mode contend that the node is asked to contend for.
    contests: tuple[str, ...] = ()
    #: None while the session is open. Otherwise the (run id, token) of the node's live attempts, which its next session
    #: will adopt.
    to_adopt: frozenset[tuple[str, int]] | None = None


class AttemptRows(NamedTuple):
    """An attempt with its run and its definition."""

    run: Run
    attempt: Attempt
    definition: Definition


def assignments(state: ClusterState, member_id: str, session: int) -> Assignments:
    """Return the assignments of a session. A session that is not open gets no attempts and no contests."""
    is_open = has_open_session(state, member_id, session)
    return Assignments(
        state.index,
        tuple([_assignment(state, run_id, token) for run_id, token in _held(state, member_id, session).items()]),
        tuple([run_id for run_id, candidates in state.contests.items() if is_open and member_id in candidates]),
        None if is_open else frozenset(state.live_attempts.get(member_id, {}).items()),
    )


def attempt_rows(state: ClusterState, run_id: str) -> AttemptRows:
    """Return the rows of a run's live attempt. The run must have one."""
    run = state.runs[run_id]
    attempt, definition = run.live_attempt, run.definition
    assert attempt is not None, "each run in state.live_attempts has a live attempt"
    assert definition is not None, "a run has a definition from its first attempt on"
    return AttemptRows(run, attempt, definition)


def attempt_terms(state: ClusterState, run: Run) -> AttemptTerms:
    """Return the terms of a run's live attempt."""
    attempt = run.attempts[-1]
    return AttemptTerms(
        attempt.lost_after_ms, lost_after_range(state, run), attempt.started_ms, is_repeatable_call(run)
    )


def is_stopping(state: ClusterState, node_id: str) -> bool:
    """Return whether the node's session is marked as stopping."""
    return node_of(state, node_id).stopping


def _held(state: ClusterState, member_id: str, session: int) -> dict[str, int]:
    """Return the tokens of this session's live attempts, keyed by run id. Return {} if the session is not open."""
    if not has_open_session(state, member_id, session):
        return {}
    # An attempt of an earlier session may run on another host, of which this one is a clone.
    live = state.live_attempts.get(member_id, {})
    return {run_id: token for run_id, token in live.items() if state.runs[run_id].attempts[-1].session == session}


def _assignment(state: ClusterState, run_id: str, token: int) -> Assignment:
    run = state.runs[run_id]
    attempt, definition = run.attempts[-1], run.definition
    assert definition is not None, "a run has a definition from its first attempt on"
    assert attempt.token == token, "live_attempts has the token of each attempt"
    cancel_reason = (words(run.reason) or CANCELLED) if run.cancel_requested else ""
    return Assignment(run_id, token, attempt.state, definition.guarantee, cancel_reason, at_barrier(state, run))
