"""Adds to the lists of the state the runs that only the history has, after a recovery or a restore.

The old cluster may have run a slot that this one lists as missed or lost, for example. A run that is live here counts
as live, because it still holds its locks and can get another attempt.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial
from heapq import merge
from itertools import chain
from typing import Final

from peercron.core.limits import GENERATION_SHIFT, LEDGER_KEPT_PER_JOB
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import UNREPORTED_STATES, LedgerEntry, Run
from peercron.core.queries.runs.lookups import entries_of, find_run, runs_of
from peercron.core.queries.slots.outcomes import ledger_lacks_through_ms
from peercron.errors import Refused
from peercron.node.history.history_file import Question
from peercron.node.history.queries import foreign_runs, rows_of_runs
from peercron.node.port import NodePort

#: The lists of a job look at this many of its rows: a full ledger of each cluster.
ROWS_COMPARED: Final = 2 * LEDGER_KEPT_PER_JOB


async def merged_runs(node: NodePort, key: str, uid: str) -> Iterable[Run | HistoryRow]:
    """Return the runs of a job in the order of `runs_of`, with those that only the history has."""
    rows = await _lacking_rows(node, key, uid)
    if not rows:
        return runs_of(node.state, uid)
    runs = list(runs_of(node.state, uid))
    kept = {run.id for run in runs}
    dropped = [each.decided_ms for each in entries_of(node.state, uid) if each.attempts and each.run_id not in kept]
    listed = [row for row in rows.values() if row.run_id in kept or not dropped or row.ended_ms > dropped[-1]]
    ended: list[Run | HistoryRow] = [run for run in runs if run.finished_ms is not None and run.id not in rows]
    live = (find_run(node.state, run.id) or run for run in runs if run.finished_ms is None)  # they may change meanwhile
    return chain(live, merge(ended, listed[::-1], key=_end_ms, reverse=True))


async def merged_ledger(node: NodePort, key: str, uid: str) -> list[LedgerEntry | HistoryRow]:
    """Return the ledger of a job, the oldest outcome first, with the runs that only the history has."""
    rows = await _lacking_rows(node, key, uid)
    own: list[LedgerEntry | HistoryRow] = [entry for entry in entries_of(node.state, uid) if entry.run_id not in rows]
    return list(merge(own, rows.values(), key=_end_ms))[-LEDGER_KEPT_PER_JOB:]


async def corrections(node: NodePort, listed: Sequence[tuple[str, str, int, str]]) -> dict[str, HistoryRow]:
    """Return run id -> row, where the history corrects a run. Each is given as (job key, run id, slot, its state)."""
    outcomes = {run_id: outcome for _, run_id, _, outcome in listed}
    runs = [each[:3] for each in listed if each[3] in UNREPORTED_STATES]
    rows = await _ask(node, partial(rows_of_runs, runs=runs)) if runs else []
    return {row.run_id: row for row in rows if _corrects(row, outcomes[row.run_id])}


async def ends_of_live_runs(node: NodePort, runs: Sequence[Run]) -> list[HistoryRow]:
    """Return the rows that another cluster has written for these live runs."""
    return await _ask(node, partial(rows_of_runs, runs=((run.job_key, run.id, run.slot_ms) for run in runs)))


async def _lacking_rows(node: NodePort, key: str, uid: str) -> dict[str, HistoryRow]:
    """Return run id -> row, the oldest end first, for the runs or ends that the ledger lacks in the time it covers."""
    tokens = (node.state.generation - 1) << GENERATION_SHIFT, node.state.index
    rows = await _ask(node, partial(foreign_runs, key=key, uid=uid, own_tokens=tokens, limit=ROWS_COMPARED))
    if not rows:
        return {}
    state = node.state
    listed = {entry.run_id: entry.outcome for entry in entries_of(state, uid)}
    since_ms = ledger_lacks_through_ms(state, uid)
    covered = (row for row in rows if row.run_id in listed or row.ended_ms > since_ms)
    lacking = [row for row in covered if row.run_id not in state.runs and _corrects(row, listed.get(row.run_id, ""))]
    return {row.run_id: row for row in sorted(lacking, key=_end_ms)}


def _corrects(row: HistoryRow, listed: str) -> bool:
    """Return whether the row has a run that the state lacks, or an end that no node has reported to this cluster."""
    return row.attempts > 0 and listed != row.outcome and (not listed or listed in UNREPORTED_STATES)


def _end_ms(run: Run | LedgerEntry | HistoryRow) -> int:
    if isinstance(run, LedgerEntry):
        return run.decided_ms
    return run.ended_ms if isinstance(run, HistoryRow) else run.finished_ms or 0


async def _ask(node: NodePort, question: Question[list[HistoryRow]]) -> list[HistoryRow]:
    if node.state.generation > 1:
        with suppress(Refused):  # the state is all that is known now
            return await node.history.ask(question)
    return []
