"""Calendars, which are named sets of days, and what an edit of a calendar or of a job does to the job's slots."""

from __future__ import annotations

from collections.abc import Container, Iterable

from peercron.core import rules
from peercron.core.apply.declaration import applies
from peercron.core.apply.slots.backfill_reviews import hold_for_review
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict, refuse
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.limits import CALENDARS_MAX
from peercron.core.model.jobs import Cursor, Definition, Job
from peercron.core.model.resources import DeclaredCalendar, resource_key
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.triggers import AtTrigger
from peercron.core.names import is_valid_name
from peercron.core.preconditions import refusal_of_existence
from peercron.core.queries.runs.lookups import newest_slot_ms, oldest_slot_of_trigger_ms, runs_of
from peercron.core.queries.slots.outcomes import ledger_lacks_through_ms
from peercron.core.reasons import coded
from peercron.core.row_copies import replace
from peercron.core.schedule.calendars import has_moves
from peercron.core.schedule.edits import (
    Calendars,
    cursor_after_edit,
    former_calendars,
    start_of_schedule_ms,
    start_of_trigger,
    with_former_calendars,
)
from peercron.core.schedule.slots import without_dates
from peercron.core.validation.resources import flaw_of_rules


@applies(SetCalendar)
def set_calendar(state: ClusterState, command: SetCalendar) -> Verdict:
    """Create or replace a calendar. The new rules apply to all slots that have no run or ledger entry yet."""
    if refused := refusal_of_calendar(state, command):
        return refused
    store_calendars(state, {command.name: command.rules})
    return Done(state.index, command.name)


def store_calendars(state: ClusterState, calendars: Calendars) -> None:
    """Create or replace valid calendars. A job that uses several of them sees one edit."""
    if edited := [name for name, days in calendars.items() if state.calendars.get(name, days) != days]:
        _follow_edit_of_calendars(state, edited, {**state.calendars, **calendars})
    for name, days in calendars.items():
        state.calendars[name] = days
        state.record_event("calendar", "set", name, rules=len(days))


def refusal_of_calendar(state: ClusterState, command: SetCalendar) -> Refused | None:
    """Return why the calendar cannot be set, or None if it can. This changes nothing."""
    if not is_valid_name(command.name):
        return refuse(state.index, Refusal.INVALID, "invalid_resource_name", command.name)
    exists = command.name in state.calendars
    if refused := refusal_of_existence(state, "calendar", command.name, if_exists=command.if_exists, exists=exists):
        return refused
    if problem := flaw_of_rules(command.rules, state.level):
        return Refused(state.index, Refusal.INVALID, problem)
    if command.name not in state.calendars and len(state.calendars) >= CALENDARS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_calendars", CALENDARS_MAX)
    return None


def jobs_of_calendar(state: ClusterState, *names: str) -> list[Job]:
    """Return the jobs that include or exclude one of these calendars."""
    lacks = frozenset(names).isdisjoint
    return [job for job in state.jobs.values() if not (lacks(job.definition.include) and lacks(job.definition.exclude))]


def _follow_edit_of_calendars(state: ClusterState, names: Iterable[str], calendars: Calendars) -> None:
    """Let the leader plan the jobs of these calendars again. Their cursors stay, so no slot is lost."""
    for job in jobs_of_calendar(state, *names):
        edited, cursor = after_edit(state, job, job.definition, calendars, state.now_ms)
        if edited is not job or has_moves(job):
            next_ms = None if has_moves(edited) else cursor.next_ms
            state.jobs[job.uid] = edited
            state.cursors[job.uid] = replace(cursor, next_ms=next_ms, calendars_index=state.index)
            state.touch(job.uid)
        hold_for_review(state, state.jobs[job.uid])


def after_edit(
    state: ClusterState, job: Job, definition: Definition, calendars: Calendars, now_ms: int
) -> tuple[Job, Cursor]:
    """Return a job and its cursor as they are with this definition and these calendars. This changes nothing."""
    before, cursor = job.definition, state.cursors[job.uid]
    edited = job if definition is before else replace(job, definition=definition)
    if state.level not in rules.EDITS_KEEP_SLOTS or isinstance(definition.task, ApplicationTask):
        return edited, _cursor_without_backlogs(state, edited, before, now_ms)
    cursor = cursor_after_edit(cursor, before, definition, now_ms)
    if former := former_calendars((before, state.calendars), (definition, calendars), now_ms):
        former = replace(former, index=state.index, backfilled_from_ms=_backfilled_from_ms(state, job))
        edited = with_former_calendars(edited, former, cursor, _decided_span(state, job))
    if has_moves(edited) and calendar_keys(before) != calendar_keys(definition):
        cursor = replace(cursor, next_ms=None, calendars_index=state.index)
    return edited, cursor


def _decided_span(state: ClusterState, job: Job) -> tuple[int, int]:
    """Return two instants between which are all slots of the job's trigger that have a run or a ledger entry."""
    is_unknown = isinstance(job.definition.trigger, AtTrigger) or ledger_lacks_through_ms(state, job.uid) >= 0
    first_ms = 0 if is_unknown else oldest_slot_of_trigger_ms(state, job.uid, *start_of_trigger(job))
    return first_ms, newest_slot_ms(state, job.uid)


def _backfilled_from_ms(state: ClusterState, job: Job) -> int:
    """Return an instant before which no backfill has reached since the job's last edit, or 0 if that is unknown."""
    if not (job.former_calendars and has_moves(job)) or ledger_lacks_through_ms(state, job.uid) >= 0:
        return 0
    last = job.former_calendars[-1]
    return oldest_slot_of_trigger_ms(state, job.uid, last.edited_ms, last.index)


def first_cursor_ms(definition: Definition, now_ms: int) -> int:
    """Return where the cursor of a new trigger begins. The scheduler of an application decides about past instants."""
    return 0 if isinstance(definition.task, ApplicationTask) else start_of_schedule_ms(definition, now_ms)


def calendar_keys(definition: Definition) -> tuple[object, ...]:
    """Return the keys of a definition that decide on which days its slots run."""
    return definition.include, definition.exclude, definition.move


def _cursor_without_backlogs(state: ClusterState, job: Job, before: Definition, now_ms: int) -> Cursor:
    """Return the cursor after an edit below `rules.EDITS_KEEP_SLOTS`: slots count from now on, and only once."""
    now, cursor = job.definition, state.cursors[job.uid]
    if now.trigger != before.trigger:
        # The cursor never goes back. Otherwise a slot before it could be decided a second time.
        after_ms = max(cursor.after_ms, first_cursor_ms(now, now_ms))
        if without_dates(now.trigger) != without_dates(before.trigger):
            cursor = replace(cursor, last_slot_ms=0, last_origin_ms=0)
        cursor = replace(cursor, after_ms=after_ms, next_ms=None, gap_walked=0, gap_fired=0)
    is_same = now.trigger == before.trigger and calendar_keys(now) == calendar_keys(before)
    if is_same or (now.move is None and before.move is None):
        return cursor
    if not isinstance(now.trigger, AtTrigger) and not 0 <= (cursor.next_ms or -1) <= now_ms:
        cursor = replace(cursor, after_ms=max(cursor.after_ms, now_ms))
    if before.move is None:
        slots = [run.slot_ms for run in runs_of(state, job.uid) if not run.manual]
        last_ms = max([*slots, cursor.last_slot_ms])
        cursor = replace(cursor, last_slot_ms=last_ms, last_origin_ms=max(last_ms, cursor.last_origin_ms))
    return replace(cursor, next_ms=None)


@applies(DeleteCalendar)
def delete_calendar(state: ClusterState, command: DeleteCalendar) -> Verdict:
    """Delete a calendar that no job uses."""
    name = command.name
    if name not in state.calendars:
        return refuse(state.index, Refusal.NOT_FOUND, "no_calendar", name)
    if users := jobs_of_calendar(state, name):
        return refuse(state.index, Refusal.CONFLICT, "calendar_in_use", users[0].key, name)
    del state.calendars[name]
    state.resource_owners.pop(resource_key(DeclaredCalendar, name), None)
    state.record_event("calendar", "deleted", name)
    return Done(state.index, name)


def unknown_calendar(state: ClusterState, definitions: Iterable[Definition], declared: Container[str] = ()) -> str:
    """Return an error if a definition uses a calendar that neither exists nor is `declared`, otherwise ""."""
    for definition in definitions:
        for name in (*definition.include, *definition.exclude):
            if name not in state.calendars and name not in declared:
                return coded("unknown_calendar", name)
    return ""
