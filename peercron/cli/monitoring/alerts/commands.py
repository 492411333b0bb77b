"""peercron alert: lists open problems, silences alerts, and chooses the channels for alerts about the cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

import click

from peercron.cli.errors import DEGRADED, OK
from peercron.cli.monitoring.problems import WORDS_WIDTH_MIN, kind_text, why_text
from peercron.cli.options import common, duration, options_of
from peercron.cli.output import (
    Column,
    format_instant,
    print_message,
    print_record,
    print_rows,
    short_name,
)
from peercron.core.model.problem_kinds import ONLY_AHEAD
from peercron.formats.api import routes
from peercron.views.problems.repair_texts import repair_text

if TYPE_CHECKING:
    from peercron.formats.api.alerts import Alert, ProblemWithoutAlert


@click.group()
def alert() -> None:
    """Show open problems, and choose who is alerted.

    A job alerts the channels in its key `notify`, or else those of its team, or else those of the cluster.
    """


@alert.command("list")
@common()
def list_alerts() -> int:
    """List the open problems, the oldest first.

    Exit code 5 if there are any, except tokens that expire soon, and error output that names no error.
    """
    options = options_of()
    answer = options.get(routes.LIST_ALERTS)
    # A problem whose job has succeeded since is only shown to people, because it does not count for the exit code.
    others = [row for row in answer.get("without_alert", ()) if options.for_people or not row["recovered"]]
    rows = sorted([*answer["alerts"], *map(_as_alert, others)], key=lambda row: row["since"])
    columns: tuple[Column[Alert], ...] = (
        Column("NAME", lambda row: short_name(row["subject"])),
        Column("PROBLEM", lambda row: kind_text(row["problem"], row.get("wording")), min_width=WORDS_WIDTH_MIN),
        Column("SINCE", lambda row: format_instant(row["since"], options), priority=1),
        Column("TIMES", lambda row: str(row["count"]), priority=3),
        Column(
            "TOLD",
            lambda row: ",".join([*row["told"], *[f"{name} soon" for name in row["waiting"]]]) or "nobody",
            priority=2,
        ),
        Column("WHY", _why, below=True),
        Column("TO REPAIR IT", lambda row: repair_text(row.get("repair")) or "–", below=True),
        Column("RUN", lambda row: row["run"] or "–", wide=True),
    )
    print_rows(options, rows, columns, name="subject")
    for silence in answer["silences"] if options.for_people else ():
        why = f": {silence['why']}" if silence["why"] else ""
        print_message(options, f"silent until {options.zone.phrase(silence['until'])}: {silence['pattern']}{why}")
    if options.for_people:
        print_message(options, f"alerts about the cluster go to {', '.join(answer['cluster']) or 'nobody'}")
    has_alerts = any(row["problem"] not in ONLY_AHEAD and not row.get("mild") for row in answer["alerts"])
    return DEGRADED if has_alerts or any(not row["recovered"] for row in others) else OK


def _as_alert(row: ProblemWithoutAlert) -> Alert:
    return cast("Alert", {**row, "told": [], "waiting": []})


def _why(row: Alert) -> str:
    why = why_text(row["reason"], row.get("last_line", ""))
    return why + f"; follows from the problem of {short_name(row['covered_by'])}" if "covered_by" in row else why


@alert.command()
@click.argument("pattern")
@duration("--for", "for_", default="1h", help="Duration of the silence. 0s ends it now.  [default: 1h]")
@click.option("--why", default="", metavar="TEXT", help="Reason for the silence. `alert list` shows it.")
@common()
def silence(pattern: str, for_: float, why: str) -> None:
    """Send no alerts about some jobs, nodes or queues for a while.

    PATTERN is the name of a job, node or queue, in which * stands for any text. When the silence ends, alerts are
    sent for the open problems that have not been reported yet.
    """
    from peercron.formats.api import alerts as api

    options = options_of()
    answer = options.call(api.SILENCE, api.SilenceBody(pattern, for_, why))
    print_record(options, answer, (), name="pattern")
    until = answer["until"]
    state = f"silent until {options.zone.phrase(until)}" if until else "no longer silent"
    print_message(options, f"{state}: {answer['pattern']}")
    if until and until == answer.get("earlier_until"):
        print_message(options, "its longer silence stays; to shorten it, first end it with --for 0s")
    if until and "*" not in pattern:  # a node accepts any name, so a missing namespace would go unnoticed
        options.names.append(("job", pattern))
        options.found_nothing = True


@alert.command()
@click.argument("what", type=click.Choice(["cluster"]))
@click.argument("channels", nargs=-1, metavar="[CHANNEL]…")
@common()
def route(what: str, channels: tuple[str, ...]) -> None:
    """Choose the channels for alerts about the cluster itself.

    These alerts report problems such as lost nodes, and those of jobs without channels of their own. If you give no
    CHANNEL, they are not sent. `alert list` shows the chosen channels.
    """
    from peercron.formats.api import alerts as api

    options = options_of()
    answer = options.call(api.ROUTE, api.ChannelNamesBody(list(channels)))
    if options.output == "name":
        print_rows(options, [{"name": name} for name in answer["channels"]], ())
    else:
        print_record(options, answer, ())
    print_message(options, f"alerts about the cluster go to {', '.join(answer['channels']) or 'nobody'}")
