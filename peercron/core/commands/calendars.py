"""Commands for calendars."""

from __future__ import annotations

from peercron.core.commands.declaration import NAME, Bound, Command, command
from peercron.core.limits import CALENDAR_RULE_LENGTH_MAX, CALENDAR_RULES_MAX


@command("set_calendar", since=2, bounds={"name": NAME, "rules": Bound(CALENDAR_RULES_MAX * CALENDAR_RULE_LENGTH_MAX)})
class SetCalendar(Command):
    """Create a calendar or replace its rules. `core.schedule.calendars` describes the rules."""

    name: str
    rules: tuple[str, ...]


@command("delete_calendar", since=2)
class DeleteCalendar(Command):
    """Delete a calendar. Refused (conflict) while a job uses it."""

    name: str
