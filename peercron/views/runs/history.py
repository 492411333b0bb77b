"""Rows of the history with their error lines, and as JSON-ready data. Live runs have rows of the same form."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.flows import ALONE
from peercron.core.model.history_rows import HistoryRow, Unwritten
from peercron.core.model.runs import LIVE_RUN_STATES, LedgerEntry, Run, RunState
from peercron.core.queries.runs.history_rows import named_nodes, raw_row_of_run, row_of_entry
from peercron.core.queries.runs.lookups import packed_since
from peercron.core.queries.runs.packed_runs import id_of_packed, unpack_entry, unpack_run
from peercron.core.reasons import words
from peercron.core.reasons.outcomes import outcome_code
from peercron.core.row_copies import replace
from peercron.system.text.error_lines import find_error_line, shortened
from peercron.views.json_rows import instant, ledger_view, run_view
from peercron.views.name_lists import first_names
from peercron.views.runs.error_lines import FAILURES, error_line

if TYPE_CHECKING:
    from peercron.formats.api import jobs as jobs_api
    from peercron.formats.api.history import EndedRun
    from peercron.formats.api.runs import RunView

#: The error line of a run is shortened to this length.
LAST_LINE_LENGTH_MAX: Final = 200


def with_last_line(row: Unwritten) -> Unwritten:
    """Return a row of `ClusterState.unwritten` as the history has it: with the error line in place of the output."""
    return _with_last_line(row) if type(row) is HistoryRow else row


def _with_last_line(row: HistoryRow) -> HistoryRow:
    if not row.output_tail:
        return row
    return replace(
        row, last_line=shortened(find_error_line(row.output_tail).text, LAST_LINE_LENGTH_MAX), output_tail=""
    )


def row_of_run(state: ClusterState, run: Run) -> HistoryRow:
    return _with_last_line(raw_row_of_run(state, run))


def known_rows(
    state: ClusterState, job_uid: str, since_ms: int, until_ms: int, kept: int
) -> tuple[list[HistoryRow], bool]:
    """Return a job's rows for the runs and slots that ended between two instants.

    Also return whether the rows are complete. They are incomplete if the ledger has dropped entries of this period, or
    if a run's details were dropped and only its ledger entry is left. Another thread may call this function, because it
    only reads immutable rows.

    `kept`: the maximum number of ledger entries per job.
    """
    packed = packed_since(state, job_uid, since_ms)
    is_whole = not packed or len(packed) < kept or len(packed) < len(state.ledger.get(job_uid, ()))
    job = state.jobs.get(job_uid)
    key = job.key if job is not None else state.deleted_jobs.get(job_uid, job_uid)
    in_full = {id_of_packed(job_uid, each): each for each in state.ended_runs.get(job_uid, ())} if packed else {}
    rows = []
    for each in packed:
        entry = unpack_entry(job_uid, each)
        if entry.decided_ms > until_ms:
            break
        run = in_full.get(entry.run_id)
        if run is not None:
            rows.append(row_of_run(state, unpack_run(job_uid, key, run)))
        else:
            rows.append(row_of_entry(state, job_uid, key, entry))
            is_whole = is_whole and not entry.attempts
    return rows, is_whole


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
