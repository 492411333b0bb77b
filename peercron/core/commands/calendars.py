"""Commands for calendars."""

from __future__ import annotations

from peercron.core.commands.declaration import NAME, Bound, Command, command
from peercron.core.limits import CALENDAR_RULE_LENGTH_MAX, CALENDAR_RULES_MAX
from peercron.core.stored_format import since


@command("set_calendar", since=2, bounds={"name": NAME, "rules": Bound(CALENDAR_RULES_MAX * CALENDAR_RULE_LENGTH_MAX)})
class SetCalendar(Command):
    """Create a calendar or replace its rules. `core.schedule.calendars` describes the rules."""

    name: str
    rules: tuple[str, ...]
    #: Refuse the command (conflict) unless the calendar exists (True) or is new (False). None: do not check.
    if_exists: bool | None = since(4, default=None)


@command("delete_calendar", since=2)
class DeleteCalendar(Command):
    """Delete a calendar. Refused (conflict) while a job uses it."""

    name: str
