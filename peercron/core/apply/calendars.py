"""Calendars: named sets of days that jobs include or exclude."""

from __future__ import annotations

from collections.abc import Iterable

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.limits import CALENDAR_RULES_MAX, CALENDARS_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.triggers import AtTrigger
from peercron.core.names import is_valid_name
from peercron.core.preconditions import refusal_of_existence
from peercron.core.queries.runs import runs_of
from peercron.core.reasons import coded
from peercron.core.schedule.calendars import flaw_of_rule
from peercron.core.struct_rows import replace


@applies(SetCalendar)
def set_calendar(state: ClusterState, command: SetCalendar) -> Verdict:
    """Create or replace a calendar. The new rules apply to all slots that have no run or ledger entry yet."""
    if not is_valid_name(command.name):
        return refuse(state.index, Refusal.INVALID, "invalid_resource_name", command.name)
    exists = command.name in state.calendars
    if refused := refusal_of_existence(state, "calendar", command.name, if_exists=command.if_exists, exists=exists):
        return refused
    if not 0 < len(command.rules) <= CALENDAR_RULES_MAX:
        return refuse(state.index, Refusal.INVALID, "calendar_rules", CALENDAR_RULES_MAX)
    problem = next(filter(None, (flaw_of_rule(rule, state.level) for rule in command.rules)), "")
    if problem:
        return refuse(state.index, Refusal.INVALID, "labelled", "days", problem)
    if command.name not in state.calendars and len(state.calendars) >= CALENDARS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_calendars", CALENDARS_MAX)
    if state.calendars.get(command.name, command.rules) != command.rules:
        _plan_moved_slots_again(state, command.name)
    state.calendars[command.name] = command.rules
    state.record_event("calendar", "set", command.name, rules=len(command.rules))
    return Done(state.index, command.name)


def _plan_moved_slots_again(state: ClusterState, name: str) -> None:
    """Forget the next slot of the jobs whose slots this calendar moves. Their cursors stay, so no slot is lost."""
    for job in state.jobs.values():
        definition = job.definition
        if definition.move is not None and (name in definition.include or name in definition.exclude):
            state.cursors[job.uid] = replace(state.cursors[job.uid], next_ms=None, calendars_index=state.index)
            state.touch(job.uid)


def follow_edit_of_moves(state: ClusterState, job: Job, before: Definition) -> None:
    """Update the cursor of an edited job whose calendars move slots, or did so.

    As with a new schedule, the slots count from now on. But a slot that has had its turn gets no second one.
    """
    now, cursor = job.definition, state.cursors[job.uid]
    is_same = (now.trigger, now.include, now.exclude, now.move) == (
        before.trigger,
        before.include,
        before.exclude,
        before.move,
    )
    if is_same or (now.move is None and before.move is None):
        return
    if not isinstance(now.trigger, AtTrigger) and not 0 <= (cursor.next_ms or -1) <= state.now_ms:
        cursor = replace(cursor, after_ms=max(cursor.after_ms, state.now_ms))
    if before.move is None:
        slots = [run.slot_ms for run in runs_of(state, job.uid) if not run.manual]
        last_ms = max([*slots, cursor.last_slot_ms])
        cursor = replace(cursor, last_slot_ms=last_ms, last_origin_ms=max(last_ms, cursor.last_origin_ms))
    state.cursors[job.uid] = replace(cursor, next_ms=None)


@applies(DeleteCalendar)
def delete_calendar(state: ClusterState, command: DeleteCalendar) -> Verdict:
    """Delete a calendar that no job uses."""
    name = command.name
    if name not in state.calendars:
        return refuse(state.index, Refusal.NOT_FOUND, "no_calendar", name)
    rows = (job.definition for job in state.jobs.values())
    user = next((row.key for row in rows if name in row.include or name in row.exclude), None)
    if user is not None:
        return refuse(state.index, Refusal.CONFLICT, "calendar_in_use", user, name)
    del state.calendars[name]
    state.record_event("calendar", "deleted", name)
    return Done(state.index, name)


def unknown_calendar(state: ClusterState, definitions: Iterable[Definition]) -> str:
    """Return an error if one of these definitions uses a calendar that does not exist, otherwise an empty text."""
    for definition in definitions:
        for name in (*definition.include, *definition.exclude):
            if name not in state.calendars:
                return coded("unknown_calendar", name)
    return ""
