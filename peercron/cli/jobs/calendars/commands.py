"""peercron calendar: named sets of days that jobs include or exclude."""

from __future__ import annotations

from typing import IO, TYPE_CHECKING

import click

from peercron.cli.administration.completion import named
from peercron.cli.named_row_commands import table_group
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, print_line, print_record
from peercron.formats.api import routes
from peercron.formats.api.routes import checked_name
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.pools_and_calendars import Calendar

#: `calendar list` shows at most this many rules of a calendar.
DAYS_SHOWN = 6


def _first_days(days: list[str]) -> str:
    return " ".join(days[:DAYS_SHOWN]) + (" …" if len(days) > DAYS_SHOWN else "")


_COLUMNS: tuple[Column[Calendar], ...] = (
    Column("RULES", lambda row: str(len(row["days"])), priority=1),
    Column("DAYS", lambda row: _first_days(row["days"]), min_width=24),
)
calendar = table_group(
    "calendar",
    routes.LIST_CALENDARS,
    routes.DELETE_CALENDAR,
    'Manage calendars. A job with calendar = {include = ["workdays"], exclude = ["holidays"]} runs only on days that '
    'are in the calendar "workdays" and not in the calendar "holidays".',
    _COLUMNS,
)


@calendar.command(
    "set",
    epilog="""\b
Each line of FILE is one rule:
  2026-12-25                 a day
  2026-12-24..2027-01-01     a range of days
  12-25                      this day of every year
  sat                        a day of the week

Text after # is ignored. So is a name next to a date, as in 2026-12-25;Christmas Day

FILE may also be an .ics file. Then the days of its events count.""",
)
@named("name")
@click.argument("file", type=click.File("rb"))
@click.option(
    "--ignore",
    multiple=True,
    metavar="TEXT",
    help=".ics: leave out events with this text in their title, description or category. Repeatable.",
)
@click.option("--observances", is_flag=True, help=".ics: keep the events that the file marks as no holidays.")
@click.option(
    "--tz",
    "timezone",
    metavar="ZONE",
    help=".ics: time zone that decides the days of events with times.  [default: that of the file]",
)
@click.option("--dry-run", is_flag=True, help="Only show which slots the change would move, skip or cost.")
@common()
def set_calendar(
    name: str, file: IO[bytes], ignore: tuple[str, ...], observances: bool, timezone: str | None, dry_run: bool
) -> None:
    """Create or replace a calendar. The days come from FILE, or from standard input if FILE is -."""
    from peercron.cli.jobs.calendars.files import read_calendar
    from peercron.cli.jobs.calendars.ics_options import IcsOptions
    from peercron.core.schedule.zones import zone_in_any_case, zone_named
    from peercron.formats.api import pools_and_calendars as api

    zone = zone_named(zone_in_any_case(timezone)) if timezone else None
    if timezone and zone is None:
        raise click.BadParameter(f"must be a name like Europe/Berlin; got {timezone!r:.80}", param_hint="--tz")
    rules, notes = read_calendar(file.read(), getattr(file, "name", "-"), IcsOptions(zone, ignore, observances))
    options, body = options_of(), api.CalendarBody(rules, dry_run)
    row = options.call(api.PUT_CALENDAR, body, {"name": checked_name("calendar", name)})
    unchanged = " (dry run: nothing was changed)" if dry_run else ""
    print_record(options, row, [("calendar", f"{name}: {counted(len(row['days']), 'rule')}{unchanged}")])
    print_notes([*notes, *row.get("notes", ())])


def print_notes(notes: list[str]) -> None:
    """Print the notes on a calendar file to standard error, so that scripts get them too."""
    for note in notes:
        print_line(f"note: {note}", err=True)
