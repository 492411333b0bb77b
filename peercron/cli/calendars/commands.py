"""peercron calendar: named sets of days that jobs include or exclude."""

from __future__ import annotations

from typing import IO, TYPE_CHECKING

import click

from peercron.cli.completion import named
from peercron.cli.named_row_commands import table_group
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, print_record
from peercron.client.request_encoding import checked_name
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.api.pools_and_calendars import Calendar

#: `calendar list` shows at most this many rules of a calendar.
DAYS_SHOWN = 6


def _first_days(days: list[str]) -> str:
    return " ".join(days[:DAYS_SHOWN]) + (" …" if len(days) > DAYS_SHOWN else "")


_COLUMNS: tuple[Column[Calendar], ...] = (
    Column("RULES", lambda row: str(len(row["days"]))),
    Column("DAYS", lambda row: _first_days(row["days"])),
)
calendar = table_group(
    "calendar",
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

Text after # is ignored. So is a name next to a date, as in 2026-12-25;Christmas Day""",
)
@named("name")
@click.argument("file", type=click.File("rb"))
@common()
def set_calendar(name: str, file: IO[bytes]) -> None:
    """Create or replace a calendar. The days come from FILE, or from standard input if FILE is -."""
    from peercron.api import pools_and_calendars as api
    from peercron.cli.calendars.files import parse_rules

    options, body = options_of(), api.CalendarBody(parse_rules(file.read(), getattr(file, "name", "-")))
    row = options.call(api.PUT_CALENDAR, body, {"name": checked_name("calendar", name)})
    print_record(options, row, [("calendar", f"{name}: {counted(len(row['days']), 'rule')}")])
