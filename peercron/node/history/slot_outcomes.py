"""Reads the outcomes of slots from the history file, and the periods for which the file cannot vouch."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Collection, Sequence
from functools import cache
from typing import Final, NamedTuple

from peercron.core.model.dependencies import DISMISSED, NOT_NEEDED
from peercron.core.model.flows import ALONE
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.jobs import Job
from peercron.core.model.runs import RunState
from peercron.core.queries.flows.unfinished_flows import Cause, cause_of
from peercron.core.queries.slots.outcomes import Outcome
from peercron.node.history.history_file import OWN_FLOW
from peercron.node.history.queries import dropped_ms, find_run, gaps, run_at, too_old_ms
from peercron.node.history.schema import OUTCOMES, UNSERVED, columns_of_jobs
from peercron.node.history.visible_rows import runs_around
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


# Finds the slots that failed or were missed, and how long a job usually takes.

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


# Finds the slots for which a step of a flow has not succeeded.

_SKIPPED: Final = OUTCOMES.index(RunState.SKIPPED)
_CANCELLED: Final = OUTCOMES.index(RunState.CANCELLED)
#: Matches the rows that say something about a slot. A skipped request does not, nor does a run without its later steps.
_COUNTS: Final = f"{{0}}.flow <> '{ALONE}' AND NOT ({{0}}.manual AND {{0}}.outcome = {_SKIPPED})"
_ROWS: Final = (
    "SELECT job, key, uid, slot_ms, name, outcome, reason, flow FROM {} AS bad JOIN jobs ON jobs.id = job"  # noqa: S608
    f" WHERE ended_ms BETWEEN ? AND ? AND outcome <> 0 AND {_COUNTS.format('bad')}"
    " AND (flow <> '' OR started_ms IS NULL AND key IN (SELECT value FROM json_each(?)))"
    " AND NOT EXISTS (SELECT 1 FROM runs AS other WHERE other.job = bad.job AND other.slot_ms = bad.slot_ms"
    f"  AND (other.outcome = 0 OR other.reason = ? AND other.ended_ms >= bad.ended_ms"
    f"  OR other.ended_ms > bad.ended_ms AND {_COUNTS.format('other')}))"
)


class Unfinished(NamedTuple):
    """The slots of one job that were skipped or cancelled for one kind of cause, and have not succeeded since."""

    #: The newest of these slots.
    newest: HistoryRow
    cause: Cause
    slots: int
    #: True: users have made all these slots with `job run`, so none of them was due.
    by_hand: bool
    #: True: a later slot of the job has succeeded.
    recovered: bool


class UnfinishedSlots(NamedTuple):
    #: The causes that need attention come first, and among them the newest slots.
    skipped: list[Unfinished]
    #: Keys of the jobs with a failed or missed slot that no user has made with `job run`.
    failed: frozenset[str]


def unfinished_slots(
    connection: sqlite3.Connection, since_ms: int, until_ms: int, keys: Sequence[str], limit: int
) -> UnfinishedSlots:
    """Return the steps that ended without success in this period. The last outcome of each slot counts.

    `keys`: the jobs that belong to flows. A slot whose flow never began has no flow in the history, nor has a row
    that was made from the ledger. But a run that started without a flow was in none: its job got the steps later.
    """
    ids = cache(lambda: dict(columns_of_jobs(connection, "uid", "id")))

    def is_by_hand(flow: str, slot_ms: int) -> bool:
        uid, _, name = flow.partition("/")
        if not name.startswith("m") or "-" in name:
            return False
        due = "SELECT 1 FROM runs WHERE job = ? AND slot_ms = ? AND (NOT manual OR name LIKE '%-%')"
        return connection.execute(due, (ids().get(uid), slot_ms)).fetchone() is None

    def has_failed(job: int, slot_ms: int) -> bool:
        tried = "SELECT 1 FROM runs WHERE job = ? AND slot_ms = ? AND outcome NOT IN (?, ?)"
        return connection.execute(tried, (job, slot_ms, _SKIPPED, _CANCELLED)).fetchone() is not None

    groups, failed = dict[tuple[int, Cause], tuple[int, int, bool]](), set[str]()
    source = runs_around(connection, since_ms, until_ms, "outcome <> 0")
    rows = connection.execute(_ROWS.format(source), (since_ms, until_ms, json.dumps(keys), str(DISMISSED)))
    for job, key, uid, slot_ms, name, outcome, reason, flow in rows:
        by_hand = is_by_hand(f"{uid}/{name}" if flow in (OWN_FLOW, "") else flow, slot_ms)
        if outcome not in (_SKIPPED, _CANCELLED):
            failed.update(() if by_hand else (key,))
        elif (cause := cause_of(reason)) is not Cause.NOT_DUE:
            last_ms, count, all_by_hand = groups.get((job, cause), (slot_ms, 0, True))
            groups[job, cause] = max(last_ms, slot_ms), count + 1, all_by_hand and by_hand
            if cause is Cause.STOPPED and not by_hand and key not in failed and has_failed(job, slot_ms):
                failed.add(key)  # a user has stopped the repair, so the failure stands
    skipped = []
    for job, cause in sorted(groups, key=lambda group: (group[1].value, groups[group]), reverse=True)[:limit]:
        last_ms, count, by_hand = groups[job, cause]
        later = "SELECT 1 FROM runs WHERE job = ? AND slot_ms > ? AND outcome = 0 LIMIT 1"
        recovered = connection.execute(later, (job, last_ms)).fetchone() is not None
        if (newest := run_at(connection, job, last_ms)) is not None:
            skipped.append(Unfinished(newest, cause, count, by_hand, recovered))
    return UnfinishedSlots(skipped, frozenset(failed))
