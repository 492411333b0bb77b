"""Queries of the history file. Each function reads with the connection that `HistoryFile.read` gives it."""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from peercron.core.model.history_rows import HistoryRow, Incident, Repeats
from peercron.core.model.runs import RunState
from peercron.core.struct_rows import as_struct
from peercron.first_use import lazy_pattern
from peercron.node.history.history_file import OWN_FLOW, DroppedRuns, Gap
from peercron.node.history.ranges import Range
from peercron.node.history.schema import MAY_BE_REPEATED, OUTCOMES, UNSERVED, columns_of_jobs
from peercron.node.history.visible_rows import runs_around
from peercron.system.text.terminal_text import last_shown_line

_COLUMNS: Final = (
    "jobs.uid, jobs.key, runs.slot_ms, runs.name, manual, runs.outcome, reason, attempts, nodes, started_ms,"
    " runs.ended_ms, exit_code, flow, last_line, cpu_ms, peak_bytes, token, revision_number, is_repeated, outputs,"
    " asks_retry"
)
#: Matches a slot in milliseconds. In a run id, the part after the slash is either such a slot or another name.
_SLOT: Final = lazy_pattern("[0-9]{1,18}")
_PLACE: Final = "ended_ms, outcome, job, slot_ms, name"


class Place(NamedTuple):
    """The sort key of a row, used as a pagination cursor. It stays valid when other rows are added or deleted."""

    ended_ms: int
    outcome: int
    job: int
    slot_ms: int
    name: str


@as_struct
class Window:
    """Selects the rows that ended between two instants, both included."""

    since_ms: int
    until_ms: int
    #: Outcomes and job keys. Empty: all.
    outcomes: Collection[RunState] = ()
    jobs: Collection[str] = ()
    #: The row's `nodes` must have one of these parts; see `marks_of_node`. Empty: any row.
    nodes: Collection[str] = ()


class Page(NamedTuple):
    rows: list[HistoryRow]
    #: The place after which the next page begins. None: this is the last page.
    next: Place | None


def newest_runs(connection: sqlite3.Connection, window: Window, limit: int, after: Place | None = None) -> Page:
    """Return the rows of this window, the newest first."""
    condition, values = _condition(window)
    if after is not None:
        values[1] = min(window.until_ms, after.ended_ms)  # SQLite begins to search here, and not at the cursor
        condition += f" AND ({_PLACE}) < (?, ?, ?, ?, ?)"
        values += after
    order = ", ".join(f"{column} DESC" for column in _PLACE.split(", "))
    return _page(connection, condition, values, order, limit)


def oldest_runs(connection: sqlite3.Connection, window: Window, limit: int, after: Place | None = None) -> Page:
    """Return the rows of this window, the oldest first. Nodes copy the history of other nodes in this order."""
    condition, values = _condition(window)
    if after is not None:
        values[0] = max(window.since_ms, after.ended_ms)  # SQLite begins to search here, and not at the cursor
        condition += f" AND ({_PLACE}) > (?, ?, ?, ?, ?)"
        values += after
    return _page(connection, condition, values, _PLACE, limit)


def runs_with_output(connection: sqlite3.Connection, period: Range, uids: Collection[str]) -> Iterator[HistoryRow]:
    """Yield the runs of these jobs that ended in a period and are not known to be silent, the newest first."""
    ids = ", ".join(str(id_) for id_, uid in columns_of_jobs(connection, "id", "uid") if uid in uids)
    for values in connection.execute(
        f"SELECT {_COLUMNS} FROM main.runs INDEXED BY runs_by_end CROSS JOIN jobs ON jobs.id = job"  # noqa: S608
        f" WHERE ended_ms BETWEEN ? AND ? AND job IN ({ids}) AND attempts > 0 AND outputs IS NOT 0"
        " ORDER BY ended_ms DESC",
        period,
    ):
        yield _row(*values)


def _page(connection: sqlite3.Connection, condition: str, values: Sequence[Any], order: str, limit: int) -> Page:
    # The subquery finds the page's rows from an index alone (unless the window filters by node), and only these rows
    # are then read in full. Without the subquery, SQLite would also read rows that are not on the page.
    source = runs_around(connection, *values[:2])
    found = connection.execute(
        f"SELECT {', '.join(f'found.{column}' for column in Place._fields)}, {_COLUMNS}"  # noqa: S608
        f" FROM (SELECT {_PLACE} FROM {source} WHERE {condition} ORDER BY {order} LIMIT ?) AS found"
        f" CROSS JOIN runs USING (job, slot_ms, name) CROSS JOIN jobs ON jobs.id = job",
        (*values, limit + 1),
    ).fetchall()
    rows = [_row(*values[len(Place._fields) :]) for values in found[:limit]]
    return Page(rows, Place(*found[limit - 1][: len(Place._fields)]) if len(found) > limit else None)


def _condition(window: Window) -> tuple[str, list[Any]]:
    """Return the WHERE clause for a window, and its values."""
    condition, values = "ended_ms BETWEEN ? AND ?", list[Any]((window.since_ms, window.until_ms))
    if window.outcomes:
        numbers = [number for number, outcome in enumerate(OUTCOMES) if outcome in window.outcomes]
        if RunState.MISSED in window.outcomes and UNSERVED not in numbers:
            numbers.append(UNSERVED)
        condition += f" AND outcome IN ({', '.join(map(str, numbers))})"
        if 0 not in numbers:
            condition += " AND outcome <> 0"  # so that SQLite uses the index `troubles_by_end`
    if window.jobs:
        marks = ", ".join("?" * len(window.jobs))
        condition += f" AND job IN (SELECT id FROM jobs WHERE key IN ({marks}))"  # noqa: S608
        values += window.jobs
    if window.nodes:
        condition += " AND (" + " OR ".join(["instr(',' || nodes || ',', ?)"] * len(window.nodes)) + ")"
        values += [f",{node}," for node in window.nodes]
    return condition, values


def _row(
    uid: str,
    key: str,
    slot_ms: int,
    name: str,
    manual: int,
    outcome: int,
    reason: str,
    attempts: int,
    nodes: str,
    *rest: Any,
) -> HistoryRow:
    started_ms, ended_ms, exit_code, flow, last_line, cpu_ms, peak_bytes, token, revision_number = rest[:-3]
    is_repeated, outputs, asks_retry = rest[-3:]
    run_id = f"{uid}/{name or slot_ms}"
    return HistoryRow(
        run_id=run_id,
        job_uid=uid,
        job_key=key,
        slot_ms=slot_ms,
        manual=bool(manual),
        outcome=OUTCOMES[outcome].value,
        reason=reason,
        attempts=attempts,
        nodes=nodes,
        started_ms=started_ms,
        ended_ms=ended_ms,
        exit_code=exit_code,
        flow=run_id if flow == OWN_FLOW else flow,
        last_line=last_line and last_shown_line(last_line),  # release 0.3.0 stored escape sequences
        cpu_ms=cpu_ms,
        peak_bytes=peak_bytes,
        token=token,
        revision_number=revision_number,
        is_repeated=None if is_repeated is None else bool(is_repeated),
        outputs=outputs,
        asks_retry=bool(asks_retry),
    )


def find_run(connection: sqlite3.Connection, run_id: str) -> HistoryRow | None:
    """Return the row with this run id, or None if there is none. The row may describe a slot that got no run."""
    uid, _, name = run_id.partition("/")
    which, value = ("slot_ms = ? AND name = ''", int(name)) if _SLOT.fullmatch(name) else ("name = ?", name)
    found = connection.execute(
        f"SELECT {_COLUMNS} FROM jobs CROSS JOIN runs ON job = jobs.id WHERE uid = ? AND {which} LIMIT 1",  # noqa: S608
        (uid, value),
    ).fetchone()
    return None if found is None else _row(*found)


def rows_of_runs(connection: sqlite3.Connection, runs: Iterable[tuple[str, str, int]]) -> list[HistoryRow]:
    """Return the rows that the file has for these runs, each given as (job key, run id, slot)."""
    query = (
        f"SELECT {_COLUMNS} FROM jobs CROSS JOIN runs ON job = jobs.id"  # noqa: S608
        " WHERE key = ? AND uid = ? AND slot_ms = ? AND name = ?"
    )
    rows = []
    for key, run_id, slot_ms in runs:
        uid, _, name = run_id.partition("/")
        found = connection.execute(query, (key, uid, slot_ms, "" if name == str(slot_ms) else name))
        rows += [_row(*values) for values in found]
    return rows


def foreign_runs(connection: sqlite3.Connection, key: str, uid: str, own_tokens: Range, limit: int) -> list[HistoryRow]:
    """Return the runs whose fencing token is outside a range, among a job's `limit` rows with the newest slots."""
    found = connection.execute(
        f"SELECT * FROM (SELECT {_COLUMNS} FROM jobs CROSS JOIN runs ON job = jobs.id WHERE key = ? AND uid = ?"  # noqa: S608
        " ORDER BY slot_ms DESC LIMIT ?) WHERE attempts > 0 AND token NOT BETWEEN ? AND ?",
        (key, uid, limit, *own_tokens),
    )
    return [_row(*values) for values in found]


def is_known(connection: sqlite3.Connection, key: str) -> bool:
    """Return whether the file has a job with this key. The job may have no runs left."""
    return connection.execute("SELECT 1 FROM jobs WHERE key = ?", (key,)).fetchone() is not None


def job_keys(connection: sqlite3.Connection) -> dict[str, str]:
    """Return uid -> key of all jobs in the file."""
    return dict(columns_of_jobs(connection, "uid", "key"))


def slots_of_job(
    connection: sqlite3.Connection, key: str, since_ms: int, until_ms: int, limit: int
) -> list[HistoryRow]:
    """Return the rows of a job whose slots lie between two instants, the earliest slot first."""
    found = connection.execute(
        f"SELECT {_COLUMNS} FROM jobs CROSS JOIN runs ON job = jobs.id WHERE key = ? AND slot_ms BETWEEN ? AND ?"  # noqa: S608
        " ORDER BY slot_ms, ended_ms LIMIT ?",
        (key, since_ms, until_ms, limit),
    )
    return [_row(*values) for values in found]


def following_slot(connection: sqlite3.Connection, key: str, after_ms: int) -> HistoryRow | None:
    """Return the job's row with the earliest slot after `after_ms`, or None if there is none yet."""
    return next(iter(slots_of_job(connection, key, after_ms + 1, 1 << 60, 1)), None)


def run_at(connection: sqlite3.Connection, job: int, slot_ms: int) -> HistoryRow | None:
    """Return the newest row of a slot, or None if it has none. The row is a run, or says that the slot got no run.

    `job`: the job's id in the table `jobs`.
    """
    found = connection.execute(
        f"SELECT {_COLUMNS} FROM runs JOIN jobs ON jobs.id = job WHERE job = ? AND slot_ms = ?"  # noqa: S608
        " ORDER BY ended_ms DESC LIMIT 1",
        (job, slot_ms),
    ).fetchone()
    return None if found is None else _row(*found)


def count_outcomes(connection: sqlite3.Connection, since_ms: int, until_ms: int) -> dict[str, int]:
    """Count the rows that ended in this period, by outcome. Slots that the cluster could not run count as missed."""
    window = (since_ms, until_ms)
    ended = "WHERE ended_ms BETWEEN ? AND ?"
    every, bad = runs_around(connection, *window), runs_around(connection, *window, "outcome <> 0")
    (total,) = connection.execute(f"SELECT COUNT(*) FROM {every} {ended}", window).fetchone()  # noqa: S608
    troubles = connection.execute(
        f"SELECT outcome, COUNT(*) FROM {bad} {ended} AND outcome <> 0 GROUP BY outcome",  # noqa: S608
        window,
    ).fetchall()
    found = Counter[str]()
    for outcome, count in troubles:
        found[(RunState.MISSED if outcome == UNSERVED else OUTCOMES[outcome]).value] += count
    return {RunState.SUCCEEDED.value: total - found.total()} | found


def count_asked_retries(connection: sqlite3.Connection, since_ms: int, until_ms: int) -> int:
    """Count the failed runs of this period that have only asked for a retry."""
    bad = runs_around(connection, since_ms, until_ms, "outcome <> 0")
    asked = f"SELECT COUNT(*) FROM {bad} WHERE ended_ms BETWEEN ? AND ? AND outcome <> 0 AND asks_retry"  # noqa: S608
    return int(connection.execute(asked, (since_ms, until_ms)).fetchone()[0])


def count_rows(connection: sqlite3.Connection, period: Range) -> int:
    """Count the runs and slots that ended in this period."""
    (count,) = connection.execute("SELECT COUNT(*) FROM runs WHERE ended_ms BETWEEN ? AND ?", period).fetchone()
    return int(count)


def count_repeats(connection: sqlite3.Connection, since_ms: int, until_ms: int) -> list[Repeats]:
    """Count for each job the runs that ended in this period and began more than once, and those that may have."""
    found = connection.execute(
        "SELECT key, is_repeated, COUNT(*), uid, name, MAX(slot_ms)"  # noqa: S608
        " FROM main.runs INDEXED BY repeats_by_end CROSS JOIN jobs ON jobs.id = job"
        f" WHERE ended_ms BETWEEN ? AND ? AND {MAY_BE_REPEATED} GROUP BY key, is_repeated",
        (since_ms, until_ms),
    )
    return [
        Repeats(key, bool(is_certain), runs, f"{uid}/{name or slot_ms}", slot_ms)
        for key, is_certain, runs, uid, name, slot_ms in found
    ]


def count_jobs(connection: sqlite3.Connection, since_ms: int) -> int:
    """Count the recently active jobs: those whose newest run or slot ended at `since_ms` or later."""
    (count,) = connection.execute(
        "SELECT COUNT(*) FROM jobs WHERE ? <="
        " (SELECT ended_ms FROM runs WHERE job = jobs.id ORDER BY slot_ms DESC, name DESC LIMIT 1)",
        (since_ms,),
    ).fetchone()
    return int(count)


def gaps(connection: sqlite3.Connection, since_ms: int, until_ms: int) -> list[Gap]:
    """Return the gaps in the history that overlap this period."""
    found = connection.execute(
        "SELECT from_ms, through_ms, final FROM gaps WHERE through_ms >= ? AND from_ms <= ? ORDER BY from_ms",
        (since_ms, until_ms),
    )
    return [Gap(from_ms, through_ms, bool(final)) for from_ms, through_ms, final in found]


def too_old_ms(connection: sqlite3.Connection, jobs: Collection[str] = ()) -> int:
    """Return the cutoff before which --keep-history has deleted runs, or 0 if it has deleted none.

    A job with a longer `keep.history` may still have older runs. The cutoff of such a job is the end of its oldest run.

    `jobs`: keys of the jobs to look at. If their cutoffs differ, the latest is returned. Empty: all jobs.
    """
    found = connection.execute("SELECT value FROM about WHERE key = 'dropped_ms'").fetchone()
    if found is None:
        return 0
    firsts = [_first_ended_ms(connection, key) for key in jobs]
    return min(int(found[0]), max(firsts, default=found[0]))


def _first_ended_ms(connection: sqlite3.Connection, key: str) -> int:
    """Return when the earliest run of a job ended. If the file has none, return an instant far in the future."""
    (found,) = connection.execute(
        "SELECT MIN((SELECT ended_ms FROM runs WHERE job = jobs.id ORDER BY slot_ms, name LIMIT 1)) FROM jobs"
        " WHERE key = ?",
        (key,),
    ).fetchone()
    return 1 << 60 if found is None else int(found)


def dropped_ms(connection: sqlite3.Connection, since_ms: int, jobs: Collection[str] = ()) -> int:
    """Return the latest instant up to which one of these jobs has had runs deleted, or 0 if it is before `since_ms`.

    This covers only runs that were deleted because the history file was too large, or because of the job's own
    `keep.history`. For runs that were deleted because of --keep-history, see `too_old_ms`.

    `jobs`: keys of the jobs to look at. Empty: all jobs.
    """
    condition = f" AND key IN ({', '.join('?' * len(jobs))})" if jobs else ""
    query = f"SELECT MAX(dropped_ms) FROM jobs WHERE dropped_ms >= ?{condition}"  # noqa: S608
    (found,) = connection.execute(query, (since_ms, *jobs)).fetchone()
    return found or 0


def dropped_runs(connection: sqlite3.Connection, since_ms: int) -> list[DroppedRuns]:
    """Return the jobs that have lost runs since an instant, as for `dropped_ms`."""
    found = connection.execute("SELECT uid, key, dropped_ms FROM jobs WHERE dropped_ms >= MAX(?, 1)", (since_ms,))
    return [DroppedRuns(*values) for values in found]


def incidents(connection: sqlite3.Connection, since_ms: int, until_ms: int, limit: int) -> list[Incident]:
    """Return the incidents of the cluster in this period, the newest first."""
    found = connection.execute(
        "SELECT * FROM incidents WHERE at_ms BETWEEN ? AND ? ORDER BY at_ms DESC LIMIT ?", (since_ms, until_ms, limit)
    )
    return [Incident(*values) for values in found]
