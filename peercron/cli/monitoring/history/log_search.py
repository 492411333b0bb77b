"""peercron logs: find text in the kept output of runs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import click

from peercron.cli.errors import DEGRADED, NOT_FOUND, OK
from peercron.cli.instant_options import since_option
from peercron.cli.name_hints import GroupMistakenForCommand, name_of
from peercron.cli.options import common, options_of
from peercron.cli.output import Column, format_instant, in_zone, print_line, print_rows, short_name, terminal_width
from peercron.cli.terminal.job_output import plain_reason
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.formats.api.history import FoundLine, SearchGap

#: A node may need this long to ask the other members, and to fetch outputs from workers.
SEARCH_S: Final = 40.0


@click.group(cls=GroupMistakenForCommand, for_job="job logs", for_run="run logs")
def logs() -> None:
    """Search the output of runs. `peercron job logs NAME` prints the output of a job's newest run."""


@logs.command()
@click.argument("text")
@since_option(help="How far back to search: a duration like 8h, a time like 18:00, or a date.  [default: 24h]")
@click.option(
    "--job",
    metavar="NAME",
    callback=name_of("job"),
    help="Only jobs with this name. In 'etl-*' the * stands for any text.",
)
@click.option(
    "-n", "--count", type=click.IntRange(1, 1_000), default=100, help="Print at most this many lines.  [default: 100]"
)
@common()
def grep(text: str, since: str | None, job: str | None, count: int) -> int:
    """Find TEXT in the kept output of runs.

    Live and ended runs on all hosts are searched. Matches are sorted by slot, newest first. TEXT is plain text, not
    a pattern, and case does not matter.

    Exit codes: 0 found, 3 no output has it, 5 not found but some output was not searched, or a node could not be
    searched.
    """
    options = options_of()
    given = {"text": text, "since": since, "job": job, "limit": count}
    params = options.read_params | {name: value for name, value in given.items() if value is not None}
    answer = options.connection().ask(routes.SEARCH_LOGS, params=params, answer_s=SEARCH_S)
    columns: tuple[Column[FoundLine], ...] = (
        Column("JOB", lambda row: short_name(row["job"])),
        Column("SLOT", lambda row: format_instant(row["scheduled_for"] or None, options), priority=1),
        Column("NODE", lambda row: row["node"] or "–", priority=2),
        Column("LINE", lambda row: plain_reason(row["line"]) if terminal_width(options) else row["line"], below=True),
        Column("RUN", lambda row: row["run"], wide=True),
    )
    is_incomplete = bool(answer["unsearched"])
    if answer["lines"] or not options.for_people:
        print_rows(options, answer["lines"], columns, name="run")
    else:
        options.found_nothing = True
        print_line("not found, but not all was searched" if is_incomplete else "no output has this text", err=True)
    if answer["more"]:
        print_line("More lines match; print more with --count.", err=True)
    for gap in answer.get("gaps", ()):
        print_line(f"not searched: {_outputs_text(gap)}: {in_zone(gap['why'])}", err=True)
    for node in () if answer.get("gaps") else answer["unsearched"]:
        print_line(f"incomplete: the outputs of node {node} could not be searched", err=True)
    return DEGRADED if is_incomplete else OK if answer["lines"] else NOT_FOUND


def _outputs_text(gap: SearchGap) -> str:
    count, run = gap["outputs"], gap["run"]
    text = f"run {run}" if count == 1 else f"{count:,} outputs" if count else "outputs"
    text += f" of {short_name(gap['job'])}" if gap["job"] else ""
    text += f" on {gap['node']}" if gap["node"] else ""
    return f"{text}, such as run {run}" if count > 1 else text
