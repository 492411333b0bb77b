"""Tables of the history file, and how a connection to it is opened."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from peercron.core.model.runs import LIVE_RUN_STATES, RunState
from peercron.node.history import audit_table, forks
from peercron.node.history.limits import CACHE_KIB

#: Version of the tables. Raise it when the tables change. A file with another version is replaced by a new one, which
#: gets its rows from the ledger and from other nodes.
FORMAT: Final = 2
#: The file stores each outcome as its index in this tuple. If an index changes, raise FORMAT. SKIPPED appears twice:
#: its second index, UNSERVED, marks slots that the cluster could not run. Reports count these slots as missed.
OUTCOMES: Final = (*(state for state in RunState if state not in LIVE_RUN_STATES), RunState.SKIPPED)
UNSERVED: Final = len(OUTCOMES) - 1

assert OUTCOMES[0] is RunState.SUCCEEDED, "successes must have number 0, which the index `troubles_by_end` leaves out"

#: The table `runs` is clustered by job and slot. Its column `name` holds the part of the run id after the slash, or ""
#: if that part equals `slot_ms`.
TABLES: Final = """
CREATE TABLE about (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;
CREATE TABLE jobs (
  id INTEGER PRIMARY KEY, uid TEXT NOT NULL, key TEXT NOT NULL, dropped_ms INTEGER NOT NULL DEFAULT 0, UNIQUE (key, uid)
);
CREATE TABLE runs (
  job INTEGER NOT NULL, slot_ms INTEGER NOT NULL, name TEXT NOT NULL, manual INTEGER NOT NULL,
  outcome INTEGER NOT NULL, ended_ms INTEGER NOT NULL, started_ms INTEGER, attempts INTEGER NOT NULL,
  exit_code INTEGER, cpu_ms INTEGER, peak_bytes INTEGER,
  nodes TEXT NOT NULL, reason TEXT NOT NULL, flow TEXT NOT NULL, last_line TEXT NOT NULL,
  token INTEGER NOT NULL, revision_number INTEGER NOT NULL DEFAULT 0, is_repeated INTEGER, outputs INTEGER,
  asks_retry INTEGER,
  PRIMARY KEY (job, slot_ms, name)
) WITHOUT ROWID;
CREATE INDEX runs_by_end ON runs (ended_ms, outcome);
CREATE INDEX troubles_by_end ON runs (ended_ms, outcome) WHERE outcome <> 0;
CREATE TABLE incidents (
  at_ms INTEGER NOT NULL, kind TEXT NOT NULL, what TEXT NOT NULL, name TEXT NOT NULL,
  PRIMARY KEY (at_ms, kind, what, name)
) WITHOUT ROWID;
CREATE TABLE gaps (
  from_ms INTEGER NOT NULL, through_ms INTEGER NOT NULL, final INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (from_ms, through_ms)
) WITHOUT ROWID;
"""


#: Selects the runs that began more than once, or may have. Older releases leave `is_repeated` NULL: unknown.
MAY_BE_REPEATED: Final = "attempts > 1 AND is_repeated IS NOT 0"
#: Most runs end within this time after their slot, so the primary key finds them. An index has the few others.
PROMPT_MS: Final = 3_600_000
IS_PROMPT: Final = f"ended_ms - slot_ms BETWEEN 0 AND {PROMPT_MS}"
_LATE_COLUMNS: Final = {
    "revision_number": "INTEGER NOT NULL DEFAULT 0",
    "is_repeated": "INTEGER",
    "outputs": "INTEGER",
    "asks_retry": "INTEGER",
}


def add_late_columns(connection: sqlite3.Connection) -> None:
    """Add the tables, columns and indexes that came after release 0.3.0. FORMAT stays: it can still use the file."""
    for table in (*audit_table.TABLES, forks.TABLE):
        connection.execute(table)
    for name, declaration in _LATE_COLUMNS.items():
        if not connection.execute("SELECT 1 FROM pragma_table_info('runs') WHERE name = ?", (name,)).fetchone():
            connection.execute(f"ALTER TABLE runs ADD COLUMN {name} {declaration}")
    connection.execute(f"CREATE INDEX IF NOT EXISTS repeats_by_end ON runs (ended_ms) WHERE {MAY_BE_REPEATED}")
    connection.execute("DROP INDEX IF EXISTS notes_by_end")  # of release 0.7.0
    connection.execute(f"CREATE INDEX IF NOT EXISTS belated_by_job ON runs (job, ended_ms) WHERE NOT ({IS_PROMPT})")


def connect_for_writing(path: Path, *, durable: bool) -> sqlite3.Connection:
    """Open the only connection that writes to the file. Any thread may use the connection, but only one at a time.

    Writes do not wait for the disk. SQLite syncs only before it moves its write-ahead log into the file. So a power
    failure can lose the newest rows, but damages nothing. `HistoryFile.sync` saves them before the node drops the log
    entries from which they came. Without `durable`, SQLite never syncs.
    """
    path.touch(mode=0o600)  # SQLite gives its other files the same mode
    connection = sqlite3.connect(path, timeout=5, isolation_level=None, check_same_thread=False)
    try:
        connection.execute("PRAGMA auto_vacuum = INCREMENTAL")
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute(f"PRAGMA synchronous = {'NORMAL' if durable else 'OFF'}")
        connection.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
        connection.execute(f"PRAGMA journal_size_limit = {CACHE_KIB << 10}")
    except BaseException:  # the file is damaged, for example
        connection.close()
        raise
    return connection


@contextmanager
def transaction(connection: sqlite3.Connection) -> Iterator[None]:
    """Commit the statements of the block together, or none of them."""
    connection.execute("BEGIN IMMEDIATE")
    try:
        yield
        connection.execute("COMMIT")
    except BaseException:
        if connection.in_transaction:
            connection.execute("ROLLBACK")
        raise


def connect_for_reading(path: Path) -> sqlite3.Connection:
    """Open the file for one query, which does not block the connection that writes."""
    return sqlite3.connect(f"file:{quote(str(path))}?mode=ro", uri=True, timeout=5, isolation_level=None)


def columns_of_jobs(connection: sqlite3.Connection, first: str, second: str) -> Iterator[tuple[Any, Any]]:
    """Return two columns of all jobs. One row has them all: beside a busy event loop, each row waits for the GIL."""
    query = f"SELECT json_group_array({first}), json_group_array({second}) FROM jobs"  # noqa: S608
    firsts, seconds = map(json.loads, connection.execute(query).fetchone())
    return zip(firsts, seconds, strict=True)
