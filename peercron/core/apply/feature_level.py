"""Raising the feature level of the cluster."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.coordination.shared_state import forget_changes
from peercron.core.apply.flows.unrepaired import adopt_flows
from peercron.core.apply.pools.pool_queues import rank_waiting_runs
from peercron.core.apply.slots.earlier_repairs import adopt_repairs
from peercron.core.cluster_state import ClusterState


def raise_level(state: ClusterState) -> None:
    """Raise the level to the highest one that every member supports.

    Call this as the last step of opening a session or of changing the Raft configuration. Members that are offline
    count as well, because they will apply the same log later.
    """
    belonging = state.seats or state.members
    levels = [state.members[member_id].info.level for member_id in belonging if member_id in state.members]
    if levels and len(levels) == len(belonging):
        before, state.level = state.level, max(state.level, min(levels))
        if state.level > before:
            state.record_event("cluster", "level_raised", "", level=state.level)
        if before not in rules.POOL_ORDER and state.level in rules.POOL_ORDER:
            rank_waiting_runs(state)
        if before not in rules.REPAIRS and state.level in rules.REPAIRS:
            adopt_repairs(state)
        if before not in rules.UNREPAIRED_FLOWS and state.level in rules.UNREPAIRED_FLOWS:
            adopt_flows(state)
        if before not in rules.KEY_CHANGES:
            # Until now, the cluster has recorded no changes of keys. So a watcher that resumes from an index of
            # that time must list the keys again.
            forget_changes(state)
