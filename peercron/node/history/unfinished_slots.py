"""Finds the slots for which a step of a flow has not succeeded."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Sequence
from functools import cache
from typing import Final, NamedTuple

from peercron.core.model.dependencies import DISMISSED
from peercron.core.model.flows import ALONE
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import RunState
from peercron.core.queries.flows.unfinished_flows import Cause, cause_of
from peercron.node.history.history_file import OWN_FLOW
from peercron.node.history.queries import run_at
from peercron.node.history.schema import OUTCOMES, columns_of_jobs
from peercron.node.history.visible_rows import runs_around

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
