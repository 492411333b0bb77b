"""Counts the runs of each revision of a job."""

from __future__ import annotations

import sqlite3
from typing import Final, NamedTuple

from peercron.core.model.runs import RunState
from peercron.node.history.schema import OUTCOMES

_FAILED: Final = tuple(OUTCOMES.index(state) for state in (RunState.FAILED, RunState.TIMED_OUT, RunState.LOST))


class RunCounts(NamedTuple):
    runs: int
    #: Runs that failed, timed out or were lost.
    failed: int


def count_runs_by_revision(connection: sqlite3.Connection, key: str, uid: str) -> dict[int, RunCounts]:
    """Return the ended runs of a job by the number of their revision. Runs of an unknown revision are left out."""
    found = connection.execute(
        "SELECT revision_number, COUNT(*), SUM(outcome IN (?, ?, ?)) FROM jobs CROSS JOIN runs ON job = jobs.id"
        " WHERE key = ? AND uid = ? AND revision_number > 0 GROUP BY revision_number",
        (*_FAILED, key, uid),
    )
    return {number: RunCounts(runs, failed) for number, runs, failed in found}
