"""Keeps the history file and its audit log within their limits of age and size.

If the file is too large, the audit log and the incidents first shrink to their shares. Then the jobs with the most rows
lose their oldest rows. The work has bounded steps. It can be given up after each, and a later call does the rest.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from peercron.node.history.audit_table import WITH_DETAILS, Deleted, note_deleted, raise_note
from peercron.node.history.limits import (
    AUDIT_EMPTY_BYTES,
    AUDIT_SHARE_MAX,
    INCIDENTS_SHARE_MAX,
    PAGES_PER_TRIM_MAX,
    ROWS_PER_TRIM_MAX,
    TRIMMED_SHARE,
)
from peercron.node.history.schema import transaction

_ROUNDS_MAX: Final = 5
_NOTE_DROPPED: Final = "UPDATE jobs SET dropped_ms = MAX(dropped_ms, ?) WHERE id = ?"
#: How long the write-ahead log waits for queries to end before it is emptied, and how long other statements wait.
_CHECKPOINT_MS, _BUSY_MS = 200, 5_000

#: Called after each step. It may raise Unfinished.
AfterStep = Callable[[], None]


class Unfinished(Exception):
    """The trimming has stopped between two steps, and must be repeated soon."""


def _go_on() -> None:
    """Never stop."""


def trim_by_age(
    connection: sqlite3.Connection, before_ms: int, own_before_ms: Mapping[int, int], after_step: AfterStep = _go_on
) -> int:
    """Delete the runs, incidents and gaps that ended before `before_ms`. Returns the number of deleted runs.

    A job with its own `keep.history` has its own cutoff instead of `before_ms`. `own_before_ms` maps the id of each
    such job (in the table `jobs`) to that cutoff.
    """
    own = json.dumps([*own_before_ms])
    condition = "ended_ms < ? AND job NOT IN (SELECT value FROM json_each(?)) ORDER BY ended_ms"
    deleted = _delete_where(connection, condition, (before_ms, own), None, before_ms, after_step)
    for job, job_ms in own_before_ms.items():
        deleted += _delete_where(connection, "job = ? AND ended_ms < ?", (job, job_ms), job, job_ms, after_step)
    connection.execute("DELETE FROM incidents WHERE at_ms < ?", (before_ms,))
    connection.execute("DELETE FROM gaps WHERE through_ms < ?", (min([before_ms, *own_before_ms.values()]),))
    if deleted:
        _delete_jobs_without_runs(connection)
    return deleted


def _delete_where(
    connection: sqlite3.Connection,
    condition: str,
    values: tuple[int | str, ...],
    job: int | None,
    dropped_ms: int,
    after_step: AfterStep,
) -> int:
    """Delete the runs that fulfil a condition, and return their number. Note `dropped_ms` for the job, or for all."""
    deleted = 0
    while True:
        with transaction(connection):
            found = connection.execute(
                f"DELETE FROM runs WHERE (job, slot_ms, name) IN (SELECT job, slot_ms, name FROM runs WHERE {condition}"  # noqa: S608
                " LIMIT ?)",
                (*values, ROWS_PER_TRIM_MAX),
            ).rowcount
            if found and job is None:
                raise_note(connection, "dropped_ms", dropped_ms)
            elif found:
                connection.execute(_NOTE_DROPPED, (dropped_ms, job))
        deleted += found
        if found < ROWS_PER_TRIM_MAX:
            return deleted
        after_step()


def trim_by_size(connection: sqlite3.Connection, bytes_max: int, after_step: AfterStep = _go_on) -> int:
    """Delete rows until the data fits into `bytes_max`. Returns the number of deleted runs."""
    if used_bytes(connection) <= bytes_max:
        return 0
    for _ in shrink_entries(connection, int(AUDIT_SHARE_MAX * bytes_max) - AUDIT_EMPTY_BYTES):
        after_step()
    _shrink_incidents(connection, int(INCIDENTS_SHARE_MAX * bytes_max), after_step)
    deleted, enough = 0, TRIMMED_SHARE * bytes_max
    for _ in range(_ROUNDS_MAX):  # the first round frees less than computed, because pages stay partly full
        used = used_bytes(connection)
        if used <= (bytes_max if deleted else enough):
            break
        deleted += _delete_share(connection, 1 - enough / used, after_step)
    if deleted:
        _delete_jobs_without_runs(connection)
    return deleted


def release_pages(connection: sqlite3.Connection, bytes_max: int, after_step: AfterStep = _go_on) -> None:
    """Give free pages back to the file system until the file fits into `bytes_max`, and empty the write-ahead log.

    The other free pages stay, for new rows. Raises Unfinished if a query still needs the old pages.
    """
    pages, free, page_bytes = _pages(connection)
    for left in range(min(free, pages - bytes_max // page_bytes), 0, -PAGES_PER_TRIM_MAX):
        # The statement frees one page for each row that is fetched, and `execute` of Python 3.11 fetches only one.
        connection.executescript(f"PRAGMA incremental_vacuum({min(left, PAGES_PER_TRIM_MAX)})")
        after_step()
    connection.execute(f"PRAGMA busy_timeout = {_CHECKPOINT_MS}")
    try:
        is_busy, _, _ = connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
    finally:
        connection.execute(f"PRAGMA busy_timeout = {_BUSY_MS}")
    if is_busy:
        raise Unfinished


def _shrink_incidents(connection: sqlite3.Connection, bytes_max: int, after_step: AfterStep) -> None:
    """Delete the oldest incidents until the rest takes about `bytes_max`."""
    count, size = connection.execute(
        "SELECT COUNT(*), TOTAL(length(kind || what || name) + 20) FROM incidents"
    ).fetchone()
    for left in range(int(count * (1 - bytes_max / size)) if count else 0, 0, -ROWS_PER_TRIM_MAX):
        connection.execute(
            "DELETE FROM incidents WHERE at_ms <= (SELECT at_ms FROM incidents ORDER BY at_ms LIMIT 1 OFFSET ?)",
            (min(left, ROWS_PER_TRIM_MAX) - 1,),
        )
        after_step()


def _delete_share(connection: sqlite3.Connection, share: float, after_step: AfterStep) -> int:
    """Delete this share of all rows: the oldest rows of the jobs with the most rows."""
    counts = dict(connection.execute("SELECT job, COUNT(*) FROM runs GROUP BY job"))
    level = _level(sorted(counts.values(), reverse=True), int(sum(counts.values()) * share) + 1)
    deleted = 0
    for job, count in counts.items():
        if count > level:
            deleted += _delete_oldest(connection, job, count - level, after_step)
    return deleted


def _pages(connection: sqlite3.Connection) -> tuple[int, int, int]:
    """Return the number of all pages and of the free ones, and the size of a page."""
    (pages,), (free,), (page_bytes,) = (
        connection.execute(f"PRAGMA {name}").fetchone() for name in ("page_count", "freelist_count", "page_size")
    )
    return pages, free, page_bytes


def used_bytes(connection: sqlite3.Connection) -> int:
    """Return how many bytes of the file hold data."""
    pages, free, page_bytes = _pages(connection)
    return (pages - free) * page_bytes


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


def _delete_oldest(connection: sqlite3.Connection, job: int, excess: int, after_step: AfterStep) -> int:
    """Delete the `excess` oldest rows of a job, and store the newest deleted slot as its `dropped_ms`."""
    deleted = 0
    while deleted < excess:
        most = min(ROWS_PER_TRIM_MAX, excess - deleted)
        last = connection.execute(
            "SELECT slot_ms, name FROM runs WHERE job = ? ORDER BY slot_ms, name LIMIT 1 OFFSET ?", (job, most - 1)
        ).fetchone()
        if last is None:
            break
        with transaction(connection):
            deleted += connection.execute(
                "DELETE FROM runs WHERE job = ? AND (slot_ms, name) <= (?, ?)", (job, *last)
            ).rowcount
            connection.execute(_NOTE_DROPPED, (last[0], job))
        after_step()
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


# Keeps the audit log in the history file within its limits. Each function yields after a bounded transaction.

#: Selects the entries for started runs. A program may make one each second, and the history has the runs themselves.
_STARTS: Final = "what IN ('run_job', 'call_hook', 'emit_event', 'record_ping')"
#: The size of a row in the file, with what SQLite adds.
_BYTES: Final = (
    "(length(CAST(what || name || namespace || caller AS BLOB)) + 28"
    " + IFNULL(length(CAST(what || name || job || details AS BLOB)) + 20, 0)) * 9 / 8"
)


def delete_old_entries(connection: sqlite3.Connection, before_ms: int) -> Iterator[None]:
    """Delete the entries and the gaps from before an instant."""
    for last, until_ms in connection.execute("SELECT last, until_ms FROM audit_gaps ORDER BY first").fetchall():
        if until_ms >= before_ms:
            break
        with transaction(connection):
            note_deleted(connection, Deleted(last, until_ms))
            connection.execute("DELETE FROM audit_gaps WHERE last = ?", (last,))
    while True:
        last = None
        oldest = connection.execute("SELECT idx, n, at_ms FROM audit ORDER BY idx, n LIMIT ?", (ROWS_PER_TRIM_MAX,))
        for row in oldest:
            if row[2] >= before_ms:
                break
            last = row
        oldest.close()
        if last is None:
            return
        _delete_through(connection, *last, only_starts=False)
        yield


def shrink_entries(connection: sqlite3.Connection, bytes_max: int) -> Iterator[None]:
    """Delete the oldest entries until the rest takes about `bytes_max`. Those for started runs go first."""
    (size,) = connection.execute(f"SELECT TOTAL({_BYTES}) FROM {WITH_DETAILS}").fetchone()  # noqa: S608
    for only_starts in (True, False):
        query = (
            f"SELECT idx, n, at_ms, {_BYTES} FROM {WITH_DETAILS} WHERE (idx, n) > (?, ?)"  # noqa: S608
            f" AND {_STARTS if only_starts else 1} ORDER BY idx, n LIMIT ?"
        )
        after = 0, 0
        while size > bytes_max and (rows := connection.execute(query, (*after, ROWS_PER_TRIM_MAX)).fetchall()):
            for last in rows:
                size -= last[3]
                if size <= bytes_max:
                    break
            _delete_through(connection, *last[:3], only_starts=only_starts, after=after)
            after = last[:2]
            yield


def _delete_through(
    connection: sqlite3.Connection,
    index: int,
    n: int,
    at_ms: int,
    *,
    only_starts: bool,
    after: tuple[int, int] = (0, 0),
) -> None:
    condition = f"(idx, n) > (?, ?) AND (idx, n) <= (?, ?) AND {_STARTS if only_starts else 1}"
    with transaction(connection):
        note_deleted(connection, Deleted(starts_through_ms=at_ms) if only_starts else Deleted(index, at_ms))
        for table in ("audit", "audit_details"):
            connection.execute(f"DELETE FROM {table} WHERE {condition}", (*after, index, n))  # noqa: S608
