"""Counts how often each node has lost attempts whose work then had to begin again."""

from __future__ import annotations

from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.model.placement_history import Interruptions, Wellness
from peercron.core.model.runs import AttemptState, Run
from peercron.core.queries.alerts.stalled_jobs import is_running_service
from peercron.core.queries.attempts.repeated_runs import attempts_at_same_work, has_begun
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.reasons.outcomes import outcome_code
from peercron.core.row_copies import replace

#: Losses within this time are one interruption: a node that stalls may get a run back, and lose it again at once.
SAME_INTERRUPTION_MS: Final = 5_000


def note_next_attempt(state: ClusterState, run: Run) -> None:
    """Count an interruption if the run's next attempt follows a lost one. `run`: its row without the next attempt."""
    earlier = attempts_at_same_work(state, run, run.definition)
    if not earlier or earlier[-1].state is not AttemptState.LOST or state.level not in rules.INTERRUPTIONS:
        return
    lost, now_ms = earlier[-1], state.now_ms
    node, code = find_node(state, lost.member), outcome_code(lost.state, lost.reason)
    whole = state.runs.get(run.parent, run)
    if node is None or code == "restored_over" or has_begun(lost, whole, run.definition) is False:
        return
    if code == "node_stopped" and is_running_service(state, state.jobs[run.job_uid]):
        return  # a service never ends, so each deployment must stop it
    wellness = state.wellness.get(lost.member, Wellness(node.opened_ms))
    before, counted = wellness.interruptions, Interruptions(1, now_ms, now_ms, run.parent or run.id, lost.reason)
    if before is not None and before.is_recent(now_ms):
        # A dead host loses its attempts at different times, each after its own `lost_after`. They count as one
        # interruption, because all of them were assigned before the first loss.
        if lost.assigned_ms < before.last_ms or now_ms - before.last_ms < SAME_INTERRUPTION_MS:
            return
        counted = replace(counted, count=before.count + 1, since_ms=before.since_ms)
    state.wellness[lost.member] = replace(wellness, interruptions=counted)
