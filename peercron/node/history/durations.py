"""The durations of one job's runs in a period, summed up in steps for a chart."""

from __future__ import annotations

import sqlite3
from typing import Final, NamedTuple

from peercron.core.model.runs import RunState
from peercron.node.history.schema import OUTCOMES, UNSERVED

_FAILURES: Final = (RunState.FAILED, RunState.TIMED_OUT, RunState.LOST, RunState.MISSED)
_IS_FAILED: Final = f"outcome IN ({', '.join(str(OUTCOMES.index(state)) for state in _FAILURES)}, {UNSERVED})"
_TOOK: Final = "MAX(0, ended_ms - started_ms)"
_ROWS: Final = "FROM jobs CROSS JOIN runs ON job = jobs.id WHERE key = :key AND slot_ms BETWEEN :since AND :until"
#: With a single MAX, SQLite takes the plain columns from the row that has the maximum.
_STEPS: Final = f"""
SELECT slot_ms / :step * :step AS at, uid || '/' || IIF(name = '', slot_ms, name), slot_ms, outcome, {_TOOK},
  COUNT(*), SUM({_IS_FAILED}), MAX(({_IS_FAILED}) * (1 << 50) + (outcome = 0) * (1 << 49) + IFNULL({_TOOK}, -1))
{_ROWS} GROUP BY at ORDER BY at
"""


class Step(NamedTuple):
    """The slots of one step. The run is the longest failure, or else the longest success."""

    at_ms: int
    run_id: str
    slot_ms: int
    outcome: RunState
    took_ms: int | None
    slots: int
    failed: int


class Durations(NamedTuple):
    steps: list[Step]
    succeeded: int
    #: Durations of the successful runs. None: none is known.
    median_ms: int | None
    p95_ms: int | None
    longest_ms: int | None
    #: The most that one run has used. None: not measured.
    cpu_ms: int | None
    peak_bytes: int | None


def durations_of_job(connection: sqlite3.Connection, key: str, since_ms: int, until_ms: int, step_ms: int) -> Durations:
    """Return the durations of the runs whose slots lie between two instants."""
    values = {"key": key, "since": since_ms, "until": until_ms, "step": step_ms}
    steps = [
        Step(
            at_ms,
            run_id,
            slot_ms,
            RunState.MISSED if outcome == UNSERVED else OUTCOMES[outcome],
            took_ms,
            slots,
            failed,
        )
        for at_ms, run_id, slot_ms, outcome, took_ms, slots, failed, _ in connection.execute(_STEPS, values)
    ]
    succeeded, timed, cpu_ms, peak_bytes = connection.execute(
        f"SELECT TOTAL(outcome = 0), TOTAL(outcome = 0 AND started_ms NOT NULL), MAX(cpu_ms), MAX(peak_bytes) {_ROWS}",
        values,
    ).fetchone()

    def percentile(percent: int) -> int | None:
        query = f"SELECT {_TOOK} {_ROWS} AND outcome = 0 AND started_ms NOT NULL ORDER BY 1 DESC LIMIT 1 OFFSET :longer"
        found = connection.execute(query, values | {"longer": int(timed) * (100 - percent) // 100}).fetchone()
        return None if found is None else int(found[0])

    return Durations(steps, int(succeeded), percentile(50), percentile(95), percentile(100), cpu_ms, peak_bytes)
