"""Applies the Fire command: each due slot of a job gets a run, or a ledger entry that says why it gets none.

If very many slots are due, the older ones share one entry.
"""

from __future__ import annotations

from operator import le

from peercron.core import rules
from peercron.core.apply.alerts.problems import note_missed_slot
from peercron.core.apply.declaration import applies
from peercron.core.apply.runs.run_requests import RunRequest
from peercron.core.apply.runs.runs import admit
from peercron.core.apply.slots import ledger
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict
from peercron.core.commands.jobs import Fire
from peercron.core.limits import GAP_SLOTS_MAX, SLOTS_PER_FIRE_MAX
from peercron.core.model.jobs import Cursor, Job
from peercron.core.model.rewinds import Span
from peercron.core.model.runs import RunState
from peercron.core.model.slice_mode import is_leaderless
from peercron.core.model.triggers import AtTrigger
from peercron.core.queries.jobs.application_jobs import is_application_job
from peercron.core.queries.jobs.pauses import paused_until_ms
from peercron.core.queries.runs.lookups import entries_of
from peercron.core.queries.slots.misfire_and_overlap import Gap, misses, window_ms
from peercron.core.queries.slots.rewinds import has_run_early
from peercron.core.reasons import code_of, coded
from peercron.core.row_copies import replace
from peercron.core.schedule.dropped_slots import is_rescheduled
from peercron.core.schedule.moved_slots import CANNOT_MOVE

NO_LEADER = coded("no_leader")
ABSENT = coded("job_absent")


@applies(Fire)
def fire_slots(state: ClusterState, command: Fire) -> Verdict:
    """Create runs for the due slots in the planner's command, or record why they get none.

    Returns how many runs were created.
    """
    job = state.jobs.get(command.job_uid)
    if job is None:
        return _stale(state, coded("plan_job_deleted"))
    cursor = state.cursors[job.uid]
    if is_leaderless(job.definition) and command.backlog is None:
        return _stale(state, coded("plan_fired_by_nodes", job.key))
    if is_application_job(job):
        return _stale(state, coded("runs_in_application", job.key))
    if not _is_current(command, job, cursor):
        return _stale(state, coded("plan_outdated", job.key, job.revision, cursor.after_ms))
    if command.through_ms > max(command.after_ms, state.now_ms):
        return _stale(state, coded("plan_in_future"))
    flaw = _flaw(command)
    if flaw:
        return Refused(state.index, Refusal.INVALID, flaw)
    if command.backlog is not None:
        command = replace(command, slots=_without_known(state, job, command.slots))
    if cursor.ran_early:
        command = _without_early_slots(cursor, command)
    fired = _decide_slots(state, job, cursor, command)
    if command.dropped:
        _record_dropped_slots(state, job, command)
    state.touch(job.uid)
    return Done(state.index, fired)


def _is_current(command: Fire, job: Job, cursor: Cursor) -> bool:
    """Return whether the plan was made from the job's current revision, cursor and calendars.

    All other plans are refused, so two competing planners do no harm.
    """
    if command.backlog is not None and (command.backlog,) != cursor.backlogs[:1]:
        return False
    planned_from = (command.revision, command.after_ms, command.calendars_index)
    return planned_from == (job.revision, (command.backlog or cursor).after_ms, cursor.calendars_index)


def _without_known(state: ClusterState, job: Job, slots: tuple[int, ...]) -> tuple[int, ...]:
    """Return the slots that have neither a run nor an entry. A new `at` may name a slot that has one."""
    if not slots:
        return ()
    known = {entry.run_id for entry in entries_of(state, job.uid)}.union(state.live_runs.get(job.uid, ()))
    return tuple([at_ms for at_ms in dict.fromkeys(slots) if ledger.run_id_of_slot(job.uid, at_ms) not in known])


def _without_early_slots(cursor: Cursor, command: Fire) -> Fire:
    """Return the plan without the slots that have run before a rewind."""
    slots = tuple([slot_ms for slot_ms in command.slots if not has_run_early(cursor, slot_ms)])
    unlisted_ms = 0 if has_run_early(cursor, command.unlisted_through_ms) else command.unlisted_through_ms
    return replace(command, slots=slots, unlisted_through_ms=unlisted_ms)


def _record_dropped_slots(state: ClusterState, job: Job, command: Fire) -> None:
    """Record the slots that an edit of the trigger has cost the job."""
    outcome, reason = RunState.MISSED, coded("due_at_edit")
    if job.paused or state.paused:
        outcome, reason = RunState.SKIPPED, ledger.PAUSED if job.paused else ledger.CLUSTER_PAUSED
    elif command.backlog is not None and is_rescheduled(command.backlog.trigger, job.definition.trigger):
        outcome = RunState.SKIPPED
    slots = _without_known(state, job, command.dropped)
    for slot_ms in slots:
        _record(state, job, slot_ms, outcome, reason)
    if slots and outcome is RunState.MISSED and command.last_origin_ms:
        state.cursors[job.uid] = replace(state.cursors[job.uid], last_slot_ms=slots[-1], last_origin_ms=slots[-1])


def _decide_slots(state: ClusterState, job: Job, cursor: Cursor, command: Fire) -> int:
    """Create runs for the plan's slots, or record why they get none. Then move the job's cursor past these slots.

    Returns how many runs were created.
    """
    own_ends_ms = job.paused_until_ms(command.through_ms) if job.paused else cursor.paused_through_ms
    pause_ends_ms = max(own_ends_ms, paused_until_ms(state, command.through_ms))
    _decide_unlisted_slots(state, job, command, own_ends_ms, pause_ends_ms)
    out = dict(command.left_out)
    is_of_trigger = command.backlog is None or command.backlog.trigger == job.definition.trigger
    # The misfire policy decides about the only slot of an `at`, as it does for a new job.
    absent_ms = 0 if isinstance(job.definition.trigger, AtTrigger) and is_of_trigger else job.returned_ms
    due = tuple([slot for slot in command.slots if slot > pause_ends_ms and slot > absent_ms and slot not in out])
    last_ms = _last_slot_in_pause(state, job, command, absent_ms, pause_ends_ms)
    if due and is_of_trigger and (why := _already_past(state, job, due[0])):
        # The cluster has missed nothing. So nobody gets an alert, and no flow begins.
        run_id = ledger.run_id_of_slot(job.uid, due[0])
        ledger.record_slot(state, job.uid, run_id, due[0], RunState.SKIPPED, why, notifies=False)
        due = due[1:]
    gap = Gap(cursor.gap_walked, cursor.gap_fired, command.later)
    judged_ms = command.held_since_ms or state.now_ms
    missed = misses(due, gap=gap, misfire=job.definition.misfire, period_ms=command.period_ms, now_ms=judged_ms)
    if is_leaderless(job.definition):  # the backlog is from before an edit, and only the nodes can start runs now
        missed = (coded("due_at_edit"),) * len(due)
    for slot_ms in command.slots if due != command.slots else ():
        is_lost = state.level in rules.EDITS_KEEP_SLOTS and code_of(out.get(slot_ms, "")) == CANNOT_MOVE
        # An excluded slot needs no repair after a pause.
        is_excluded = state.level in rules.EDITS_KEEP_SLOTS and slot_ms in out and not is_lost
        if slot_ms == last_ms:
            continue
        if slot_ms <= pause_ends_ms and not is_excluded:
            paused = ledger.PAUSED if slot_ms <= own_ends_ms else ledger.CLUSTER_PAUSED
            _record(state, job, slot_ms, RunState.SKIPPED, paused)
        elif slot_ms in out:
            _record(state, job, slot_ms, RunState.MISSED if is_lost else RunState.SKIPPED, out[slot_ms])
        elif slot_ms <= absent_ms:
            _record(state, job, slot_ms, RunState.MISSED, ABSENT)
    chosen = []
    for slot_ms, why in zip(due, missed, strict=True):
        if why:
            _record(state, job, slot_ms, *_outcome_without_run(command, slot_ms, why))
        else:
            chosen.append(slot_ms)
    if last_ms > own_ends_ms and isinstance(job.definition.trigger, AtTrigger):
        chosen.append(last_ms)
    elif last_ms:
        _record(state, job, last_ms, RunState.MISSED, coded("last_slot_in_pause"))
    if due and not (chosen or cursor.gap_fired or command.later) and due[-1] <= command.leaderless_through_ms:
        # These slots were skipped: the cluster had no leader when they were due, and the misfire policy allowed no late
        # run. Open a problem to tell people that the job has not run.
        run_id = ledger.run_id_of_slot(job.uid, due[-1])
        note_missed_slot(state, job.uid, run_id, _outcome_without_run(command, due[-1], missed[-1])[1])
    if len(chosen) < len(command.slots) and command.backlog is None and state.level in rules.REWINDS:
        cursor = replace(cursor, long_gap=_long_gap(cursor.long_gap, command, chosen))
    state.cursors[job.uid] = _moved(cursor, command, walked=len(due), fired=len(chosen))
    return sum([admit(state, job, _request(state, job, command, slot_ms)) for slot_ms in chosen])


def _is_last(job: Job, command: Fire, slot_ms: int) -> bool:
    """Return whether the job has no slot after this one of the plan."""
    has_ended = command.next_ms == -1 and command.backlog is None and slot_ms == command.slots[-1]
    return has_ended or isinstance(job.definition.trigger, AtTrigger)


def _last_slot_in_pause(state: ClusterState, job: Job, command: Fire, after_ms: int, through_ms: int) -> int:
    """Return the job's last slot if the plan has it, and only a pause keeps it from a run. Else 0."""
    if state.level not in rules.WAITING_WORK or not command.slots or command.slots[-1] in dict(command.left_out):
        return 0
    slot_ms = command.slots[-1]
    is_outdated = command.backlog is not None and command.backlog.trigger != job.definition.trigger
    after_ms = max(after_ms, state.lost_through_ms)  # before a restore, the slot may have had its run
    if not after_ms < slot_ms <= through_ms or is_outdated or _already_past(state, job, slot_ms):
        return 0
    return slot_ms if _is_last(job, command, slot_ms) else 0


def _request(state: ClusterState, job: Job, command: Fire, slot_ms: int) -> RunRequest:
    run_id, is_last = ledger.run_id_of_slot(job.uid, slot_ms), _is_last(job, command, slot_ms)
    waits = is_last and state.level in rules.WAITING_WORK
    return RunRequest(run_id, slot_ms, has_later_slot=not is_last, waits_in_pause=waits)


def _long_gap(known: Span | None, command: Fire, chosen: list[int]) -> Span | None:
    """Return the new `Cursor.long_gap` after a Fire command. A gap that directly follows the known gap extends it.

    Another gap replaces the known gap if the time between their ends exceeds the length of the known gap. So a longer
    gap always replaces it, and a shorter gap does once the known gap is old.
    """
    first_ms, last_ms = command.after_ms + 1, chosen[0] - 1 if chosen else command.through_ms
    if known is not None and known[1] == command.after_ms:
        return known[0], last_ms
    if len(command.slots) > 1 and (known is None or last_ms - known[1] > known[1] - known[0]):
        return first_ms, last_ms
    return known


def _already_past(state: ClusterState, job: Job, slot_ms: int) -> str:
    """Return a reason if the job's only slot was already too old for a run when the job was defined. Else return ""."""
    if not isinstance(job.definition.trigger, AtTrigger) or state.level not in rules.PAST_SLOTS:
        return ""
    window = window_ms(job.definition.misfire, 0)
    return coded("already_past", window) if job.updated_ms - slot_ms > window else ""


def _moved(cursor: Cursor, command: Fire, *, walked: int, fired: int) -> Cursor:
    """Return the cursor, moved past the slots of this command.

    If too many slots are due for one Fire command, the leader proposes several commands. Between these commands, the
    cursor also stores how many slots the misfire policy has decided so far, and how many of them it allowed to run.
    """
    walked, fired = (cursor.gap_walked + walked, cursor.gap_fired + fired) if command.later else (0, 0)
    if (backlog := command.backlog) is not None:
        rest = (replace(backlog, after_ms=command.through_ms),) if 0 <= command.next_ms <= backlog.through_ms else ()
        return replace(cursor, gap_walked=walked, gap_fired=fired, backlogs=(*rest, *cursor.backlogs[1:]))
    included = command.included_slots if command.last_origin_ms else ()
    return Cursor(
        after_ms=command.through_ms,
        next_ms=command.next_ms,
        paused_through_ms=cursor.paused_through_ms,
        gap_walked=walked,
        gap_fired=fired,
        calendars_index=cursor.calendars_index,
        last_slot_ms=included[-1] if included else cursor.last_slot_ms,
        last_origin_ms=max(command.last_origin_ms, cursor.last_origin_ms),
        backlogs=cursor.backlogs,
        long_gap=cursor.long_gap,
        ran_early=cursor.ran_early,
        token_offset_ms=cursor.token_offset_ms,
    )


def _decide_unlisted_slots(state: ClusterState, job: Job, command: Fire, own_ends_ms: int, pause_ends_ms: int) -> None:
    """Write one ledger entry for all due slots that are too old to be listed in the command, if there are any.

    The ledger has no room for a separate entry for each of them.
    """
    last_ms = command.unlisted_through_ms
    if not last_ms:
        return
    outcome: RunState
    why: str
    is_own = last_ms <= own_ends_ms
    if state.level not in rules.PAUSE_WHEN_DUE:
        # All members must record the same reason, so do what release 0.2.0 does: look at what is paused now, not at
        # what was paused when the slot was due.
        is_own = job.paused or not state.paused
    outcome, why = RunState.SKIPPED, ledger.PAUSED if is_own else ledger.CLUSTER_PAUSED
    if pause_ends_ms < last_ms <= job.returned_ms:
        outcome, why = RunState.MISSED, ABSENT
    elif last_ms > pause_ends_ms:
        outcome, why = _outcome_without_run(command, last_ms, coded("gap_too_long", GAP_SLOTS_MAX))
    _record(state, job, last_ms, outcome, coded("stands_for_all", why, command.after_ms))


def _outcome_without_run(command: Fire, slot_ms: int, why: str) -> tuple[RunState, str]:
    """Return the outcome of a due slot that gets no run: skipped if the cluster had no leader then, else missed."""
    if slot_ms <= command.leaderless_through_ms:
        return RunState.SKIPPED, coded("and", NO_LEADER, why)
    return RunState.MISSED, why


def _record(state: ClusterState, job: Job, slot_ms: int, outcome: RunState, reason: str) -> None:
    ledger.record_slot(state, job.uid, ledger.run_id_of_slot(job.uid, slot_ms), slot_ms, outcome, reason)


def _stale(state: ClusterState, detail: str) -> Refused:
    return Refused(state.index, Refusal.STALE_PLAN, detail)


def _flaw(command: Fire) -> str:
    """Return why the plan is invalid, or "" if it is valid. Only a bug of the planner can make an invalid plan."""
    if len(command.slots) > SLOTS_PER_FIRE_MAX:
        return coded("plan_slots_max", len(command.slots), SLOTS_PER_FIRE_MAX)
    if command.unlisted_through_ms and not command.slots:
        return coded("plan_gap_without_slots")
    floor_ms = max(command.after_ms, command.unlisted_through_ms)
    if any(map(le, command.slots, (floor_ms, *command.slots))):
        return coded("plan_slots_order")
    if command.unlisted_through_ms and command.unlisted_through_ms <= command.after_ms:
        return coded("plan_gap_decided")
    if command.left_out and any(slot not in command.slots or not why for slot, why in command.left_out):
        return coded("plan_left_out")
    if command.through_ms < (command.slots[-1] if command.slots else command.after_ms):
        return coded("plan_through")
    edited_ms = command.backlog.through_ms if command.backlog is not None else 0
    if command.backlog is not None and command.through_ms > edited_ms:
        return coded("plan_through")
    if (dropped := command.dropped) and (len(dropped) > GAP_SLOTS_MAX or min(dropped) <= 0 or max(dropped) > edited_ms):
        return coded("plan_through")
    if command.next_ms != -1 and command.next_ms <= command.through_ms:
        return coded("plan_next")
    return ""
