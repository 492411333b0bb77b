"""Creates, changes, moves, deletes, pauses and resumes jobs, runs them by hand, and applies whole files of jobs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from peercron.core import rules
from peercron.core.apply.alerts.edited_jobs import follow_former_steps, forget_alerts
from peercron.core.apply.alerts.pings import forget_pings
from peercron.core.apply.application_jobs.changes import note_change, note_deletion
from peercron.core.apply.declaration import applies
from peercron.core.apply.flows.dependency_index import (
    begin_flows_of_live_runs,
    flaw_of_dependencies,
    follow_upstreams,
    unfollow_upstreams,
)
from peercron.core.apply.flows.edited_jobs import note_steps_at_risk
from peercron.core.apply.flows.lifecycle import flow_to_repeat, reopen_step
from peercron.core.apply.jobs import revisions
from peercron.core.apply.jobs.deleted_jobs import bring_back, keep_for_return, restore_job_order
from peercron.core.apply.jobs.job_files import (
    refusal_of_count,
    refusal_of_resource,
    store_file_links,
    store_owners,
    store_resources,
    with_links_for_owner,
)
from peercron.core.apply.jobs.job_moves import (
    Moves,
    due_moves,
    keys_in_live_flows,
    move_keys,
    obstacle_to_move,
    obstacles_to_moves,
    with_moved_upstreams,
)
from peercron.core.apply.jobs.jobs_by_topic import index_triggers, too_many_listeners, unindex_triggers
from peercron.core.apply.jobs.part_limits import declare_part_limits, without_outdated_part_limit
from peercron.core.apply.jobs.run_params import follow_default_params
from peercron.core.apply.jobs.signature_defaults import declare_parameters, without_outdated_signature
from peercron.core.apply.members.health_results import drop_results_of_changed_checks, drop_results_of_job
from peercron.core.apply.modes.slice_mode import arrange
from peercron.core.apply.pools.pool_queues import leave_pool_queue, rank_again
from peercron.core.apply.queues.queue_item_runs import move_waiting_runs
from peercron.core.apply.runs import placement_history
from peercron.core.apply.runs.job_locks import leave_lock_queue
from peercron.core.apply.runs.run_requests import RunRequest
from peercron.core.apply.runs.runs import (
    admit,
    advance,
    cancel,
    end,
    live_runs_and_shards,
    overlap_obstacle,
    release_held_runs,
    update_turns,
    update_waiting_runs,
)
from peercron.core.apply.runs.shards import shards_to_repeat
from peercron.core.apply.slots import ledger
from peercron.core.apply.slots.backfill_reviews import hold_for_review
from peercron.core.apply.slots.backfill_rows import forget_backfills
from peercron.core.apply.slots.calendars import after_edit, calendar_keys, first_cursor_ms, unknown_calendar
from peercron.core.apply.slots.cluster_pause import end_of_pause_ms
from peercron.core.apply.triggers.incoming_payloads import keep_payload, payload_to_repeat
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.jobs import ApplyJobs, DeleteJob, MoveJob, PauseJob, PutJob, ResumeJob, RollBackJob
from peercron.core.commands.runs import RunJob
from peercron.core.limits import JOBS_MAX, JOBS_PER_APPLY_MAX, JOBS_PER_FILE_MAX, PAUSE_MS_MAX, REASON_LENGTH_MAX
from peercron.core.model.application_jobs import PAUSED_BY
from peercron.core.model.flows import ALONE
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Cursor, Definition, Job, PauseSource
from peercron.core.model.resources import DeclaredCalendar
from peercron.core.model.runs import Run, RunState
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.names import CRONTAB_OWNER, short_name
from peercron.core.preconditions import is_expected
from peercron.core.queries.flows.packed_flows import find_flow
from peercron.core.queries.flows.part_plans import obstacle_to_retry
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.jobs.namespace_jobs import enter_namespace, leave_namespace
from peercron.core.queries.jobs.owners import (
    new_resource_owners,
    overwrites,
    own_moves,
    owner_conflicts,
    pruning,
)
from peercron.core.queries.jobs.revisions import find_revision, restored_definition, revisions_of
from peercron.core.queries.jobs.statuses import (
    is_exported_as_paused_by_hand,
    is_paused_by_hand,
    pause_after,
    pause_after_file,
    present_pause,
)
from peercron.core.queries.locks import lock_of
from peercron.core.queries.queues.calls import former_targets
from peercron.core.queries.runs.lookups import find_entry, find_run, live_runs
from peercron.core.queries.runs.params import RunParams, kept_params, lacks_given_params
from peercron.core.queries.slots.admission import has_repairs, retry_of
from peercron.core.queries.slots.rewinds import set_now_ms
from peercron.core.queries.slots.waiting_work import refusal_of_sender, slot_of_new_work
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.core.validation.for_each import flaw_of_request
from peercron.core.validation.jobs import flaw, flaws_of_moves
from peercron.core.validation.params import flaw_of_run


@applies(PutJob)
def put_job(state: ClusterState, command: PutJob) -> Verdict:
    """Create or replace a job. Returns its revision."""
    present = find(state, command.definition.key)
    if command.minds_owner and present is not None and not command.definition.owner:
        command = replace(command, definition=replace(command.definition, owner=present.definition.owner))
    if refused := refusal_of_put(state, present, command):
        return refused
    if command.minds_owner and present is not None and overwrites(present, command.definition):
        return refuse(state.index, Refusal.CONFLICT, "other_owner", "job", present.key, present.definition.owner)
    is_absent = present is None
    if is_absent and (present := _returned(state, command.definition, is_applied=False, is_file=False)) is not None:
        restore_job_order(state, len(state.jobs) - 1)
    job = _put(state, present, command.definition, uid=f"{state.index:x}")
    if is_absent:
        _skip_done_slot(state, job, command.status)
    _set_status_by_hand(state, job, command.paused, command.status, is_new=present is None)
    return Done(state.index, job.revision)


def refusal_of_put(state: ClusterState, present: Job | None, command: PutJob) -> Refused | None:
    """Return why the definition cannot replace `present`, or None if it can. This changes nothing."""
    definition = command.definition
    leaving = (present.key,) if present is not None and present.key != definition.key else ()
    problem = flaw(definition, state.level) or _flaw_of_change(present, definition)
    problem = problem or flaw_of_dependencies(state, {definition.key: definition}, leaving)
    problem = problem or unknown_calendar(state, (definition,)) or _flaw_of_status(state, command.status)
    if problem:
        return Refused(state.index, Refusal.INVALID, problem)
    if not is_expected(state, command.if_revision, present.revision if present is not None else 0):
        return _conflict(state, definition.key, present, command.if_revision)
    if present is None and len(state.jobs) >= JOBS_MAX:
        return _too_many(state)
    no_room = too_many_listeners(state, (definition,))
    return Refused(state.index, Refusal.LIMIT, no_room) if no_room else None


@applies(RollBackJob)
def roll_back_job(state: ClusterState, command: RollBackJob) -> Verdict:
    """Restore an earlier revision. Returns the job's revision, which stays the same if the definitions are equal."""
    found = plan_rollback(state, command)
    if isinstance(found, Refused):
        return found
    job, number, definition = found
    if definition != job.definition:
        job = _edit(state, job, definition, restored=number)
    return Done(state.index, job.revision)


def plan_rollback(state: ClusterState, command: RollBackJob) -> tuple[Job, int, Definition] | Refused:
    """Return the job, the number of the revision to restore, and the job's next definition. This changes nothing."""
    job = _find_expected(state, command.key, command.if_revision)
    if isinstance(job, Refused):
        return job
    revision = find_revision(state, job, command.number or job.revision_number - 1)
    if revision is None:
        return unknown_revision(state, job, command.number)
    definition = restored_definition(job, revision)
    return refusal_of_put(state, job, PutJob(definition)) or (job, revision.number, definition)


def unknown_revision(state: ClusterState, job: Job, number: int) -> Refused:
    """Return the refusal for a revision that is not kept. It names those that are."""
    oldest = revisions_of(state, job)[0].number
    if oldest == job.revision_number:
        return refuse(state.index, Refusal.NOT_FOUND, "only_revision", job.key, oldest)
    return refuse(state.index, Refusal.NOT_FOUND, "no_revision", job.key, number, oldest, job.revision_number)


@applies(MoveJob)
def move_job(state: ClusterState, command: MoveJob) -> Verdict:
    """Give a job another key, as a new revision. Returns its uid."""
    present = _find_expected(state, command.key, command.if_revision)
    if isinstance(present, Refused):
        return present
    wanted = command.definition or present.definition
    definition = replace(wanted, namespace=command.namespace, name=command.name)
    if definition.key in state.job_uids:
        return refuse(state.index, Refusal.INVALID, "move_name_taken", definition.key)
    if problem := obstacle_to_move(state, present, keys_in_live_flows(state)):
        return Refused(state.index, Refusal.INVALID, problem)
    if refused := refusal_of_put(state, present, PutJob(definition, status=command.status)):
        return refused
    move_keys(state, {present.key: definition.key})
    if state.level not in rules.FOLLOW_UIDS:
        _forget_key(state, present)
    job = _edit(state, present, definition)
    _set_status_by_hand(state, job, command.paused, command.status, is_new=False)
    return Done(state.index, job.uid)


def _find_expected(state: ClusterState, key: str, if_revision: int | None) -> Job | Refused:
    """Return the job, or why it is not the expected one. A job that was expected and is gone is a conflict."""
    job = find(state, key)
    if not is_expected(state, if_revision, job.revision if job is not None else 0):
        return _conflict(state, key, job, if_revision)
    return job if job is not None else _not_found(state, key)


@applies(ApplyJobs)
def apply_jobs(state: ClusterState, command: ApplyJobs) -> Verdict:
    """Apply all definitions of a file, or refuse the whole file. Returns how many jobs were created, changed or
    deleted.
    """
    return apply_file(state, command)


def apply_file(state: ClusterState, command: ApplyJobs, *, checked: bool = False) -> Verdict:
    """Check a file of jobs, and apply all its definitions or none. `checked`: see `checks_of_file`."""
    wanted, pruned, moves = changes = _requested_changes(state, command, state.jobs.values())
    for refused in _checks(state, command, changes, checked=checked):
        if refused is not None:
            return refused
    note_steps_at_risk(state, pruned)
    for job in pruned:
        remove_job(state, job)
    store_owners(state, new_resource_owners(state, command))
    store_resources(state, command.resources, only_new=command.only_if_empty)
    if moves:
        move_keys(state, moves)
    changed, paused, statuses = len(pruned), dict(command.paused), dict(command.statuses)
    staying, returnable, parameters = len(state.jobs), len(state.returnable_jobs), dict(command.parameters)
    for at, (key, definition) in enumerate(wanted.items()):
        before = find(state, key)
        present = before or _returned(state, definition, is_applied=True, is_file=command.is_file)
        job = _put(state, present, definition, uid=f"{state.index:x}-{at}", is_applied=True, moves=moves)
        if present is not before:
            _skip_done_slot(state, job, statuses.get(key))
        set_status = _set_status_by_file if command.is_file else _set_status
        if command.is_file or present is before or paused.get(key):  # an import resumes no job that returns
            set_status(state, job, paused.get(key), statuses.get(key), is_new=present is None)
        if before is None and definition.owner.startswith(CRONTAB_OWNER):
            _detach_pause_from_file(state, job.uid)
        changed += _is_changed(before, state.jobs[job.uid])
        if key in parameters:
            declare_parameters(state, job.uid, parameters[key])
    store_file_links(state, command)
    declare_part_limits(state, command.defaults_per_node, wanted)
    if len(state.returnable_jobs) < returnable:
        restore_job_order(state, staying)
    if pruned:
        follow_former_steps(state)
    return Done(state.index, changed)


@applies(DeleteJob)
def delete_job(state: ClusterState, command: DeleteJob) -> Verdict:
    """Delete a job. Returns its uid. The command is refused while another job lists this job in `after`."""
    job = find(state, command.key)
    if job is None:
        return _not_found(state, command.key)
    if not is_expected(state, command.if_revision, job.revision):
        return _conflict(state, command.key, job, command.if_revision)
    problem = flaw_of_dependencies(state, {}, (job.key,))
    if problem:
        return Refused(state.index, Refusal.CONFLICT, problem)
    remove_job(state, job)
    follow_former_steps(state)
    return Done(state.index, job.uid)


@applies(PauseJob)
def pause_job(state: ClusterState, command: PauseJob) -> Verdict:
    """Pause the schedule of a job. Returns the job's revision.

    If the job is already paused, the command replaces the end time and the note of the pause.
    """
    job = find(state, command.key)
    if job is None:
        return _not_found(state, command.key)
    end_ms = end_of_pause_ms(state, for_ms=command.for_ms, until_ms=command.until_ms)
    if isinstance(end_ms, Refused):
        return end_ms
    for name, text in (("why", command.why), ("by", command.by)):
        if len(text) > REASON_LENGTH_MAX:
            return refuse(state.index, Refusal.INVALID, "chars_max", name, REASON_LENGTH_MAX)
    _pause(state, job, end_ms, note=command.why, by=command.by, is_named=bool(command.until_ms))
    _note_pause_source(state, job.uid, PauseSource.HAND)
    return Done(state.index, job.revision)


def _pause(state: ClusterState, job: Job, end_ms: int, *, note: str, by: str, is_named: bool = True) -> None:
    _set_paused(state, job, paused=True)
    paused = state.jobs[job.uid]
    if (end_ms, note, by) != (paused.pause_end_ms, paused.pause_note, paused.paused_by):
        noted = replace(paused, pause_end_ms=end_ms, pause_note=note, paused_by=by)
        set_ms = set_now_ms(state, is_named=is_named) if end_ms else 0
        state.jobs[job.uid] = replace(noted, updated_ms=state.now_ms, pause_set_ms=set_ms)
        state.touch(job.uid)


def _flaw_of_status(state: ClusterState, status: JobStatus | None) -> str:
    if status is None or status.pause is None:
        return ""
    if not 0 <= status.pause.end_ms <= state.now_ms + PAUSE_MS_MAX:
        return coded("labelled", "pause", coded("pause_until_range", PAUSE_MS_MAX // 86_400_000))
    return coded("chars_max", "pause.why", REASON_LENGTH_MAX) if len(status.pause.note) > REASON_LENGTH_MAX else ""


def _is_changed(before: Job | None, after: Job) -> bool:
    """Return whether applying a file has changed the job.

    Filling in a missing `pause_source` does not count as a change, because `plan` does not show it.
    """
    if before is None or before.pause_source is not None or after.pause_source is None:
        return after is not before
    return replace(before, pause_source=after.pause_source) != after


def _skip_done_slot(state: ClusterState, job: Job, status: JobStatus | None) -> None:
    if status is not None and status.is_done:
        state.cursors[job.uid] = Cursor(state.now_ms)


def _set_status(state: ClusterState, job: Job, paused: bool | None, status: JobStatus | None, *, is_new: bool) -> None:
    """Give a job the pause that came with its definition. A new job that is done gets no slot from the past."""
    if is_new:
        _skip_done_slot(state, job, status)
    if status is None or status.pause is None:
        if paused is not None:
            _set_paused(state, job, paused)
    elif (pause := pause_after(None if is_new else job, status.pause, state.now_ms)) is not None:
        _pause(state, job, pause.end_ms, note=pause.note, by=PAUSED_BY if pause.by_application else state.actor)
    elif is_new:  # the pause is over, but the slot of an `at` may lie in it
        state.cursors[job.uid] = replace(state.cursors[job.uid], paused_through_ms=status.pause.end_ms)


def _set_status_by_hand(
    state: ClusterState, job: Job, paused: bool | None, status: JobStatus | None, *, is_new: bool
) -> None:
    """Call `_set_status` for a single job, and record a changed status as set by hand.

    If the edit only repeats the pause that a file has set, the file stays the source of the pause.
    """
    _set_status(state, job, paused, status, is_new=is_new)
    if state.jobs[job.uid] is not job:
        _note_pause_source(state, job.uid, PauseSource.HAND)


def _set_status_by_file(
    state: ClusterState, job: Job, paused: bool | None, status: JobStatus | None, *, is_new: bool
) -> None:
    if is_new:
        _set_status(state, job, paused, status, is_new=True)
    elif is_paused_by_hand(job, state.now_ms):
        return
    elif (pause := pause_after_file(job, paused, status, state.now_ms)) is None:
        _set_paused(state, job, paused=False)
    elif pause != present_pause(job):
        _pause(state, job, pause.end_ms, note=pause.note, by=state.actor if pause.end_ms or pause.note else "")
    if status is not None and status.is_paused_by_hand:
        if not is_exported_as_paused_by_hand(job):
            _note_pause_source(state, job.uid, PauseSource.HAND)
    elif paused:
        _note_pause_source(state, job.uid, PauseSource.FILE)


def _detach_pause_from_file(state: ClusterState, uid: str) -> None:
    """Let the pause of `crontab import --paused` outlast the next import, which pauses only its new jobs."""
    if (job := state.jobs[uid]).pause_source is PauseSource.FILE:
        state.jobs[uid] = replace(job, pause_source=None)


def _note_pause_source(state: ClusterState, uid: str, source: PauseSource) -> None:
    job = state.jobs[uid]
    noted = None if job.paused_by == PAUSED_BY else source
    if job.paused and job.pause_source is not noted and state.level in rules.FILE_OWNERS:
        state.jobs[uid] = replace(job, pause_source=noted)


@applies(ResumeJob)
def resume_job(state: ClusterState, command: ResumeJob) -> Verdict:
    """Resume the schedule of a job. Returns the job's revision."""
    job = find(state, command.key)
    if job is None:
        return _not_found(state, command.key)
    if command.pause_end_ms and command.pause_end_ms != job.pause_end_ms:
        return refuse(state.index, Refusal.STALE_PLAN, "other_pause", job.key)
    _set_paused(state, job, paused=False)
    return Done(state.index, job.revision)


@applies(RunJob)
def run_job(state: ClusterState, command: RunJob) -> Verdict:
    """Run a job by hand. Returns the id of the run, or of the ledger entry if the overlap policy skips the run."""
    job = find(state, command.key)
    if job is None:
        return _not_found(state, command.key)
    if is_leaderless(job.definition):
        return refuse(state.index, Refusal.INVALID, "slices_run_by_nodes", job.key)
    if is_application_job(job):
        return refuse(state.index, Refusal.INVALID, "runs_in_application", job.key)
    before = _run_to_repeat(state, job, command.again)
    if isinstance(before, Refused):
        return before
    slot_ms, (given, inherited) = before
    given = command.params or given
    problem = flaw_of_run(job.definition, RunParams(given, inherited).passed_to(state, job.definition), state.level)
    if problem := problem or ("" if command.again else flaw_of_request(job.definition, given)):
        return Refused(state.index, Refusal.INVALID, problem)
    begins_flow = not (command.alone or (command.again and flow_to_repeat(state, job, command.again)))
    if busy := refusal_of_sender(state, job, begins_flow=begins_flow):
        return Refused(state.index, Refusal.LIMIT, busy)
    payload = payload_to_repeat(state, command.again)
    if isinstance(payload, Refused):
        return payload
    earlier = shards_to_repeat(state, job, command.again) if command.failed_only else ()
    if isinstance(earlier, Refused):
        return earlier
    cause = coded("cause_again", command.again) if command.again else ""
    run_id = ledger.run_id_of_request(job.uid, state.index)
    is_repair = command.again and state.level in rules.REPAIRS
    repair = retry_of(state, command.again) if is_repair else None
    request = RunRequest(
        run_id, slot_ms, manual=True, params=given, inherited=inherited, cause=cause, earlier=earlier, repair=repair
    )
    request = replace(request, keeps_successes=command.failed_only)
    if command.alone:
        request = replace(request, flow=ALONE)
    elif command.again:
        request = _rejoin_flow(state, job, request, command.again)
    admit(state, job, request)
    if payload is not None:
        keep_payload(state, run_id, payload)
    if earlier and all(is_done for _, is_done in earlier) and run_id in state.runs:
        _end_without_work(state, state.runs[run_id])
    state.touch(job.uid)
    return Done(state.index, run_id)


def _end_without_work(state: ClusterState, run: Run) -> None:
    """End a retry whose lost shards have all reported their success since. This resolves its problem and its flow."""
    if run.state is RunState.QUEUED:
        end(state, run, RunState.SUCCEEDED, coded("shard_succeeded_before"))
    advance(state, run.job_uid)  # a run that has begun ends here, because it has no live shard


def _rejoin_flow(state: ClusterState, job: Job, request: RunRequest, repeated_id: str) -> RunRequest:
    """Reopen the flow of the run to repeat, if that flow is still stored. Returns the request for a run in it."""
    flow_id = flow_to_repeat(state, job, repeated_id)
    if not flow_id:
        return request
    if overlap_obstacle(state, job, is_retry=True):  # the new run will be skipped, so the flow stays as it is
        return replace(request, may_begin_flow=False)
    reopen_step(state, flow_id, job)
    return replace(request, flow=flow_id)


def _run_to_repeat(state: ClusterState, job: Job, run_id: str) -> tuple[int, RunParams] | Refused:
    """Return the slot and the params of the run to repeat, or why it cannot be repeated.

    If `run_id` is empty, the slot is the current time, and there are no params.
    """
    if not run_id:
        return slot_of_new_work(state, job), RunParams()
    known = find_flow(state, flow_to_repeat(state, job, run_id)) if state.level in rules.REPAIRS else None
    flow = known.flow if known is not None else None
    run = find_run(state, run_id)
    if (old := run or find_entry(state, run_id)) is not None and (why := obstacle_to_retry(state, job, old.slot_ms)):
        return Refused(state.index, Refusal.CONFLICT, why)
    if run is not None and run.job_uid == job.uid and not run.parent:
        if run.finished_ms is None:
            return refuse(state.index, Refusal.CONFLICT, "run_not_ended", run_id, run.state.value)
        if run.payload_bytes and run_id not in state.payloads:
            return refuse(state.index, Refusal.NOT_FOUND, "payload_dropped", run_id)
        return run.slot_ms, kept_params(state, job, run, flow)
    entry = find_entry(state, run_id)
    if entry is None or run_id.partition("/")[0] != job.uid:
        return refuse(state.index, Refusal.NOT_FOUND, "no_such_run_of_job", job.key, run_id)
    if lacks_given_params(state, run_id, flow):
        return refuse(state.index, Refusal.NOT_FOUND, "given_params_dropped", run_id, short_name(job.key))
    return entry.slot_ms, kept_params(state, job, None, flow, run_id)


def find(state: ClusterState, key: str) -> Job | None:
    """Return the job with this key, or None."""
    uid = state.job_uids.get(key)
    return state.jobs[uid] if uid is not None else None


def _put(
    state: ClusterState,
    present: Job | None,
    definition: Definition,
    *,
    uid: str,
    is_applied: bool = False,
    moves: Moves | None = None,
) -> Job:
    """Create the job or replace its definition. If the definition is the same, the job stays unchanged."""
    if present is None:
        return _create(state, definition, uid, is_applied=is_applied)
    if present.definition == definition:
        return present
    return _edit(state, present, definition, is_applied=is_applied, moves=moves)


def _create(state: ClusterState, definition: Definition, uid: str, *, is_applied: bool) -> Job:
    job = Job(uid, definition, revision=state.index, created_ms=state.now_ms, updated_ms=state.now_ms)
    job = revisions.as_first_revision(state, job, is_applied=is_applied)
    state.cursors[uid] = Cursor(first_cursor_ms(definition, state.now_ms))
    return _add(state, job)


def _returned(state: ClusterState, definition: Definition, *, is_applied: bool, is_file: bool) -> Job | None:
    """Bring back the deleted job of this name and owner as it was, if any. Call `restore_job_order` afterwards."""
    deleted = returning_job(state, definition, is_applied=is_applied, is_file=is_file)
    if deleted is None:
        return None
    job = _add(state, bring_back(state, deleted))
    if job.key in state.followers:  # its downstream jobs come before it in the same file
        begin_flows_of_live_runs(state, job)
    if job.paused:
        state.record_event("job", "paused", job.key)
    return job


def _add(state: ClusterState, job: Job) -> Job:
    uid, key = job.uid, job.key
    state.jobs[uid] = job
    state.job_uids[key] = uid
    if state.job_order is not None:
        state.job_order.append(uid)
    enter_namespace(state, job)
    follow_upstreams(state, job, None)
    arrange(state, job)
    index_triggers(state, job, None)
    note_change(state, job)
    state.touch(uid)
    state.record_event("job", "created", key, revision=job.revision)
    return job


def _follow_pool_and_lock(state: ClusterState, job: Job, before: Definition) -> None:
    """Take the waiting runs of an edited job out of the queues that are no longer theirs, and rank them again."""
    now = job.definition
    if now.pool != before.pool:
        for run in live_runs_and_shards(state, job.uid):
            leave_pool_queue(state, run)
    if now.pool and (now.pool, now.priority, now.mode) != (before.pool, before.priority, before.mode):
        rank_again(state, job, live_runs_and_shards(state, job.uid))
    if now.lock != before.lock or now.lock_per or before.lock_per:
        for run in live_runs_and_shards(state, job.uid):
            leave_lock_queue(state, run, but=lock_of(state, job, run))


def _edit(
    state: ClusterState,
    present: Job,
    definition: Definition,
    *,
    is_applied: bool = False,
    restored: int = 0,
    moves: Moves | None = None,
) -> Job:
    job, state.cursors[present.uid] = after_edit(state, present, definition, state.calendars, state.now_ms)
    targets = former_targets(state, present, definition)
    job = replace(job, revision=state.index, updated_ms=state.now_ms, former_targets=targets)
    job = revisions.as_next_revision(state, present, job, is_applied=is_applied, restored=restored)
    job = without_outdated_signature(state, job, present.definition)
    job = with_links_for_owner(job, present.definition.owner)
    job = without_outdated_part_limit(job, present.definition)
    state.jobs[job.uid] = job
    if definition.namespace != present.definition.namespace:
        leave_namespace(state, present)
        enter_namespace(state, job)
    follow_upstreams(state, job, with_moved_upstreams(present.definition, moves))
    follow_default_params(state, job, present.definition)
    _follow_pool_and_lock(state, job, present.definition)
    if definition.overlap is not present.definition.overlap or definition.lock_per or present.definition.lock_per:
        update_waiting_runs(state, job)
    if (definition.mode, definition.queue) != (present.definition.mode, present.definition.queue):
        move_waiting_runs(state, job)
    if definition.trigger != present.definition.trigger or calendar_keys(definition) != calendar_keys(
        present.definition
    ):
        hold_for_review(state, job)
    arrange(state, job)
    index_triggers(state, job, present.definition)
    note_change(state, job, has_new_task=definition.task != present.definition.task)
    drop_results_of_changed_checks(state, job, present.definition)
    if definition.mode is not present.definition.mode:
        placement_history.forget(state, job.uid)
    state.touch(job.uid)
    state.record_event("job", "changed", job.key, revision=job.revision)
    return job


def _flaw_of_change(present: Job | None, definition: Definition) -> str:
    """Return why the job cannot change to this definition, or "" if it can."""
    if present is not None and is_application_job(present) != isinstance(definition.task, ApplicationTask):
        return coded("application_job_kind")
    if present is None or not is_leaderless(present.definition) or is_leaderless(definition):
        return ""
    return coded("slices_without_way_back")


def remove_job(state: ClusterState, job: Job) -> None:
    """Delete the job and cancel its live runs. The job's entries in the ledger are kept for a while."""
    key = job.key
    keep_for_return(state, job)
    del state.jobs[job.uid], state.job_uids[key], state.cursors[job.uid]
    state.job_order = None
    leave_namespace(state, job)
    state.deleted_jobs[job.uid] = key
    state.record_event("job", "deleted", key)
    drop_results_of_job(state, job.uid)
    unindex_triggers(state, job)
    note_deletion(state, job)
    placement_history.forget(state, job.uid)
    unfollow_upstreams(state, job)
    _forget_key(state, job)
    forget_pings(state, job.uid)
    revisions.forget_revisions(state, job.uid)
    forget_backfills(state, job.uid)
    for run in live_runs(state, job.uid):
        cancel(state, run, coded("job_deleted", key))
    ledger.drop_oldest_deleted_jobs(state)
    state.touch(job.uid)


def _forget_key(state: ClusterState, job: Job) -> None:
    """Drop the ended flows and the alerts of a deleted job. Below `rules.FOLLOW_UIDS`, a moved job loses them too."""
    state.ended_flows.pop(job.uid, None)
    forget_alerts(state, job)


def _set_paused(state: ClusterState, job: Job, paused: bool) -> None:
    """Pause or resume the job.

    The job's revision stays the same, so that a command that the planner has already proposed remains valid.
    """
    if job.paused is paused:
        return
    set_ms = job.pause_set_ms if 0 < job.pause_end_ms <= state.now_ms else 0
    state.jobs[job.uid] = replace(
        job,
        paused=paused,
        updated_ms=state.now_ms,
        pause_end_ms=0,
        pause_set_ms=set_ms,
        pause_note="",
        paused_by="",
        pause_source=job.pause_source if set_ms else None,
    )
    if not paused:
        # Store the end of the pause, so that slots from the pause that have no outcome yet are skipped too. The pause
        # ends now, unless its planned end has already passed because no leader resumed the job in time.
        cursor, end_ms = state.cursors[job.uid], min(state.now_ms, job.pause_end_ms or state.now_ms)
        state.cursors[job.uid] = replace(cursor, paused_through_ms=end_ms)
    note_change(state, job)
    state.touch(job.uid)
    state.record_event("job", "paused" if paused else "resumed", job.key)
    release_held_runs(state, state.jobs[job.uid])
    if has_repairs(state, job.uid):
        update_turns(state, state.jobs[job.uid], granting=False)


class _Changes(NamedTuple):
    """The changes that a file of jobs asks for."""

    #: The definitions by key.
    wanted: dict[str, Definition]
    pruned: list[Job]
    moves: Moves


def _requested_changes(state: ClusterState, command: ApplyJobs, candidates: Iterable[Job]) -> _Changes:
    """Return the changes. Only jobs among the candidates are pruned."""
    wanted = {definition.key: definition for definition in command.definitions}
    moves = due_moves(state, own_moves(state, command, wanted), wanted)
    if command.prune_owner is None:
        return _Changes(wanted, [], moves)
    owned = filter(pruning(command), candidates)
    return _Changes(wanted, [job for job in owned if job.key not in wanted and job.key not in moves], moves)


def checks_of_file(
    state: ClusterState, command: ApplyJobs, owned: Iterable[Job], *, checked: bool = False
) -> Iterator[Refused | None]:
    """Check a file of jobs as `apply` does. Yield None after each step, or why the file is refused as a whole.

    This function changes nothing, so `peercron job plan` uses it. The state may change between two steps.

    `owned`: the jobs of the owners that the command prunes.
    `checked`: True if each definition is validated elsewhere, as in an upload in parts. This function then skips that
    validation, and allows JOBS_PER_FILE_MAX definitions instead of JOBS_PER_APPLY_MAX.
    """
    changes = _requested_changes(state, command, owned)
    yield None
    yield from _checks(state, command, changes, checked=checked)


def _checks(state: ClusterState, command: ApplyJobs, changes: _Changes, *, checked: bool) -> Iterator[Refused | None]:
    """Yield the steps of `checks_of_file`. The caller must stop at the first refusal."""
    wanted, leaving, moves = changes
    if command.only_if_empty and state.jobs:
        yield refuse(state.index, Refusal.CONFLICT, "not_empty")
    most = JOBS_PER_FILE_MAX if checked else JOBS_PER_APPLY_MAX
    if len(command.definitions) > most:
        yield refuse(state.index, Refusal.LIMIT, "apply_max", most)
    if len(wanted) < len(command.definitions):
        yield refuse(state.index, Refusal.INVALID, "repeated_job")
    for resource in () if checked else command.resources:
        yield refusal_of_resource(state, resource)
    yield refusal_of_count(state, command.resources)
    for key, status in command.statuses:
        if problem := _flaw_of_status(state, status):
            yield refuse(state.index, Refusal.INVALID, "invalid_job", key, problem)
    for key, problem in flaws_of_moves(wanted, command.moves):
        yield refuse(state.index, Refusal.INVALID, "invalid_job", key, problem)
    for problem in owner_conflicts(state, command):
        yield Refused(state.index, Refusal.CONFLICT, problem) if problem else None
    pruned = dict.fromkeys([job.key for job in leaving])  # an ordered set
    for problem in obstacles_to_moves(state, moves, wanted, pruned):
        yield Refused(state.index, Refusal.INVALID, problem) if problem else None
    new, former_keys = 0, {key: old for old, key in moves.items()}
    for key, definition in wanted.items():
        present = find(state, former_keys.get(key, key))
        new += present is None
        problem = ("" if checked else flaw(definition, state.level)) or _flaw_of_change(present, definition)
        yield refuse(state.index, Refusal.INVALID, "invalid_job", key, problem) if problem else None
    no_room = too_many_listeners(state, wanted.values(), former_keys)
    yield Refused(state.index, Refusal.LIMIT, no_room) if no_room else None
    gone = pruned | dict.fromkeys(moves)
    declared = {each.name for each in command.resources if isinstance(each, DeclaredCalendar)}
    problem = flaw_of_dependencies(state, wanted, gone) or unknown_calendar(state, wanted.values(), declared)
    yield Refused(state.index, Refusal.INVALID, problem) if problem else None
    if len(state.jobs) - len(pruned) + new > JOBS_MAX:
        yield _too_many(state)


def _not_found(state: ClusterState, key: str) -> Refused:
    return refuse(state.index, Refusal.NOT_FOUND, "no_job", key)


def _conflict(state: ClusterState, key: str, present: Job | None, if_revision: int | None) -> Refused:
    if if_revision == 0 and state.level in rules.PRECONDITIONS:
        return refuse(state.index, Refusal.CONFLICT, "exists_already", "job", key)
    detail = coded("job_revision", key, present.revision) if present is not None else coded("no_job", key)
    return Refused(state.index, Refusal.CONFLICT, detail)


def _too_many(state: ClusterState) -> Refused:
    return refuse(state.index, Refusal.LIMIT, "too_many_jobs", JOBS_MAX)
