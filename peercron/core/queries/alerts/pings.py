"""The requests to the `ping` URLs of jobs that wait."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import PingSignal


def pending_pings(state: ClusterState, signal: PingSignal | None) -> dict[str, str]:
    """Return the state's table of job uid -> run id for a signal. None: for successes."""
    if signal is None:
        return state.pings
    return state.start_pings if signal is PingSignal.START else state.failure_pings
