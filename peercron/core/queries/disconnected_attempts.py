"""Disconnected attempts: live attempts whose session has ended. Their processes may still run.

An attempt stays disconnected until a new session of its node adopts it, or until its `lost_after` is over.
"""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import LIVE_ATTEMPT_STATES, Attempt, Run
from peercron.core.queries.member_names_and_sessions import has_open_session, node_of

#: From this feature level on, an attempt can outlive its session.
LOST_AFTER_LEVEL = 4


def is_disconnected(state: ClusterState, attempt: Attempt) -> bool:
    """Return whether the attempt is live although its session is not open."""
    is_on_node = attempt.state in LIVE_ATTEMPT_STATES and not attempt.scheduler
    return is_on_node and not has_open_session(state, attempt.member, attempt.session)


def disconnected_on(state: ClusterState, member_id: str) -> list[tuple[Run, Attempt]]:
    """Return the member's disconnected attempts, each with its run or shard, in the order of their grants."""
    runs = [state.runs[run_id] for run_id in state.live_attempts.get(member_id, ())]
    return [(run, run.attempts[-1]) for run in runs if is_disconnected(state, run.attempts[-1])]


def all_disconnected(state: ClusterState) -> list[tuple[Run, Attempt]]:
    """Return the disconnected attempts of all members, each with its run or shard."""
    return [each for member_id in state.live_attempts for each in disconnected_on(state, member_id)]


def moves_at_ms(state: ClusterState, attempt: Attempt, lease_ms: int = 0) -> int:
    """Estimate when a disconnected attempt will be lost, in the time of the cluster.

    The leader waits for `lease_ms` and the attempt's `lost_after`, on its own clock. A new leader starts this count
    again, so the returned instant can lie in the past.
    """
    member = node_of(state, attempt.member)
    ended_ms = member.expired_ms if member.session == attempt.session else None
    return (member.opened_ms if ended_ms is None else ended_ms) + lease_ms + attempt.lost_after_ms
