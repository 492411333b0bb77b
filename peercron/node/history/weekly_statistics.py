"""Computes the runs, failures and durations of a job in each week."""

from __future__ import annotations

import sqlite3
from typing import Final, NamedTuple

from peercron.core.model.runs import RunState
from peercron.node.history.schema import OUTCOMES, UNSERVED

WEEK_MS: Final = 7 * 86_400_000
#: 1 January 1970 was a Thursday. Weeks begin on Monday, 00:00 UTC.
FIRST_MONDAY_MS: Final = 4 * 86_400_000
_FAILED: Final = ", ".join(str(OUTCOMES.index(each)) for each in (RunState.FAILED, RunState.TIMED_OUT, RunState.LOST))
_MISSED: Final = f"{OUTCOMES.index(RunState.MISSED)}, {UNSERVED}"
_TIMED: Final = "outcome = 0 AND started_ms IS NOT NULL"
#: The percentiles of a week are computed from at most about this many successful runs. If there are more, a sample is
#: used.
SAMPLE: Final = 10_000
#: Runs are picked for the sample by a hash of their slot, so that the sample covers the whole week. This is the
#: multiplier of that hash.
_SPREAD: Final = 40_503
_OF_JOB: Final = "job IN (SELECT id FROM jobs WHERE key = ?) AND slot_ms BETWEEN ? AND ?"


class Week(NamedTuple):
    """One week of a job.

    The durations and `cpu_ms` (an average) cover only successful runs. A field is None if no run of that week has a
    measurement for it.
    """

    monday_ms: int
    runs: int
    failed: int
    missed: int
    median_ms: int | None
    p95_ms: int | None
    longest_ms: int | None
    cpu_ms: int | None
    peak_bytes: int | None


def monday_before(at_ms: int) -> int:
    """Return the start of the week in which this instant lies.

    >>> monday_before(1_798_000_000_000)
    1797811200000
    """
    return at_ms - (at_ms - FIRST_MONDAY_MS) % WEEK_MS


def weeks_of_job(connection: sqlite3.Connection, key: str, since_ms: int, until_ms: int) -> list[Week]:
    """Return the weeks in which the job had slots, the newest first. A run belongs to the week of its slot."""
    rows = connection.execute(
        f"SELECT (slot_ms - {FIRST_MONDAY_MS}) / {WEEK_MS} AS week, SUM(attempts > 0), SUM(outcome IN ({_FAILED})),"  # noqa: S608
        f" SUM(outcome IN ({_MISSED})), SUM({_TIMED}), MAX(CASE WHEN outcome = 0 THEN ended_ms - started_ms END),"
        f" AVG(CASE WHEN outcome = 0 THEN cpu_ms END), MAX(peak_bytes)"
        f" FROM runs WHERE {_OF_JOB} GROUP BY week ORDER BY week DESC",
        (key, since_ms, until_ms),
    ).fetchall()
    weeks = []
    for number, runs, failed, missed, timed, longest_ms, cpu_ms, peak_bytes in rows:
        monday_ms = FIRST_MONDAY_MS + number * WEEK_MS
        span = (max(since_ms, monday_ms), min(until_ms, monday_ms + WEEK_MS - 1))
        median_ms, p95_ms = _percentiles(connection, key, *span, timed) if timed else (None, None)
        cpu = None if cpu_ms is None else round(cpu_ms)
        weeks.append(Week(monday_ms, runs, failed, missed, median_ms, p95_ms, longest_ms, cpu, peak_bytes))
    return weeks


def _percentiles(
    connection: sqlite3.Connection, key: str, since_ms: int, until_ms: int, count: int
) -> tuple[int | None, int | None]:
    """Return median and 95th percentile of the durations of `count` successful runs, or of a sample of them."""
    share = -(-count // SAMPLE)
    chosen = f" AND (slot_ms / 1000 * {_SPREAD} >> 16) % {share} = 0" if share > 1 else ""
    found = connection.execute(
        f"SELECT ended_ms - started_ms AS took FROM runs WHERE {_OF_JOB} AND {_TIMED}{chosen} ORDER BY took",  # noqa: S608
        (key, since_ms, until_ms),
    )
    durations = [took for (took,) in found]
    if not durations:
        return None, None
    return durations[(len(durations) - 1) // 2], durations[-(-len(durations) * 95 // 100) - 1]
