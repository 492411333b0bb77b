"""Keeps the history file within its age limit and its size limit.

If the file is too large, the jobs with the most rows lose their oldest rows.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Mapping
from typing import Final

from peercron.node.history.limits import TRIMMED_SHARE

#: Maximum number of rows that one transaction deletes.
_ROWS: Final = 10_000
_ROUNDS_MAX: Final = 5


def trim_by_age(connection: sqlite3.Connection, before_ms: int, own_before_ms: Mapping[int, int]) -> int:
    """Delete everything that ended before `before_ms`. Returns the number of deleted runs.

    A job with its own `keep.history` has its own cutoff instead of `before_ms`. `own_before_ms` maps the id of each
    such job (in the table `jobs`) to that cutoff.
    """
    own = json.dumps([*own_before_ms])
    condition = "ended_ms < ? AND job NOT IN (SELECT value FROM json_each(?)) ORDER BY ended_ms"
    deleted = _delete_where(connection, condition, before_ms, own)
    if deleted:
        connection.execute("INSERT OR REPLACE INTO about VALUES ('dropped_ms', ?)", (before_ms,))
    for job, job_before_ms in own_before_ms.items():
        if found := _delete_where(connection, "job = ? AND ended_ms < ?", job, job_before_ms):
            connection.execute("UPDATE jobs SET dropped_ms = MAX(dropped_ms, ?) WHERE id = ?", (job_before_ms, job))
            deleted += found
    connection.execute("DELETE FROM incidents WHERE at_ms < ?", (before_ms,))
    connection.execute("DELETE FROM gaps WHERE through_ms < ?", (min([before_ms, *own_before_ms.values()]),))
    if deleted:
        _delete_jobs_without_runs(connection)
    return deleted


def _delete_where(connection: sqlite3.Connection, condition: str, *values: int | str) -> int:
    """Delete the runs that fulfil a condition, in transactions of at most _ROWS. Returns the number of deleted runs."""
    deleted = 0
    while True:
        found = connection.execute(
            f"DELETE FROM runs WHERE (job, slot_ms, name) IN (SELECT job, slot_ms, name FROM runs WHERE {condition}"  # noqa: S608
            " LIMIT ?)",
            (*values, _ROWS),
        ).rowcount
        deleted += found
        if found < _ROWS:
            return deleted


def trim_by_size(connection: sqlite3.Connection, bytes_max: int) -> int:
    """Delete the oldest rows of the jobs with the most rows, until the data fits into `bytes_max`.

    Returns the number of deleted rows.
    """
    deleted = 0
    for _ in range(_ROUNDS_MAX):  # the first round frees less than computed, because pages stay partly full
        used = used_bytes(connection)
        if used <= bytes_max:
            break
        deleted += _delete_share(connection, 1 - TRIMMED_SHARE * bytes_max / used)
    if deleted:
        _delete_jobs_without_runs(connection)
        # Freed pages are used again for new rows. The file system gets them back only if the file is larger than its
        # limit.
        pages, page_bytes = (connection.execute(f"PRAGMA {name}").fetchone()[0] for name in ("page_count", "page_size"))
        if pages * page_bytes > bytes_max:
            connection.execute(f"PRAGMA incremental_vacuum({pages - bytes_max // page_bytes})").fetchall()
    return deleted


def _delete_share(connection: sqlite3.Connection, share: float) -> int:
    """Delete this share of all rows: the oldest rows of the jobs with the most rows."""
    counts = dict(connection.execute("SELECT job, COUNT(*) FROM runs GROUP BY job"))
    level = _level(sorted(counts.values(), reverse=True), int(sum(counts.values()) * share) + 1)
    deleted = 0
    for job, count in counts.items():
        if count > level:
            deleted += _delete_oldest(connection, job, count - level)
    return deleted


def used_bytes(connection: sqlite3.Connection) -> int:
    """Return how many bytes of the file hold data."""
    (pages,), (free,), (page_bytes,) = (
        connection.execute(f"PRAGMA {name}").fetchone() for name in ("page_count", "freelist_count", "page_size")
    )
    used: int = (pages - free) * page_bytes
    return used


def _level(counts: list[int], excess: int) -> int:
    """Return the highest cap on rows per job that deletes at least `excess` rows in total.

    `counts` has the number of rows of each job, the largest first. In the example, a cap of 35 deletes 65 + 5 + 0 rows.

    >>> _level([100, 40, 10], 70)
    35
    """
    taken = 0
    for place, count in enumerate(counts, 1):
        smaller = counts[place] if place < len(counts) else 0
        if taken + place * (count - smaller) >= excess:
            return count - -(-(excess - taken) // place)
        taken += place * (count - smaller)
    return 0


def _delete_oldest(connection: sqlite3.Connection, job: int, excess: int) -> int:
    """Delete the `excess` oldest rows of a job, and store the newest deleted slot as its `dropped_ms`."""
    deleted = 0
    while deleted < excess:
        most = min(_ROWS, excess - deleted)
        last = connection.execute(
            "SELECT slot_ms, name FROM runs WHERE job = ? ORDER BY slot_ms, name LIMIT 1 OFFSET ?", (job, most - 1)
        ).fetchone()
        if last is None:
            break
        deleted += connection.execute(
            "DELETE FROM runs WHERE job = ? AND (slot_ms, name) <= (?, ?)", (job, *last)
        ).rowcount
        connection.execute("UPDATE jobs SET dropped_ms = MAX(dropped_ms, ?) WHERE id = ?", (last[0], job))
    return deleted


def _delete_jobs_without_runs(connection: sqlite3.Connection) -> None:
    """Delete the jobs that have no runs left, except those that queries still need.

    `dropped_ms` is the instant up to which runs were deleted. Queries read it to report these runs as missing. So a job
    is kept if its `dropped_ms` is later than the `dropped_ms` of the whole file, which is in the table `about`.
    """
    connection.execute(
        "DELETE FROM jobs WHERE NOT EXISTS (SELECT 1 FROM runs WHERE runs.job = jobs.id)"
        " AND dropped_ms <= (SELECT COALESCE(MAX(value), 0) FROM about WHERE key = 'dropped_ms')"
    )
