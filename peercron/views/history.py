"""Rows of the history as JSON-ready data. Live runs have rows of the same form."""

from __future__ import annotations

from typing import TYPE_CHECKING

from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import ALONE
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.runs import LIVE_RUN_STATES, LedgerEntry, Run, RunState
from peercron.core.queries.runs.history_rows import named_nodes
from peercron.core.reasons import words
from peercron.core.reasons.outcomes import outcome_code
from peercron.views.error_lines import FAILURES, error_line
from peercron.views.json_rows import instant, ledger_view, run_view
from peercron.views.name_lists import first_names

if TYPE_CHECKING:
    from peercron.formats.api import jobs as jobs_api
    from peercron.formats.api.history import EndedRun
    from peercron.formats.api.runs import RunView


def run_of_row(row: HistoryRow) -> Run:
    """Build a Run without attempts from a history row. Use it for runs that are no longer in the replicated state."""
    return Run(
        id=row.run_id,
        job_uid=row.job_uid,
        job_key=row.job_key,
        slot_ms=row.slot_ms,
        manual=row.manual,
        state=RunState(row.outcome),
        created_ms=row.slot_ms,
        finished_ms=row.ended_ms,
        reason=row.reason,
        flow=row.flow,
        revision_number=row.revision_number,
    )


def any_ledger_view(state: ClusterState, row: LedgerEntry | HistoryRow) -> jobs_api.LedgerEntry:
    """Return the JSON of a ledger entry, or of a run that only the history has."""
    if not isinstance(row, HistoryRow):
        return ledger_view(state, row)
    entry = LedgerEntry(
        run_id=row.run_id,
        slot_ms=row.slot_ms,
        manual=row.manual,
        outcome=RunState(row.outcome),
        reason=row.reason,
        attempts=row.attempts,
        member="",
        token=row.token,
        decided_ms=row.ended_ms,
        revision_number=row.revision_number,
    )
    view = ledger_view(state, entry)
    view["node"] = next(reversed(named_nodes(row.nodes)[0]), None)
    return view


def any_run_view(state: ClusterState, run: Run | HistoryRow, now_ms: int = 0) -> RunView:
    """Return the JSON of a run of the state, or of one that only the history has."""
    if not isinstance(run, HistoryRow):
        return run_view(state, run, now_ms)
    view = run_view(state, run_of_row(run))
    if run.outcome in FAILURES and run.last_line:
        view["error"] = error_line(run.last_line).text
    if run.attempts:
        names, _ = named_nodes(run.nodes)
        view["attempt_summary"] = {"attempts": run.attempts, "nodes": names, "exit_code": run.exit_code}
        view["started_at"] = instant(run.started_ms)
    return view


def nodes_in_words(row: HistoryRow, separator: str = ", ") -> str:
    """Return the nodes of a row for a sentence. Of a row that does not name all, only a few are given."""
    names, others = named_nodes(row.nodes)
    return first_names(names, len(names) + others) if others else separator.join(names)


def history_view(row: HistoryRow, now_ms: int) -> EndedRun:
    """Return the JSON of a row. `took_ms` of a live run is the time since its start."""
    is_live = row.outcome in LIVE_RUN_STATES
    ended_ms = now_ms if is_live else row.ended_ms
    names, others = named_nodes(row.nodes)
    view: EndedRun = {
        "id": row.run_id,
        "job": row.job_key,
        "slot": row.slot_ms,
        "scheduled_for": instant(row.slot_ms),
        "manual": row.manual,
        "state": row.outcome,
        "reason": words(row.reason),
        "reason_code": outcome_code(row.outcome, row.reason),
        "attempts": row.attempts,
        "nodes": names,
        "exit_code": row.exit_code,
        "started_at": instant(row.started_ms),
        "finished_at": None if is_live else instant(row.ended_ms),
        "took_ms": None if row.started_ms is None else max(0, ended_ms - row.started_ms),
        "flow": "" if row.flow == ALONE else row.flow,
        "last_line": row.last_line,
        "cpu_ms": row.cpu_ms,
        "peak_bytes": row.peak_bytes,
    }
    if row.revision_number:
        view["revision_number"] = row.revision_number
    if others:
        view["more_nodes"] = others
    return view
