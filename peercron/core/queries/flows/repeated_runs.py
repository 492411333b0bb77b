"""Finds the original run that `run retry --alone` repeats. The new run has no flow, so only the original names it."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import ALONE
from peercron.core.queries.runs.lookups import find_run
from peercron.core.reasons import parts_of


def repeated_run(state: ClusterState, run_id: str) -> str:
    """Return the id of the run or slot that this run repeats. Earlier tries with --alone are passed over."""
    while (run := find_run(state, run_id)) is not None and run.flow == ALONE:
        cause = parts_of(run.cause)
        if cause[:1] != ["cause_again"]:
            break
        run_id = cause[1]
    return run_id
