"""Names the members for which the feature level of a cluster waits."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.feature_level import missing_seats
from peercron.system.service_steps import RESTART, advised


def with_missing_members(state: ClusterState, refusal: str) -> str:
    """Return the sentence that refuses a feature, with the addresses of the members for which the level waits."""
    addresses = " and at ".join(seat.address for seat in missing_seats(state))
    if not addresses:
        return refusal
    return advised(f"{refusal}; start the missing member at {addresses}, or remove it", RESTART.of("member"))
