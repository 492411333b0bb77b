"""Creates, changes, ends and deletes application jobs."""

from __future__ import annotations

from peercron.core.apply.application_jobs.changes import note_change
from peercron.core.apply.declaration import applies
from peercron.core.apply.jobs import jobs
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.application_jobs import DeclareJob, ExpireApplicationJob, WithdrawJob
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob, ResumeJob
from peercron.core.limits import INSTANT_MS_MAX, STARTED_TOGETHER_MS
from peercron.core.model.application_jobs import ENDED, PAUSED_BY, Timing
from peercron.core.model.jobs import Cursor, Definition, Job
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.queries.jobs.application_jobs import has_expired, is_application_job, task_of
from peercron.core.row_copies import replace
from peercron.core.validation.jobs import flaw


@applies(DeclareJob)
def declare_job(state: ClusterState, command: DeclareJob) -> Verdict:
    """Create or change the job, and set its cursor and its pause. Returns the job's revision."""
    key = command.definition.key
    present = jobs.find(state, key)
    if refused := _refusal(state, command, present):
        return refused
    definition, replaced = _merged(present, command.definition), None
    if present is not None and not is_application_job(present):
        replaced = state.cursors[present.uid]
        if isinstance(verdict := jobs.delete_job(state, DeleteJob(key)), Refused):
            return verdict
        present = None
    if isinstance(verdict := jobs.put_job(state, PutJob(definition)), Refused):
        return verdict
    job = state.jobs[state.job_uids[key]]
    if replaced is not None and replaced.after_ms:  # the replaced job has handled these slots
        state.cursors[job.uid] = Cursor(replaced.after_ms, ran_early=replaced.ran_early)
    before = task_of(present) if present is not None else None
    _follow_pause(state, job, command, has_changed=before != job.definition.task)
    is_rescheduled = before is None or before.schedule != task_of(job).schedule
    next_ms = _next_ms(state.cursors[job.uid], command, is_rescheduled=is_rescheduled)
    set_next(state, job, next_ms, command.scheduler)
    return Done(state.index, state.jobs[job.uid].revision)


@applies(WithdrawJob)
def withdraw_job(state: ClusterState, command: WithdrawJob) -> Verdict:
    """End the job. Unless it is stored, it stays for a while: processes that still have it would declare it again."""
    job = jobs.find(state, command.key)
    if job is None or not _exists(state, job):
        return refuse(state.index, Refusal.NOT_FOUND, "no_job", command.key)
    if task_of(job).store and job.uid not in state.live_runs and job.key not in state.followers:
        return jobs.delete_job(state, DeleteJob(job.key))
    set_next(state, job, ENDED)
    return Done(state.index, job.uid)


@applies(ExpireApplicationJob)
def expire_application_job(state: ClusterState, command: ExpireApplicationJob) -> Verdict:
    """Delete the job, unless a scheduler has used it since the leader looked."""
    job = state.jobs.get(command.job_uid)
    if job is None or not is_application_job(job) or not has_expired(state, job, state.now_ms):
        return refuse(state.index, Refusal.STALE_PLAN, "application_job_in_use", command.job_uid)
    return jobs.delete_job(state, DeleteJob(job.key))


def set_next(state: ClusterState, job: Job, next_ms: int | None, scheduler: int = 0) -> None:
    """Set the instant that is due next. A stored job that ends loses its data, so that no export brings it back."""
    state.cursors[job.uid] = replace(state.cursors[job.uid], next_ms=next_ms)
    job, task = state.jobs[job.uid], task_of(job)
    if next_ms == ENDED and task.data:
        definition = replace(job.definition, task=replace(task, data=""))
        state.jobs[job.uid] = replace(job, definition=definition)
    note_change(state, job, scheduler)
    state.touch(job.uid)


def _exists(state: ClusterState, job: Job) -> bool:
    """Return whether a scheduler would list the job."""
    if not is_application_job(job):
        return False
    return state.cursors[job.uid].next_ms != ENDED and bool(task_of(job).data or not task_of(job).store)


def _refusal(state: ClusterState, command: DeclareJob, present: Job | None) -> Refused | None:
    definition = command.definition
    if not isinstance(definition.task, ApplicationTask):
        return refuse(state.index, Refusal.INVALID, "not_an_application_job", definition.key)
    if problem := flaw(_merged(present, definition), state.level):
        return Refused(state.index, Refusal.INVALID, problem)
    if command.next_ms is not None and not 0 < command.next_ms <= INSTANT_MS_MAX:
        return refuse(state.index, Refusal.INVALID, "number_range", "next_ms", 1, INSTANT_MS_MAX)
    if command.scheduler and command.scheduler not in state.schedulers:
        return refuse(state.index, Refusal.STALE_TOKEN, "client_session_ended", command.scheduler)
    is_replaceable = present is None or is_application_job(present)
    if present is not None and not is_replaceable and (present.definition.owner or None) != command.replaces_owner:
        return refuse(state.index, Refusal.INVALID, "not_an_application_job", definition.key)
    exists = present is not None and _exists(state, present) and task_of(present).store == definition.task.store
    if command.if_exists is True and not exists:
        return refuse(state.index, Refusal.NOT_FOUND, "no_job", definition.key)
    if command.if_exists is False and exists and present is not None:
        return refuse(state.index, Refusal.CONFLICT, "job_revision", definition.key, present.revision)
    return None


def _merged(present: Job | None, declared: Definition) -> Definition:
    """Return the declared definition with the settings that an operator has given the job."""
    if present is None:
        return declared
    old = present.definition
    said = declared.notify if declared.notify.to or declared.notify.is_quiet else old.notify
    notify = replace(old.notify, to=said.to, is_quiet=said.is_quiet)
    if not is_application_job(present):
        return replace(declared, notify=notify, tags=old.tags)
    return replace(old, task=declared.task, description=declared.description, notify=notify)


def _follow_pause(state: ClusterState, job: Job, command: DeclareJob, *, has_changed: bool) -> None:
    """Pause or resume the job. A process that only starts again with the same job changes neither."""
    if not has_changed and command.timing is not Timing.MOVE:
        return
    if command.next_ms is None:
        if not job.paused:
            jobs.pause_job(state, PauseJob(job.key, by=PAUSED_BY))
    elif job.paused and (command.resume or job.paused_by == PAUSED_BY):
        jobs.resume_job(state, ResumeJob(job.key))
        if command.timing is Timing.MOVE:  # the instant was chosen now, so it runs even if it is a moment ago
            cursor = state.cursors[job.uid]
            through_ms = min(cursor.paused_through_ms, command.next_ms - 1)
            state.cursors[job.uid] = replace(cursor, paused_through_ms=through_ms)


def _next_ms(cursor: Cursor, command: DeclareJob, *, is_rescheduled: bool) -> int | None:
    """Return the instant that is due next after the declaration. It is never one that was claimed."""
    wanted_ms, known_ms = command.next_ms, cursor.next_ms
    is_open = is_rescheduled or known_ms is None or known_ms == ENDED
    if wanted_ms is None:
        return None if is_open else known_ms
    if wanted_ms <= cursor.after_ms:
        # A job that is added again with an older date is another run, so it needs another slot.
        is_another = is_open and command.timing is Timing.MOVE and wanted_ms < cursor.after_ms
        return cursor.after_ms + 1 if is_another else known_ms
    if command.timing is Timing.START and not is_rescheduled:
        has_just_run = known_ms is not None and wanted_ms - cursor.after_ms < STARTED_TOGETHER_MS
        is_about_to_run = not is_open and abs(wanted_ms - (known_ms or 0)) < STARTED_TOGETHER_MS
        return known_ms if has_just_run or is_about_to_run else wanted_ms
    return wanted_ms if is_open or command.timing is Timing.MOVE else known_ms
