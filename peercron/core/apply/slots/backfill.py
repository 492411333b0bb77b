"""Backfills: manual runs for past slots."""

from __future__ import annotations

from itertools import pairwise

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.jobs.jobs import find
from peercron.core.apply.runs.run_requests import RunRequest
from peercron.core.apply.runs.runs import advance, cancel, cancel_flow, enqueue
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.runs import Backfill, CancelBackfill
from peercron.core.limits import LIVE_RUNS_PER_JOB_MAX, OLD_SUCCESSES_MAX, POSTED_RUNS_MAX, QUEUED_SLOTS_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.policies import Overlap
from peercron.core.model.repairs import BackfillRow, Repair
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.queries.runs.lookups import entries_of, live_runs
from peercron.core.queries.slots.outcomes import jobs_of_slot, live_slots
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.core.validation.params import flaw_of_run


@applies(Backfill)
def backfill(state: ClusterState, command: Backfill) -> Verdict:
    """Create runs for past slots. Returns how many were created.

    All these runs wait for their turn: the job's overlap policy skips none of them. With overlap = allow, they run at
    the same time, as far as `concurrency` allows. With other policies, they run one after another. If each run begins a
    flow, at most `at_once` of these flows run at the same time.
    """
    job = find(state, command.key)
    if job is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_job", command.key)
    if is_application_job(job):
        return refuse(state.index, Refusal.INVALID, "runs_in_application", job.key)
    refused = _refusal(state, job, command)
    if refused is not None:
        return refused
    if command.judged_index and not (command.force and state.level in rules.BACKFILLS_FOLLOW_EDITS):
        wanted = _still_wanted(state, job, command)
    else:
        wanted = slots_to_run(state, job, command.slots, force=command.force)
    queued = waiting_runs(state, job)
    if queued + len(wanted) > QUEUED_SLOTS_MAX:
        return refuse(state.index, Refusal.LIMIT, "backfill_limit", len(wanted), queued, QUEUED_SLOTS_MAX)
    backfill_id, repair = ledger.run_id_of_request(job.uid, state.index), None
    if wanted and state.level in rules.REPAIRS:
        outcomes, repair = (RunState.QUEUED,) * len(wanted), Repair(command.force)
        row = BackfillRow(backfill_id, job.uid, state.now_ms, wanted, outcomes, command.force)
        edited_index = state.index if _may_be_outdated(state, job, command) else 0
        state.backfills[backfill_id] = replace(row, old_successes=command.old_successes, edited_index=edited_index)
    for nth, slot_ms in enumerate(wanted):
        request = RunRequest(f"{backfill_id}-{nth}", slot_ms, manual=True, flows_at_once=command.at_once, repair=repair)
        enqueue(state, job, request)
    state.touch(job.uid)
    return Done(state.index, len(wanted))


def _may_be_outdated(state: ClusterState, job: Job, command: Backfill) -> bool:
    """Return whether an edit may have come between the choice of the slots and this command."""
    if job.definition.after:  # the slots of a join come from its ledger
        return False
    has_calendars = job.definition.include or job.definition.exclude  # a calendar has no revision
    edited_index = state.index - 1 if has_calendars else job.revision
    return state.level in rules.BACKFILLS_FOLLOW_EDITS and 0 < command.judged_index < edited_index


def waiting_runs(state: ClusterState, job: Job) -> int:
    """Return how many runs count against the limit of a backfill. Repairs must leave room for the job's slots."""
    live = live_runs(state, job.uid)
    excess = sum(run.is_repair for run in live) + QUEUED_SLOTS_MAX - POSTED_RUNS_MAX
    return max(excess, sum(run.state is RunState.QUEUED for run in live))


@applies(CancelBackfill)
def cancel_backfill(state: ClusterState, command: CancelBackfill) -> Verdict:
    """Cancel the runs and flows of a backfill that have not ended. Returns their number."""
    row = state.backfills.get(command.backfill_id)
    if row is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_backfill", command.backfill_id)
    if row.ended_ms:
        return refuse(state.index, Refusal.CONFLICT, "backfill_ended", row.id)
    state.backfills[row.id] = replace(row, cancelled=True)
    live = [f"{row.id}-{nth}" for nth, outcome in enumerate(row.outcomes) if outcome is RunState.QUEUED]
    for run_id in live:  # first of all, so that the end of one run starts no other
        if run_id in state.runs:
            cancel(state, state.runs[run_id], coded("cancelled_on_request"))
    for flow_id in live:
        if flow_id in state.flows:
            cancel_flow(state, state.flows[flow_id], coded("flow_cancelled"))
    advance(state, row.job_uid)
    return Done(state.index, len(live))


def slots_to_run(state: ClusterState, job: Job, slots: tuple[int, ...], *, force: bool) -> tuple[int, ...]:
    """Return the slots that need a run. Leave out slots with a live run and, unless `force` is set, slots that the
    job's ledger lists as succeeded.
    """
    settled = {run.slot_ms for run in live_runs(state, job.uid)}
    if not force:
        settled |= {e.slot_ms for e in entries_of(state, job.uid) if e.outcome is RunState.SUCCEEDED}
    return tuple(slot_ms for slot_ms in slots if slot_ms not in settled)


def _still_wanted(state: ClusterState, job: Job, command: Backfill) -> tuple[int, ...]:
    """Return the slots without those that another request has taken up since the proposing node judged them."""
    settled = live_slots(state, jobs_of_slot(state, job))
    newer = (entry for entry in entries_of(state, job.uid) if entry.token > command.judged_index)
    settled |= {entry.slot_ms for entry in newer if entry.outcome is RunState.SUCCEEDED}
    return tuple(slot_ms for slot_ms in command.slots if slot_ms not in settled)


def _refusal(state: ClusterState, job: Job, command: Backfill) -> Refused | None:
    slots = command.slots
    if not slots or any(later <= earlier for earlier, later in pairwise((-1, *slots))) or slots[-1] > state.now_ms:
        return refuse(state.index, Refusal.INVALID, "backfill_slots")
    if len(slots) > QUEUED_SLOTS_MAX:
        return refuse(state.index, Refusal.LIMIT, "backfill_slots_max", len(slots), QUEUED_SLOTS_MAX)
    if len(command.old_successes) > OLD_SUCCESSES_MAX:
        return refuse(state.index, Refusal.LIMIT, "number_range", "old_successes", 0, OLD_SUCCESSES_MAX)
    if not 1 <= command.at_once <= LIVE_RUNS_PER_JOB_MAX:
        return refuse(state.index, Refusal.INVALID, "number_range", "at_once", 1, LIVE_RUNS_PER_JOB_MAX)
    if is_leaderless(job.definition):
        return refuse(state.index, Refusal.CONFLICT, "slices_run_by_nodes", job.key)
    if job.definition.overlap is Overlap.REPLACE:
        return refuse(state.index, Refusal.CONFLICT, "backfill_with_replace", job.key)
    if problem := flaw_of_run(job.definition, (), state.level):
        return Refused(state.index, Refusal.INVALID, problem)
    return None
