"""The audit log in the history file: its tables, and the statements that change and read them.

Entries and gaps are named by the index of their command, which a restore, a recovery and a rewind never take back. The
note `audit_through` says up to which index each entry is in the table, in a gap, or deleted by a limit. Release 0.5.0
ignores these tables and that note. So the time in which it has used the file becomes a gap.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final, NamedTuple

from peercron.core.model.event_log import END_OF_COMMAND, JOB, MOVE, MOVED_TO, Position
from peercron.core.model.history_rows import AuditEntry
from peercron.core.model.rewinds import Rewind
from peercron.core.struct_rows import as_struct
from peercron.node.history.limits import AUDIT_PAGE_MAX, AUDIT_SCAN_MAX, GAPS_MAX
from peercron.node.history.ranges import Range

#: A cluster that has lost the end of its log may use an index again, for another change. So the key has the change.
#: The details, as JSON, have a table of their own, because release 0.6.0 could not use `audit` with another column.
TABLES: Final = (
    """CREATE TABLE IF NOT EXISTS audit (
  idx INTEGER NOT NULL, n INTEGER NOT NULL, at_ms INTEGER NOT NULL,
  what TEXT NOT NULL, name TEXT NOT NULL, namespace TEXT NOT NULL, caller TEXT NOT NULL,
  PRIMARY KEY (idx, n, what, name)
) WITHOUT ROWID""",
    """CREATE TABLE IF NOT EXISTS audit_details (
  idx INTEGER NOT NULL, n INTEGER NOT NULL, what TEXT NOT NULL, name TEXT NOT NULL,
  job TEXT NOT NULL, details TEXT NOT NULL,
  PRIMARY KEY (idx, n, what, name)
) WITHOUT ROWID""",
    """CREATE TABLE IF NOT EXISTS audit_gaps (
  first INTEGER NOT NULL, last INTEGER NOT NULL, until_ms INTEGER NOT NULL, final INTEGER NOT NULL,
  PRIMARY KEY (first, last)
) WITHOUT ROWID""",
)
WITH_DETAILS: Final = "audit LEFT JOIN audit_details USING (idx, n, what, name)"


class AuditGap(NamedTuple):
    """The entries of the commands with these indexes, both included, may be missing. None is later than `until_ms`.

    `final`: True if no other node had them when it was last asked.
    """

    first: int
    last: int
    until_ms: int
    final: bool = False


@as_struct
class AuditBatch:
    """Entries to write. They include all that came after the index `after`, up to the index `through`."""

    entries: Sequence[AuditEntry]
    after: int
    through: int
    #: The cluster's time at `after`, or a later one.
    after_ms: int = 0
    #: The last rewind of the time.
    rewind: Rewind | None = None


class Deleted(NamedTuple):
    """What the limits have deleted: all entries up to an index and a time, and those of started runs up to a time."""

    through: int = 0
    through_ms: int = 0
    starts_through_ms: int = 0


@as_struct
class AuditFilter:
    """Selects entries."""

    since_ms: int = 0
    #: Empty: all.
    names: Collection[str] = ()
    #: Leaves out the entries of all other namespaces, except moves. Entries without a namespace stay. None: all stay.
    namespaces: Collection[str] | None = None
    #: Values of `AuditEntry.by`. Empty: all.
    callers: Collection[str] = ()


class AuditPage(NamedTuple):
    entries: list[AuditEntry]
    #: The range that is left for the next page: after the first position, up to the second. None: nothing is left.
    rest: tuple[Position, Position] | None


def noted(connection: sqlite3.Connection, key: str) -> int:
    """Return a number from the table `about`, or 0."""
    found = connection.execute("SELECT value FROM about WHERE key = ?", (key,)).fetchone()
    return int(found[0]) if found else 0


def raise_note(connection: sqlite3.Connection, key: str, value: int) -> None:
    """Store a number in the table `about`, unless that has a larger one."""
    if value > noted(connection, key):
        connection.execute("INSERT OR REPLACE INTO about VALUES (?, ?)", (key, value))


def add_batch(connection: sqlite3.Connection, batch: AuditBatch) -> None:
    """Add the entries, and a gap if the batch does not follow the last one. Call this in a transaction."""
    through = noted(connection, "audit_through")
    if batch.after > through:
        replace_gaps(connection, [], [AuditGap(through + 1, batch.after, batch.after_ms)])
    add_entries(connection, batch.entries, batch.rewind)
    raise_note(connection, "audit_through", batch.through)


def add_entries(connection: sqlite3.Connection, entries: Sequence[AuditEntry], rewind: Rewind | None = None) -> None:
    """Add the entries that the table lacks. One from a false future gets the time of the rewind."""
    index, to_ms = (rewind.index, rewind.to_ms) if rewind is not None else (0, 0)
    rows = (
        (
            e.index,
            e.n,
            min(e.at_ms, to_ms) if e.index < index else e.at_ms,
            *map(utf8, (e.what, e.name, e.namespace, e.by)),
        )
        for e in entries
    )
    connection.executemany("INSERT OR IGNORE INTO audit VALUES (?, ?, ?, ?, ?, ?, ?)", rows)
    details = (
        (e.index, e.n, *map(utf8, (e.what, e.name, str(dict(e.details).get(JOB, "")))), json.dumps(dict(e.details)))
        for e in entries
        if e.details
    )
    connection.executemany("INSERT OR IGNORE INTO audit_details VALUES (?, ?, ?, ?, ?, ?)", details)


def replace_gaps(connection: sqlite3.Connection, old: Iterable[AuditGap], new: Iterable[AuditGap]) -> None:
    """Delete some gaps and add others. If there are too many then, the oldest become one."""
    connection.executemany("DELETE FROM audit_gaps WHERE first = ? AND last = ?", [gap[:2] for gap in old])
    connection.executemany("INSERT OR REPLACE INTO audit_gaps VALUES (?, ?, ?, ?)", new)
    if len(oldest := audit_gaps(connection)[: 1 - GAPS_MAX]) > 1:
        both = AuditGap(oldest[0].first, max(gap.last for gap in oldest), max(gap.until_ms for gap in oldest))
        replace_gaps(connection, oldest, [both])


def audit_gaps(connection: sqlite3.Connection) -> list[AuditGap]:
    """Return all gaps, the oldest first."""
    found = connection.execute("SELECT first, last, until_ms, final FROM audit_gaps ORDER BY first, last")
    return [AuditGap(first, last, until_ms, bool(final)) for first, last, until_ms, final in found]


def deleted(connection: sqlite3.Connection) -> Deleted:
    return Deleted(*(noted(connection, f"audit_deleted_{field}") for field in Deleted._fields))


def note_deleted(connection: sqlite3.Connection, more: Deleted) -> None:
    for field, value in more._asdict().items():
        raise_note(connection, f"audit_deleted_{field}", value)


def period_of(connection: sqlite3.Connection, gap: AuditGap) -> tuple[int | None, int]:
    """Return the instants between which the entries of a gap were made. None: the beginning of the cluster."""
    before = connection.execute("SELECT at_ms FROM audit WHERE idx < ? ORDER BY idx DESC LIMIT 1", gap[:1]).fetchone()
    after = connection.execute("SELECT at_ms FROM audit WHERE idx > ? ORDER BY idx LIMIT 1", gap[1:2]).fetchone()
    until_ms = min(gap.until_ms, after[0]) if after else gap.until_ms
    return min(before[0], until_ms) if before else None, until_ms


def count_entries(connection: sqlite3.Connection, indexes: Range) -> int:
    (count,) = connection.execute("SELECT COUNT(*) FROM audit WHERE idx BETWEEN ? AND ?", indexes).fetchone()
    return int(count)


def read_page(
    connection: sqlite3.Connection,
    after: Position,
    through: Position,
    selection: AuditFilter,
    *,
    newest_first: bool = False,
) -> AuditPage:
    """Return about AUDIT_PAGE_MAX selected entries of a range. A page may be empty although more follow."""
    order = "idx DESC, n DESC" if newest_first else "idx, n"
    span, (selected, values) = "(idx, n) > (?, ?) AND (idx, n) <= (?, ?)", _condition(selection)
    whole = after, through
    # Narrow the range twice: first to AUDIT_SCAN_MAX rows to scan, then to AUDIT_PAGE_MAX rows that match the filter.
    # Entries with the same position always stay on one page.
    for condition, given, most in (("1", [], AUDIT_SCAN_MAX), (selected, values, AUDIT_PAGE_MAX))[not values :]:
        query = f"SELECT idx, n FROM {WITH_DETAILS} WHERE {span} AND {condition} ORDER BY {order} LIMIT 1 OFFSET ?"  # noqa: S608
        if (end := connection.execute(query, (*after, *through, *given, most - 1)).fetchone()) is not None:
            after, through = (position_before(end), through) if newest_first else (after, end)
    query = f"SELECT audit.*, details FROM {WITH_DETAILS} WHERE {span} AND {selected} ORDER BY {order}"  # noqa: S608
    entries = [_entry_of(*row) for row in connection.execute(query, (*after, *through, *values))]
    if (after, through) == whole:
        return AuditPage(entries, None)
    return AuditPage(entries, (whole[0], after) if newest_first else (through, whole[1]))


def _entry_of(*row: Any) -> AuditEntry:
    index, n, at_ms, what, name, namespace, by, details = row
    return AuditEntry(index, n, at_ms, what, name, namespace, by, tuple(json.loads(details).items()) if details else ())


def position_before(position: Position) -> Position:
    """Return the position just before `position`. As the exclusive start of a range, it includes `position`."""
    index, n = position
    return (index, n - 1) if n > 1 else (index - 1, END_OF_COMMAND)


def _condition(selection: AuditFilter) -> tuple[str, list[Any]]:
    """Return the WHERE clause of a filter, and its values. It selects what `event_log.is_about` does."""
    parts, values = ["1"], list[Any]()
    if selection.since_ms > 0:
        parts.append("at_ms >= ?")
        values.append(selection.since_ms)
    if selection.names:
        moved = f"what = '{MOVE}' AND instr('{MOVED_TO}' || name || '{MOVED_TO}', ?)"
        parts.append("(" + " OR ".join([f"? IN (name, job) OR ({moved})"] * len(selection.names)) + ")")
        values += [text for name in map(utf8, selection.names) for text in (name, MOVED_TO + name + MOVED_TO)]
    if selection.namespaces is not None:
        parts.append(f"(what = '{MOVE}' OR namespace IN (''{', ?' * len(selection.namespaces)}))")
        values += selection.namespaces
    if selection.callers:
        parts.append(f"caller IN ({', '.join('?' * len(selection.callers))})")
        values += map(utf8, selection.callers)
    return " AND ".join(parts), values


def utf8(text: str) -> str:
    """Replace surrogates by question marks, because SQLite cannot store surrogates."""
    return text if text.isascii() else text.encode("utf-8", "replace").decode()
