"""Finds the slots that failed or were missed, and how long a job usually takes."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection
from typing import Final, NamedTuple

from peercron.core.model.dependencies import DISMISSED, NOT_NEEDED
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import RunState
from peercron.node.history.queries import find_run
from peercron.node.history.schema import OUTCOMES, UNSERVED
from peercron.node.history.visible_rows import runs_around

_FAILED: Final = (RunState.FAILED, RunState.TIMED_OUT, RunState.LOST)
_MISSED: Final = (OUTCOMES.index(RunState.MISSED), UNSERVED)
_NUMBERS: Final = ", ".join(map(str, [*(OUTCOMES.index(outcome) for outcome in _FAILED), *_MISSED]))
#: The usual duration of a job is computed from its last DURATIONS_COMPARED successful runs. A job with fewer than
#: DURATIONS_MIN successful runs has no usual duration.
DURATIONS_COMPARED: Final = 100
DURATIONS_MIN: Final = 5
#: Matches the rows `bad` of a period that have failed or were missed, and whose slot nothing has made up for since.
#: Two events of one millisecond have the same slot, but each has its own work.
_UNDONE: Final = (
    f"ended_ms BETWEEN ? AND ? AND outcome <> 0 AND outcome IN ({_NUMBERS}) AND asks_retry IS NULL AND NOT EXISTS"  # noqa: S608
    " (SELECT 1 FROM runs AS good WHERE good.job = bad.job AND good.slot_ms = bad.slot_ms"
    " AND NOT (good.name LIKE 'e%' AND bad.name LIKE 'e%' AND good.flow = '' AND bad.flow = '' AND good.outcome = 0)"
    " AND (good.outcome = 0 OR good.reason = ? AND good.ended_ms > bad.ended_ms"
    " OR good.reason = ? AND good.ended_ms >= bad.ended_ms))"
)
_IS_MISSED: Final = f"outcome IN ({', '.join(map(str, _MISSED))})"
_IS_DUE: Final = (
    "NOT manual OR name LIKE '%-%' OR EXISTS"
    " (SELECT 1 FROM runs AS due WHERE due.job = bad.job AND due.slot_ms = bad.slot_ms"
    " AND (NOT due.manual OR due.name LIKE '%-%'))"
)


class Trouble(NamedTuple):
    """The failed slots of one job, or its missed slots. A slot whose retry has succeeded does not count."""

    #: The newest of these slots.
    newest: HistoryRow
    is_missed: bool
    slots: int
    first_slot_ms: int
    last_slot_ms: int
    #: True: a later slot of the job has succeeded.
    recovered: bool
    #: True: users have made all these slots with `job run`, so none of them was due.
    by_hand: bool = False


class Usual(NamedTuple):
    """How long the last successful runs of a job have taken."""

    median_ms: int
    longest_ms: int


def open_troubles(connection: sqlite3.Connection, since_ms: int, until_ms: int, limit: int) -> list[Trouble]:
    """Return up to two summaries for each job: one for its failed slots, and one for its missed slots.

    Only slots that ended in this period count, and only if no retry has succeeded or has made the step needless.
    The summary with the newest slot comes first.
    """
    source = runs_around(connection, since_ms, until_ms, "outcome <> 0")
    found = connection.execute(
        f"SELECT job, {_IS_MISSED} AS missed, COUNT(DISTINCT slot_ms), MIN(slot_ms), MAX(slot_ms), MAX({_IS_DUE})"  # noqa: S608
        f" FROM {source} AS bad WHERE {_UNDONE} GROUP BY job, missed ORDER BY MAX(slot_ms) DESC LIMIT ?",
        (since_ms, until_ms, str(NOT_NEEDED), str(DISMISSED), limit),
    ).fetchall()
    troubles = []
    for job, is_missed, count, first_ms, last_ms, is_due in found:
        if (newest := _last_trouble(connection, job, last_ms, is_missed=is_missed)) is not None:
            succeeded = "SELECT 1 FROM runs WHERE job = ? AND slot_ms > ? AND outcome = 0 LIMIT 1"
            recovered = connection.execute(succeeded, (job, last_ms)).fetchone() is not None
            troubles.append(Trouble(newest, bool(is_missed), count, first_ms, last_ms, recovered, not is_due))
    return troubles


def _last_trouble(connection: sqlite3.Connection, job: int, slot_ms: int, *, is_missed: bool) -> HistoryRow | None:
    """Return the slot's last row that has failed or was missed. A retry that was skipped or cancelled may follow it."""
    found = connection.execute(
        "SELECT uid, name FROM runs JOIN jobs ON jobs.id = job WHERE job = ? AND slot_ms = ?"  # noqa: S608
        f" AND outcome IN ({_NUMBERS}) AND asks_retry IS NULL AND ({_IS_MISSED}) = ?"
        " ORDER BY ended_ms DESC LIMIT 1",
        (job, slot_ms, is_missed),
    ).fetchone()
    return None if found is None else find_run(connection, f"{found[0]}/{found[1] or slot_ms}")


def usual_durations(connection: sqlite3.Connection, keys: Collection[str]) -> dict[str, Usual]:
    """Return how long these jobs usually take. Those with fewer than DURATIONS_MIN successes are left out."""
    usual = {}
    for key in keys:
        rows = connection.execute(
            "SELECT ended_ms - started_ms FROM runs WHERE job IN (SELECT id FROM jobs WHERE key = ?) AND outcome = 0"
            " AND started_ms IS NOT NULL ORDER BY slot_ms DESC LIMIT ?",
            (key, DURATIONS_COMPARED),
        )
        durations = sorted(duration_ms for (duration_ms,) in rows)
        if len(durations) >= DURATIONS_MIN:
            usual[key] = Usual(durations[len(durations) // 2], durations[-1])
    return usual
