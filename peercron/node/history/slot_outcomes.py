"""Reads the outcomes of given slots from the history file, and the periods for which the file cannot vouch."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Sequence
from typing import Final, NamedTuple

from peercron.core.model.jobs import Job
from peercron.core.queries.slots.outcomes import Outcome
from peercron.node.history.queries import dropped_ms, gaps, too_old_ms
from peercron.node.history.schema import OUTCOMES
from peercron.system.service_steps import advised

FOR_EVER_MS: Final = 1 << 60


class Lack(NamedTuple):
    """Runs that ended in this period may be missing, if their slot is `slots_through_ms` or earlier."""

    why: str
    from_ms: int = 0
    through_ms: int = FOR_EVER_MS
    slots_through_ms: int = FOR_EVER_MS


class Recorded(NamedTuple):
    """The records of one job: (slot, outcome) for each run of the slots that were asked for, and the lacks."""

    outcomes: list[tuple[int, Outcome]]
    lacks: list[Lack]


def recorded_slots(
    connection: sqlite3.Connection, jobs: Sequence[Job], slots: Sequence[int], copy_problem: str
) -> list[Recorded]:
    """Return the records of each job for these slots, in the order of `jobs`."""
    (written_ms,) = connection.execute("SELECT MAX(value) FROM about WHERE key = 'through_ms'").fetchone()
    shared = [Lack("this node has not written all runs to its history yet", (written_ms or 0) + 1)]
    for gap in gaps(connection, min(slots), FOR_EVER_MS):
        why = f"the history of this node has a gap in its runs, and {gap.copy_status(copy_problem)}"
        shared.append(Lack(why if gap.final else advised(why, copy_problem), gap.from_ms, gap.through_ms))
    return [Recorded(_outcomes(connection, job, slots), [*_deleted(connection, job), *shared]) for job in jobs]


def _outcomes(connection: sqlite3.Connection, job: Job, slots: Sequence[int]) -> list[tuple[int, Outcome]]:
    found = connection.execute(
        "SELECT slot_ms, name, outcome, reason FROM jobs CROSS JOIN runs ON job = jobs.id"
        " WHERE key = ? AND uid = ? AND slot_ms IN (SELECT value FROM json_each(?))",
        (job.key, job.uid, json.dumps(slots)),
    )
    return [(slot, Outcome(f"{job.uid}/{name or slot}", OUTCOMES[number], why)) for slot, name, number, why in found]


def _deleted(connection: sqlite3.Connection, job: Job) -> list[Lack]:
    lacks = []
    if cutoff_ms := too_old_ms(connection, [job.key]):
        lacks.append(Lack("older runs were deleted from the history (--keep-history)", through_ms=cutoff_ms))
    if through_ms := dropped_ms(connection, 1, [job.key]):
        why = "older runs were deleted from the history (--history-max, or `keep` of the job)"
        lacks.append(Lack(why, slots_through_ms=through_ms))
    return lacks


def nearest_successes(connection: sqlite3.Connection, job: Job, slots: Sequence[int], within_ms: int) -> dict[int, str]:
    """Return slot -> run id, for the job's nearest success before and after each of these slots."""
    found: dict[int, str] = {}
    for at_ms in slots:
        for first_ms, last_ms, order in ((at_ms - within_ms, at_ms - 1, "DESC"), (at_ms + 1, at_ms + within_ms, "ASC")):
            rows = connection.execute(
                "SELECT slot_ms, name FROM runs WHERE job = (SELECT id FROM jobs WHERE key = ? AND uid = ?)"  # noqa: S608
                f" AND slot_ms BETWEEN ? AND ? AND outcome = 0 ORDER BY slot_ms {order} LIMIT 1",
                (job.key, job.uid, first_ms, last_ms),
            )
            found |= {slot_ms: f"{job.uid}/{name or slot_ms}" for slot_ms, name in rows}
    return found
