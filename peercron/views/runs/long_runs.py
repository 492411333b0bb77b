"""Live runs that have been running for a long time, and whether that is unusual for their job."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Protocol

from peercron.core.cluster_state import ClusterState
from peercron.core.model.runs import Run
from peercron.core.queries.flows.packed_flows import start_of_run

#: A run is too long if its duration exceeds both LONG_MS_MIN and `LONG_FACTOR * longest`, where `longest` is the
#: longest duration of the job's recent successful runs.
LONG_FACTOR: Final = 2
LONG_MS_MIN: Final = 60_000


class Usual(Protocol):
    """How long the last successful runs of a job have taken."""

    @property
    def median_ms(self) -> int: ...
    @property
    def longest_ms(self) -> int: ...


def longest_running(state: ClusterState, run_ids: Iterable[str], limit: int) -> list[Run]:
    """Return those of these runs that are live and have been running for the longest time, at most `limit`."""
    live = [state.runs[run_id] for run_id in run_ids if run_id in state.runs]
    started = [run for run in live if not run.parent and (run.attempts or run.shards)]
    return sorted(started, key=lambda run: started_ms(state, run))[:limit]


def started_ms(state: ClusterState, run: Run) -> int:
    """Return when a run got its first attempt, or else when it was created."""
    granted_ms = start_of_run(state, run)
    return run.created_ms if granted_ms is None else granted_ms


def is_too_long(took_ms: int, usual: Usual | None) -> bool:
    """Return whether a run takes much longer than the recent successful runs of its job."""
    return usual is not None and took_ms > max(LONG_MS_MIN, LONG_FACTOR * usual.longest_ms)
