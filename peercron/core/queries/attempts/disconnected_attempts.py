"""Disconnected attempts: live attempts whose session has ended. Their processes may still run.

An attempt stays disconnected until a new session of its node adopts it, or until its `lost_after` is over.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import GENERATION_SHIFT
from peercron.core.model.jobs import Definition
from peercron.core.model.runs import LIVE_ATTEMPT_STATES, Attempt, Run
from peercron.core.queries.nodes.member_names_and_sessions import has_open_session, node_of


def is_disconnected(state: ClusterState, attempt: Attempt) -> bool:
    """Return whether the attempt is live although its session is not open."""
    is_on_node = attempt.state in LIVE_ATTEMPT_STATES and not attempt.scheduler
    return is_on_node and not has_open_session(state, attempt.member, attempt.session)


def is_only_member(state: ClusterState, member_id: str) -> bool:
    """Return whether the cluster has no other member. Then no other node can give this member's work away."""
    return len(state.seats) == 1 and member_id in state.seats


def is_of_old_cluster(state: ClusterState, attempt: Attempt) -> bool:
    """Return whether the attempt began before the last recovery or restore, so that writes about it may be missing."""
    return state.level in rules.OLD_CLUSTER and attempt.token < (state.takeover_generation - 1) << GENERATION_SHIFT


def inherited_tokens(state: ClusterState) -> set[int]:
    """Return the tokens of the attempts that a restore has brought, and that are disconnected ever since."""
    if not state.restored_attempts:
        return set()
    known = state.restored_attempts
    return {attempt.token for _, attempt in all_disconnected(state) if known.get(attempt.token) == attempt.session}


def attempts_before_restore(state: ClusterState) -> int:
    """Return how many attempts must end before any restore. For inherited ones, `node.restores.snapshot_restore` decides."""
    return sum(map(len, state.live_attempts.values())) - len(inherited_tokens(state))


def waits_for_workers(state: ClusterState, definition: Definition) -> bool:
    """Return whether the job must wait, because a worker may still run it, or hold its lock or a place of its pool."""
    return bool(state.awaited_grace_ms and (definition.workers or definition.lock or definition.pool))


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
