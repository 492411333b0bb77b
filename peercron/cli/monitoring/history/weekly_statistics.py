"""peercron job history: the runs, failures and durations of a job in each week."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from peercron.cli.administration.completion import named
from peercron.cli.monitoring.history.ended_runs import bytes_text, duration_text, print_missing
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, print_message, print_record, print_rows
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.formats.api.history import JobWeek

#: The command says that a job became faster or slower only if its median duration changed by at least this much: 0.1
#: means 10 %.
CHANGE_MIN = 0.1


@click.command()
@named("name")
@click.option("--days", type=click.IntRange(1, 3_660), default=28, help="How many past days to show.  [default: 28]")
@common()
def history(name: str, days: int) -> None:
    """Show runs, failures and durations of each week.

    Durations are those of successful runs. P95 is the time within which 95 % of these runs ended. Weeks begin on
    Monday, 00:00 UTC.
    """
    options = options_of()
    options.use_zone("UTC")
    answer = options.get(routes.GET_JOB_HISTORY.of(name), days=days)
    columns: tuple[Column[JobWeek], ...] = (
        Column("WEEK (UTC)", lambda row: row["week"][:10]),
        Column("RUNS", lambda row: str(row["runs"])),
        Column("FAILED", lambda row: str(row["failed"])),
        Column("MISSED", lambda row: str(row["missed"]), priority=1),
        Column("MEDIAN", lambda row: duration_text(row["median_ms"])),
        Column("P95", lambda row: duration_text(row["p95_ms"]), priority=2),
        Column("LONGEST", lambda row: duration_text(row["longest_ms"]), priority=3),
        Column("CPU", lambda row: duration_text(row["cpu_ms"]), priority=4),
        Column("PEAK MEMORY", lambda row: bytes_text(row["peak_bytes"]), priority=4),
    )
    if options.output in ("json", "yaml"):
        print_record(options, answer, ())
    else:
        print_rows(options, answer["weeks"], columns, name="week")
    change = answer["change"]
    if change is not None and abs(change) >= CHANGE_MIN:
        first = next(row["week"][:10] for row in reversed(answer["weeks"]) if row["median_ms"] is not None)
        pace = "slower" if change > 0 else "faster"
        print_message(options, f"the job is {abs(change):.0%} {pace} than in the week of {first}")
    print_missing(answer["missing"], options)
