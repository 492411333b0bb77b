"""Sessions of schedulers, and the runs that they claim.

A claimed run has one attempt, which belongs to a client session and to no node. It is never retried.
"""

from __future__ import annotations

from typing import Final

from peercron.core.apply.alerts.pings import note_start
from peercron.core.apply.application_jobs.declarations import set_next
from peercron.core.apply.coordination import leases
from peercron.core.apply.coordination.locks import free_locks_of_attempt
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.lifecycle import add_run, begin_flow
from peercron.core.apply.jobs import jobs
from peercron.core.apply.runs.attempt_grants import record_step
from peercron.core.apply.runs.attempts import OUTCOMES, clipped, note_late_result
from peercron.core.apply.runs.runs import count, end
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.application_jobs import ClaimRun, FinishClaimedRun, OpenScheduler
from peercron.core.commands.leases import OpenClient
from peercron.core.commands.runs import AttemptFinished
from peercron.core.limits import CLAIM_AHEAD_MS_MAX, INSTANT_MS_MAX, REASON_LENGTH_MAX, SCHEDULERS_MAX
from peercron.core.model.application_jobs import ENDED, ClaimOutcome
from peercron.core.model.jobs import Job
from peercron.core.model.repairs import work_key
from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.core.names import is_valid_name
from peercron.core.portable_text import is_printable
from peercron.core.queries.jobs.application_jobs import (
    awaits_resume,
    is_application_job,
    outlasts_pause,
    settled_claim,
    task_of,
)
from peercron.core.queries.jobs.pauses import paused_until_ms
from peercron.core.queries.runs.lookups import find_run, live_runs
from peercron.core.queries.slots.rewinds import has_run_early
from peercron.core.reasons import coded, free_text, stored
from peercron.core.row_copies import replace

_REPORTED: Final = frozenset({AttemptState.SUCCEEDED, AttemptState.FAILED, AttemptState.LOST})


@applies(OpenScheduler)
def open_scheduler(state: ClusterState, command: OpenScheduler) -> Verdict:
    """Open the session. Returns its id."""
    if not is_valid_name(command.namespace) or not is_printable(command.label, state.level) or ":" not in command.label:
        return refuse(state.index, Refusal.INVALID, "invalid_scheduler")
    if len(state.schedulers) >= SCHEDULERS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_schedulers", SCHEDULERS_MAX)
    verdict = leases.open_client(state, OpenClient(command.label, command.ttl_ms))
    if isinstance(verdict, Done):
        state.schedulers[state.index] = command.namespace
    return verdict


@applies(ClaimRun)
def claim_run(state: ClusterState, command: ClaimRun) -> Verdict:
    """Decide the slot if the cursor has reached it, and move the cursor."""
    job = jobs.find(state, command.key)
    if job is None or not is_application_job(job):
        return refuse(state.index, Refusal.NOT_FOUND, "no_job", command.key)
    if refused := _refusal(state, command):
        return refused
    if result := settled_claim(state, job, command.scheduler, command.due_ms) or _obstacle(state, job, command):
        return Done(state.index, str(result))
    run_id = ledger.run_id_of_slot(job.uid, command.slot_ms)
    state.cursors[job.uid] = replace(state.cursors[job.uid], after_ms=command.slot_ms)
    set_next(state, job, command.next_ms, command.scheduler)
    if has_run_early(state.cursors[job.uid], command.slot_ms):
        return Done(state.index, ClaimOutcome.TAKEN.value)
    if success := state.lost_successes.get(work_key(job.uid, command.slot_ms)):
        why = coded("done_by", success)
        ledger.record_slot(state, job.uid, run_id, command.slot_ms, RunState.SKIPPED, why, notifies=False)
        return Done(state.index, ClaimOutcome.TAKEN.value)
    outcome, reason = _decision(state, job, command)
    if outcome is ClaimOutcome.GRANTED:
        _start(state, state.jobs[job.uid], run_id, command)
        return Done(state.index, run_id)
    without_run = RunState.MISSED if outcome is ClaimOutcome.MISSED else RunState.SKIPPED
    ledger.record_slot(state, job.uid, run_id, command.slot_ms, without_run, reason)
    return Done(state.index, outcome.value)


@applies(FinishClaimedRun)
def finish_claimed_run(state: ClusterState, command: FinishClaimedRun) -> Verdict:
    """End the run. If it was lost already, the outcome is only noted."""
    if command.outcome not in _REPORTED:
        return refuse(state.index, Refusal.INVALID, "not_an_outcome", command.outcome.value)
    if command.run_id not in state.claimed_runs.get(command.scheduler, ()):
        run = find_run(state, command.run_id)
        if run is not None and run.attempts and 0 < command.scheduler == run.attempts[0].scheduler:
            note_late_result(state, AttemptFinished(run.id, run.attempts[0].token, command.outcome, state.now_ms))
        return refuse(state.index, Refusal.STALE_TOKEN, "run_not_claimed", command.run_id, command.scheduler)
    reason = free_text(state.level, command.reason)[:REASON_LENGTH_MAX]
    _end(state, state.runs[command.run_id], command.outcome, reason, clipped(command.output_tail))
    return Done(state.index, command.run_id)


def lose_claimed_runs(state: ClusterState, scheduler: int, reason: str) -> None:
    """End all runs of the scheduler as lost."""
    for run_id in tuple(state.claimed_runs.get(scheduler, ())):
        _end(state, state.runs[run_id], AttemptState.LOST, reason)


def _end_scheduler(state: ClusterState, client: int) -> None:
    if state.schedulers.pop(client, None) is not None:
        lose_claimed_runs(state, client, coded("scheduler_gone"))


leases.CLIENT_ENDS.append(_end_scheduler)


def _refusal(state: ClusterState, command: ClaimRun) -> Refused | None:
    is_ordered = 0 < command.due_ms <= command.slot_ms <= INSTANT_MS_MAX
    if not is_ordered or not (command.next_ms == ENDED or command.slot_ms < command.next_ms <= INSTANT_MS_MAX):
        return refuse(state.index, Refusal.INVALID, "claim_order")
    if command.scheduler not in state.schedulers:
        return refuse(state.index, Refusal.STALE_TOKEN, "client_session_ended", command.scheduler)
    return None


def _obstacle(state: ClusterState, job: Job, command: ClaimRun) -> ClaimOutcome | None:
    """Return why the claim decides nothing, or None."""
    task, next_ms = task_of(job), state.cursors[job.uid].next_ms
    if next_ms is not None and (next_ms == ENDED or command.due_ms < next_ms):
        return ClaimOutcome.TAKEN
    if command.version != task.version:
        return ClaimOutcome.SUPERSEDED
    if command.slot_ms > state.now_ms + CLAIM_AHEAD_MS_MAX or (state.stage is not None and state.stage.ending):
        return ClaimOutcome.WAIT
    if awaits_resume(state, job, slot_ms=command.slot_ms, next_ms=command.next_ms):
        return ClaimOutcome.WAIT
    # Slots that were due together run one after another, and do not count as overlapping.
    is_backlog = any(command.slot_ms <= run.created_ms for run in live_runs(state, job.uid))
    return ClaimOutcome.WAIT if is_backlog else None


def _decision(state: ClusterState, job: Job, command: ClaimRun) -> tuple[ClaimOutcome, str]:
    """Return whether the slot runs, and why not."""
    slot_ms, live = command.slot_ms, state.live_runs.get(job.uid, ())
    if not outlasts_pause(state, slot_ms=slot_ms, next_ms=command.next_ms):
        if slot_ms <= max(job.paused_until_ms(slot_ms), state.cursors[job.uid].paused_through_ms):
            return ClaimOutcome.PAUSED, ledger.PAUSED
        if slot_ms <= paused_until_ms(state, slot_ms):
            return ClaimOutcome.PAUSED, ledger.CLUSTER_PAUSED
    if command.missed:
        return ClaimOutcome.MISSED, coded("claimed_too_late", max(0, state.now_ms - slot_ms))
    if len(live) >= task_of(job).max_instances:
        return ClaimOutcome.MAX_INSTANCES, coded("max_instances", live[0], task_of(job).max_instances)
    return ClaimOutcome.GRANTED, ""


def _start(state: ClusterState, job: Job, run_id: str, command: ClaimRun) -> None:
    process, now_ms = state.leases[command.scheduler].name, state.now_ms
    attempt = Attempt(
        n=1,
        member=process,
        session=command.scheduler,
        token=state.index,
        state=AttemptState.STARTED,
        assigned_ms=now_ms,
        started_ms=now_ms,
        why=stored(state.level, coded("claimed_first")),
        scheduler=command.scheduler,
    )
    run = state.runs[run_id] = Run(
        id=run_id,
        job_uid=job.uid,
        job_key=job.key,
        slot_ms=command.slot_ms,
        manual=False,
        state=RunState.RUNNING,
        created_ms=now_ms,
        attempts=(attempt,),
        definition=job.definition,
        revision_number=job.revision_number,
        flow=begin_flow(state, job, run_id, command.slot_ms, ()),
    )
    add_run(state, run)
    count(state, run_id)
    state.last_token = state.index
    state.live_runs[job.uid] = (*state.live_runs.get(job.uid, ()), run_id)
    state.claimed_runs.setdefault(command.scheduler, {})[run_id] = command.due_ms
    record_step(state, run, "created", by="schedule", flow=run.flow)
    record_step(state, run, "assigned", node=process, attempt=1, token=attempt.token)
    record_step(state, run, "started", attempt=1, token=attempt.token)
    note_start(state, run)
    if state.statistics is not None:
        state.statistics.started(run, attempt, command.slot_ms)


def _end(state: ClusterState, run: Run, outcome: AttemptState, reason: str, output_tail: str = "") -> None:
    ended = replace(run.attempts[0], state=outcome, finished_ms=state.now_ms, reason=reason, output_tail=output_tail)
    held = state.claimed_runs[ended.scheduler]
    del held[run.id]
    if not held:
        del state.claimed_runs[ended.scheduler]
    free_locks_of_attempt(state, run.id, ended.token, lost=outcome is AttemptState.LOST)
    if state.statistics is not None:
        state.statistics.ended(ended)
    end(state, replace(run, attempts=(ended,)), OUTCOMES.get(outcome, RunState.LOST), reason)
