"""Takes the rows of the history file back with the cluster's time; see `core.model.rewinds`."""

from __future__ import annotations

import json
import sqlite3
from typing import Final

from peercron.core.model.rewinds import Rewind
from peercron.core.model.runs import NO_RUN_STATES
from peercron.node.history.schema import OUTCOMES

_NO_RUN: Final = json.dumps([number for number, outcome in enumerate(OUTCOMES) if outcome in NO_RUN_STATES])
#: If the log is applied again, these also delete right rows from after the rewind. The log then brings them back.
_EACH_TIME: Final = (
    "DELETE FROM runs WHERE ended_ms > :to AND NOT manual AND outcome IN (SELECT value FROM json_each(:no_run))",
    "DELETE FROM incidents WHERE at_ms > :to AND kind <> 'leader'",
    "UPDATE about SET value = MIN(value, :to) WHERE key = 'through_ms'",
    "UPDATE audit SET at_ms = :to WHERE at_ms > :to AND idx < :index",
    "UPDATE audit_gaps SET until_ms = :to WHERE until_ms > :to AND last < :index",
)
_ONCE: Final = (
    "UPDATE runs SET ended_ms = :to WHERE ended_ms > :to AND started_ms <= :to",
    "UPDATE runs SET started_ms = started_ms - ended_ms + :to, ended_ms = :to WHERE ended_ms > :to",
    "UPDATE OR REPLACE incidents SET at_ms = :to WHERE at_ms > :to",
    "UPDATE OR REPLACE gaps SET from_ms = MIN(from_ms, :to), through_ms = :to WHERE through_ms > :to",
    "UPDATE forks SET from_ms = MIN(from_ms, :to), through_ms = MIN(through_ms, :to),"
    " lacks_runs_ms = MIN(lacks_runs_ms, :to), lacks_entries_ms = MIN(lacks_entries_ms, :to)",
    "UPDATE jobs SET dropped_ms = :to WHERE dropped_ms > :to",
    "UPDATE about SET value = MIN(value, :to) WHERE key IN ('dropped_ms', 'lost_ms') OR key GLOB 'audit_*_ms'",
    "INSERT OR REPLACE INTO about VALUES ('rewind', :index)",
)


def has_rewound(connection: sqlite3.Connection, rewind: Rewind) -> bool:
    """Return whether the file has followed this rewind before."""
    found = connection.execute("SELECT 1 FROM about WHERE key = 'rewind' AND value >= ?", (rewind.index,))
    return found.fetchone() is not None


def rewind_rows(connection: sqlite3.Connection, rewind: Rewind) -> None:
    """Delete the slots of the false future that got no run. Its runs end at the rewind, and keep their durations."""
    values = {"to": rewind.to_ms, "index": rewind.index, "no_run": _NO_RUN}
    delete_slots, *rest = _EACH_TIME
    for statement in (delete_slots, *(() if has_rewound(connection, rewind) else _ONCE), *rest):
        connection.execute(statement, values)
