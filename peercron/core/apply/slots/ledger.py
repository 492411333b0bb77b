"""The ledger: the outcome of each slot is written once, and the oldest entries are dropped."""

from __future__ import annotations

from itertools import islice

from peercron.core import rules
from peercron.core.apply.alerts.outcomes import note_run, note_skipped_slot
from peercron.core.apply.alerts.problems import note_missed_slot
from peercron.core.apply.flows.unrepaired import keep_run
from peercron.core.apply.slots.backfill_rows import note_slot
from peercron.core.apply.triggers.incoming_payloads import drop_payloads
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import (
    DELETED_JOBS_KEPT,
    LEDGER_KEPT,
    LEDGER_KEPT_PER_JOB,
    RUNS_KEPT_BYTES,
    RUNS_KEPT_PER_JOB,
)
from peercron.core.model.flows import ALONE, End
from peercron.core.model.parts import result_of_run
from peercron.core.model.repairs import backfill_of
from peercron.core.model.runs import LedgerEntry, Run, RunState
from peercron.core.queries.attempts.repeated_runs import is_repeated
from peercron.core.queries.attempts.retries import asked_pause_ms
from peercron.core.queries.runs.history_rows import raw_row_of_run, row_of_entry
from peercron.core.queries.runs.packed_runs import (
    has_outcome,
    id_of_packed,
    is_of_request,
    pack_entry,
    pack_run,
    prefix_of,
    unpack_run,
)
from peercron.core.queries.slots.admission import NOT_NOW, origin_in_ledger, result_of
from peercron.core.reasons import coded, stored
from peercron.core.row_copies import replace

PAUSED = coded("job_paused")
CLUSTER_PAUSED = coded("cluster_paused")
#: How many of the newest entries are searched for a duplicate. A duplicate would follow soon after the first entry, and
#: searching all entries would cost too much.
ENTRIES_COMPARED = 8


def run_id_of_slot(job_uid: str, slot_ms: int) -> str:
    return f"{job_uid}/{slot_ms}"


def run_id_of_request(job_uid: str, index: int) -> str:
    """Return the id of a manual run. `index`: the index of the command that creates the run."""
    return f"{job_uid}/m{index}"


def run_id_of_event(job_uid: str, index: int, nth: int = 1) -> str:
    """Return the id of a run that an event starts.

    `nth` (1, 2, ...) keeps the ids distinct if one command starts several runs of the job.
    """
    return f"{job_uid}/e{index}" + (f"-{nth}" if nth > 1 else "")


def record_slot(
    state: ClusterState,
    job_uid: str,
    run_id: str,
    slot_ms: int,
    outcome: RunState,
    reason: str,
    *,
    manual: bool = False,
    flow: str = "",
    notifies: bool = True,
    had_params: bool = False,
) -> None:
    """Record a slot that got no run: skipped or missed, with the reason.

    `flow`: id of the slot's flow, if it has one. With `model.flows.ALONE`, the downstream jobs ignore the outcome.
    `notifies`: whether the downstream jobs learn the outcome of a slot that has no flow and is not `manual`.
    """
    kept = stored(state.level, reason)
    entry = LedgerEntry(run_id, slot_ms, manual, outcome, kept, 0, "", 0, state.now_ms)
    if (had_params or (flow in state.flows and state.flows[flow].params)) and state.level in rules.GIVEN_PARAMS:
        entry = replace(entry, had_params=True)
    job = state.jobs.get(job_uid)
    if job is not None and outcome is RunState.SKIPPED:
        note_skipped_slot(state, job, entry)
    _record(state, job_uid, entry)
    key = job.key if job is not None else state.deleted_jobs.get(job_uid, job_uid)
    if state.unwritten is not None:
        state.unwritten.append(row_of_entry(state, job_uid, key, entry, flow))
    state.record_event("run", outcome.value, key, run=run_id, reason=reason)
    if outcome is RunState.MISSED:
        note_missed_slot(state, job_uid, run_id, kept)
    if state.level in rules.FLOWS and (flow or (notifies and key in state.followers and not manual)):
        state.ended.append(End(key, run_id, slot_ms, outcome, flow, has_run=False, reason=kept))


def entry_of_run(state: ClusterState, run: Run) -> LedgerEntry:
    """Return the ledger entry of a run that ends now."""
    tries = run.tries
    return LedgerEntry(
        run_id=run.id,
        slot_ms=run.slot_ms,
        manual=run.manual,
        outcome=run.state,
        reason=run.reason,
        attempts=len(tries),
        member=tries[-1].member if tries else "",
        token=tries[-1].token if tries else 0,
        decided_ms=state.now_ms,
        revision_number=run.revision_number,
        origin=origin_in_ledger(run) if state.level in rules.REPAIRS else "",
        had_params=run.given_count > 0,
    )


def record_run(state: ClusterState, run: Run, *, is_retried: bool = False) -> None:
    """Record a run that has just ended. `is_retried`: its call runs again, so its outcome is no problem yet.

    Besides the ledger entry, store the complete run. The job's oldest stored runs are dropped if they exceed
    RUNS_KEPT_PER_JOB or the job's share of RUNS_KEPT_BYTES.
    """
    entry, packed = entry_of_run(state, run), pack_run(run)
    keep_run(state, run, packed)
    if not is_retried:
        note_run(state, run, entry)
    if not run.flow:
        note_slot(state, run.id, run.state)
    _record(state, run.job_uid, entry)
    if state.unwritten is not None:
        row = raw_row_of_run(state, run)
        state.unwritten.append(replace(row, asks_retry=True) if is_retried and asked_pause_ms(run) else row)
    if state.statistics is not None:
        state.statistics.repeated[is_repeated(state, run)] += 1
    before = state.ended_runs.get(run.job_uid, ())
    if len(before) >= RUNS_KEPT_PER_JOB and not has_outcome(before[0], RunState.SUCCEEDED):
        before = _without_an_unused_run(state, run, before)
    ended = (*before[-(RUNS_KEPT_PER_JOB - 1) :], packed)
    excess = sum(map(len, ended)) - RUNS_KEPT_BYTES // max(1, len(state.jobs))
    while excess > 0 and len(ended) > 1:
        excess -= len(ended[0])
        ended = ended[1:]
    state.ended_runs[run.job_uid] = ended
    drop_payloads(state, run.job_uid, before[: len(before) + 1 - len(ended)])
    if run.state is RunState.SKIPPED and run.reason != NOT_NOW:
        _pass_on_success(state, run)
    elif is_retried and run.flow in ("", ALONE):
        return
    elif run.flow or (run.job_key in state.followers and state.job_uids.get(run.job_key) == run.job_uid):
        result = result_of_run(run) if run.state is RunState.SUCCEEDED else ""
        state.ended.append(End(run.job_key, run.id, run.slot_ms, run.state, run.flow, True, run.reason, result))


def _without_an_unused_run(state: ClusterState, run: Run, ended: tuple[bytes, ...]) -> tuple[bytes, ...]:
    """Drop the oldest run of a backfill that never began, if there is one, to make room for `run`.

    A cancelled backfill has many of them. They must not push out a failed run, whose retry needs its shards and params.
    """
    for nth, packed in enumerate(ended):
        if is_of_request(packed) and backfill_of(id_of_packed(run.job_uid, packed)):
            old = unpack_run(run.job_uid, run.job_key, packed)
            if not (old.attempts or old.ended) and state.level in rules.BACKFILLS_FOLLOW_EDITS:
                return ended[:nth] + ended[nth + 1 :]
    return ended


def _pass_on_success(state: ClusterState, run: Run) -> None:
    """Let the success for which a run was skipped take its place in the flow, so that the later steps go on."""
    if run.flow in state.flows:
        result = result_of(state, state.jobs[run.job_uid], run.done_by)
        state.ended.append(
            End(run.job_key, run.done_by, run.slot_ms, RunState.SUCCEEDED, run.flow, True, run.reason, result)
        )


def entries_kept(state: ClusterState) -> int:
    """Return how many ledger entries a job can have. All jobs share LEDGER_KEPT equally."""
    return min(LEDGER_KEPT_PER_JOB, LEDGER_KEPT // max(1, len(state.jobs)))


def drop_oldest_deleted_jobs(state: ClusterState) -> None:
    """If more than DELETED_JOBS_KEPT deleted jobs still have a history, drop the histories of the oldest ones.

    The history of a deleted job is kept as long as the job still has live runs, or can return.
    """
    excess = len(state.deleted_jobs) - len(state.returnable_jobs) - DELETED_JOBS_KEPT
    if excess <= 0:
        return
    unneeded = (uid for uid in state.deleted_jobs if uid not in state.returnable_jobs and uid not in state.live_runs)
    for uid in tuple(islice(unneeded, excess)):
        del state.deleted_jobs[uid]
        state.ledger.pop(uid, None)
        drop_payloads(state, uid, state.ended_runs.pop(uid, ()))
        state.slices.pop(uid, None)
        state.slices_through.pop(uid, None)


def _record(state: ClusterState, job_uid: str, entry: LedgerEntry) -> None:
    entries = state.ledger.get(job_uid, ())
    prefix = prefix_of(entry.run_id)
    for packed in entries[-ENTRIES_COMPARED:]:
        assert not packed.startswith(prefix), "a slot's outcome is written once"
    state.ledger[job_uid] = (*entries[-(entries_kept(state) - 1) :], pack_entry(entry))
