"""Calendars: named sets of days that jobs include or exclude."""

from __future__ import annotations

from collections.abc import Iterable

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.limits import CALENDAR_RULES_MAX, CALENDARS_MAX
from peercron.core.model.jobs import Definition
from peercron.core.names import is_valid_name
from peercron.core.reasons import coded
from peercron.core.schedule.calendars import flaw_of_rule


@applies(SetCalendar)
def set_calendar(state: ClusterState, command: SetCalendar) -> Verdict:
    """Create or replace a calendar. The new rules apply to all slots that have no run or ledger entry yet."""
    if not is_valid_name(command.name):
        return refuse(state.index, Refusal.INVALID, "invalid_resource_name", command.name)
    if not 0 < len(command.rules) <= CALENDAR_RULES_MAX:
        return refuse(state.index, Refusal.INVALID, "calendar_rules", CALENDAR_RULES_MAX)
    problem = next(filter(None, map(flaw_of_rule, command.rules)), "")
    if problem:
        return refuse(state.index, Refusal.INVALID, "labelled", "days", problem)
    if command.name not in state.calendars and len(state.calendars) >= CALENDARS_MAX:
        return refuse(state.index, Refusal.LIMIT, "too_many_calendars", CALENDARS_MAX)
    state.calendars[command.name] = command.rules
    state.record_event("calendar", "set", command.name, rules=len(command.rules))
    return Done(state.index, command.name)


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
