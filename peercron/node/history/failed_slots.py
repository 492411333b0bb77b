"""Finds the slots that failed or were missed, and how long a job usually takes."""

from __future__ import annotations

import sqlite3
from collections.abc import Collection
from typing import Final, NamedTuple

from peercron.core.model.dependencies import NOT_NEEDED
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import RunState
from peercron.node.history.queries import run_at
from peercron.node.history.schema import OUTCOMES, UNSERVED

_FAILED: Final = (RunState.FAILED, RunState.TIMED_OUT, RunState.LOST)
_MISSED: Final = (OUTCOMES.index(RunState.MISSED), UNSERVED)
_NUMBERS: Final = ", ".join(map(str, [*(OUTCOMES.index(outcome) for outcome in _FAILED), *_MISSED]))
#: The usual duration of a job is computed from its last DURATIONS_COMPARED successful runs. A job with fewer than
#: DURATIONS_MIN successful runs has no usual duration.
DURATIONS_COMPARED: Final = 100
DURATIONS_MIN: Final = 5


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


class Usual(NamedTuple):
    """How long the last successful runs of a job have taken."""

    median_ms: int
    longest_ms: int


def open_troubles(connection: sqlite3.Connection, since_ms: int, until_ms: int, limit: int) -> list[Trouble]:
    """Return up to two summaries for each job: one for its failed slots, and one for its missed slots.

    Only slots that ended in this period count, and only if no retry has succeeded or has made the step needless.
    The summary with the newest slot comes first.
    """
    found = connection.execute(
        f"SELECT job, outcome IN ({', '.join(map(str, _MISSED))}) AS missed, COUNT(*), MIN(slot_ms), MAX(slot_ms)"  # noqa: S608
        f" FROM runs AS bad WHERE ended_ms BETWEEN ? AND ? AND outcome <> 0 AND outcome IN ({_NUMBERS}) AND NOT EXISTS"
        "  (SELECT 1 FROM runs AS good WHERE good.job = bad.job AND good.slot_ms = bad.slot_ms"
        "  AND (good.outcome = 0 OR good.reason = ? AND good.ended_ms > bad.ended_ms))"
        " GROUP BY job, missed ORDER BY MAX(slot_ms) DESC LIMIT ?",
        (since_ms, until_ms, str(NOT_NEEDED), limit),
    ).fetchall()
    troubles = []
    for job, is_missed, count, first_ms, last_ms in found:
        newest = run_at(connection, job, last_ms)
        if newest is not None:
            succeeded = "SELECT 1 FROM runs WHERE job = ? AND slot_ms > ? AND outcome = 0 LIMIT 1"
            recovered = connection.execute(succeeded, (job, last_ms)).fetchone() is not None
            troubles.append(Trouble(newest, bool(is_missed), count, first_ms, last_ms, recovered))
    return troubles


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
