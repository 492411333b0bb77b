"""Pauses of a job and of the whole cluster: how long they last."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState


def paused_until_ms(state: ClusterState, now_ms: int) -> int:
    """Return the instant up to which the cluster has been paused, or 0 if it never was.

    A pause ends at `pause_end_ms`, even if no leader has resumed the cluster yet.
    """
    return min(now_ms, state.pause_end_ms or now_ms) if state.paused else state.paused_through_ms


def shown_end_ms(pause_end_ms: int) -> int:
    """Return the end of a pause as people gave it.

    A pause until an instant ends 1 ms before it, so that a slot at this instant runs.

    >>> shown_end_ms(59_999), shown_end_ms(60_250)
    (60000, 60250)
    """
    return pause_end_ms + (pause_end_ms % 1_000 == 999)
