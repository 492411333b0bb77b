"""Attempts whose processes may still run, or whose result came after they had been declared lost."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import GENERATION_SHIFT
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.runs import LIVE_ATTEMPT_STATES, Attempt, AttemptState, Run, RunState, Shard
from peercron.core.queries.nodes.member_names_and_sessions import has_open_session, node_of
from peercron.core.queries.runs.lookups import find_run, packed_runs_of
from peercron.core.reasons import coded
from peercron.core.reconciler.lost_after import DEFAULT_MS, first_lost_after_ms

# Disconnected attempts: live attempts whose session has ended. Their processes may still run.
#
# An attempt stays disconnected until a new session of its node adopts it, or until its `lost_after` is over.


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
    """Return how many attempts must end before any restore. For inherited ones, `node.restores` decides."""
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


# After a recovery or a restore, members of the old cluster may still run attempts that this cluster does not know.
#
# These attempts were granted so recently that they have only their first `lost_after`, and outlive the old cluster by
# that time. So a run that could overlap with one of them waits for that time.

#: `ClusterState.took_over_ms` from a recovery until its first command, because a recovery has no time of its own.
NOT_YET: Final = -1
#: The wait is this many percent of a `lost_after`, because clocks differ in speed.
WAIT_PERCENT: Final = 102


def unknown_attempts_end_ms(state: ClusterState, job: Job, run: Run) -> int:
    """Return until when the run must wait for unknown attempts. 0: it need not wait."""
    since_ms, definition = state.took_over_ms, run.definition or job.definition
    if since_ms <= 0 or run.parent or definition.workers:  # for workers, see `apply.restores.awaited_workers`
        return 0
    if run.attempts and (run.attempts[-1].finished_ms or 0) >= since_ms:
        return 0  # this cluster has seen the end of its last attempt
    if definition.lock or definition.pool:  # the attempt of any other job may hold these
        value_ms = DEFAULT_MS
    elif (run.created_ms if run.manual else run.slot_ms) < since_ms:
        value_ms = min(DEFAULT_MS, first_lost_after_ms(run, definition))
    else:
        return 0
    end_ms = since_ms + value_ms * WAIT_PERCENT // 100
    return end_ms if end_ms > state.now_ms else 0


# Results that nodes have reported after their attempts had been declared lost.
#
# Such a result changes no outcome, because others may have acted on the loss. But it shows that the work is done.

_CODE: Final = "late_result"
_SUCCEEDED: Final = coded(_CODE, AttemptState.SUCCEEDED.value)


def late_result(attempts: Sequence[Attempt]) -> str:
    """Return the late result of the last attempt, as a reason. Empty: there is none."""
    return attempts[-1].note if attempts else ""


def has_succeeded_late(attempts: Sequence[Attempt]) -> bool:
    """Return whether the last attempt was declared lost, and has then reported its success."""
    return late_result(attempts) == _SUCCEEDED


def has_run_succeeded_late(state: ClusterState, run_id: str) -> bool:
    """Return whether a run is kept, is no success, and has succeeded late.

    A repair asks this for each step of a flow. So an ended run is unpacked only if its bytes name a late result.
    """
    packed = list(packed_runs_of(state, run_id))
    if packed and run_id not in state.runs and not any(_CODE.encode() in each for each in packed):
        return False
    run = find_run(state, run_id)
    return run is not None and run.state is not RunState.SUCCEEDED and has_succeeded_late(run.attempts)


def is_shard_done(shard: Shard, level: int) -> bool:
    """Return whether a retry of the failed shards leaves out this shard."""
    return shard.state is RunState.SUCCEEDED or (level in rules.LATE_SUCCESS and has_succeeded_late(shard.attempts))
