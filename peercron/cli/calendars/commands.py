"""peercron calendar: named sets of days that jobs include or exclude."""

from __future__ import annotations

from typing import IO

import click

from peercron.cli.completion import named
from peercron.cli.named_row_commands import put_row, table_group
from peercron.cli.options import common
from peercron.cli.output import Column
from peercron.units import counted

#: `calendar list` shows at most this many rules of a calendar.
DAYS_SHOWN = 6


def _first_days(days: list[str]) -> str:
    return " ".join(days[:DAYS_SHOWN]) + (" …" if len(days) > DAYS_SHOWN else "")


calendar = table_group(
    "calendar",
    'Manage calendars. A job with calendar = {include = ["workdays"], exclude = ["holidays"]} runs only on days that '
    'are in the calendar "workdays" and not in the calendar "holidays".',
    (
        Column("RULES", lambda row: str(len(row["days"]))),
        Column("DAYS", lambda row: _first_days(row["days"])),
    ),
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
    from peercron.cli.calendars.files import parse_rules

    put_row(
        "calendar",
        name,
        {"days": parse_rules(file.read(), getattr(file, "name", "-"))},
        lambda row: counted(len(row["days"]), "rule"),
    )
