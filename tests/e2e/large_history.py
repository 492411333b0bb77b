"""Gives a stopped node a large history."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

JOBS = 100
#: The namespace of the jobs. They are named job-0 to job-99, and the cluster does not have them any more.
NAMESPACE = "past"

_ADD_RUNS = """
WITH RECURSIVE slots(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM slots WHERE n + 1 < :count)
INSERT INTO runs (job, slot_ms, name, manual, outcome, ended_ms, started_ms, attempts, exit_code, cpu_ms, peak_bytes,
  nodes, reason, flow, last_line, token, revision_number)
SELECT :job, at, '', 0, n % 50 = 7, at + 900 + n % 97, at + 20, 1, n % 50 = 7, 300 + n % 40, 9000000 + n, 'n1', '', '',
  CASE WHEN n % 50 = 7 THEN 'connection refused' ELSE '' END, n + 1, 1
FROM (SELECT n, :first_ms + n * 60000 AS at FROM slots)
"""


def fill_history(data_dir: Path, count: int) -> None:
    """Add this many runs of jobs that ran each minute, until an hour before the node's first incident.

    The node must have been stopped in order, so that it has a history file and a snapshot.
    """
    with closing(sqlite3.connect(data_dir / "history" / "runs.db")) as connection, connection:
        connection.execute("PRAGMA cache_size = -200000")
        (end_ms,) = connection.execute("SELECT MIN(at_ms) - 3600000 FROM incidents").fetchone()
        first_ms = (end_ms // 60_000 - count // JOBS - 1) * 60_000
        for number in range(min(JOBS, count)):
            names = f"0-{number}", f"{NAMESPACE}/job-{number}"
            job = connection.execute("INSERT INTO jobs (uid, key) VALUES (?, ?)", names).lastrowid
            values = {"job": job, "count": len(range(number, count, JOBS)), "first_ms": first_ms}
            connection.execute(_ADD_RUNS, values)


def count_filled(data_dir: Path) -> int:
    """Return how many runs of `fill_history` a node has. The node may be running."""
    with closing(sqlite3.connect(f"file:{data_dir / 'history' / 'runs.db'}?mode=ro", uri=True)) as connection:
        query = "SELECT COUNT(*) FROM runs WHERE job IN (SELECT id FROM jobs WHERE key LIKE ?)"
        return connection.execute(query, (f"{NAMESPACE}/%",)).fetchone()[0]
