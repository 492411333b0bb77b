"""peercron report: what has happened since last evening, and how to repair what went wrong."""

from __future__ import annotations

from datetime import datetime, time, timedelta
from typing import TYPE_CHECKING

import click

from peercron.cli import instant_options
from peercron.cli.errors import DEGRADED, OK
from peercron.cli.instant_options import instant_text, since_option
from peercron.cli.monitoring.history.ended_runs import print_missing
from peercron.cli.monitoring.problems import WORDS_WIDTH_MIN, kind_text
from peercron.cli.options import Options, common, options_of
from peercron.cli.output import Column, in_zone, print_message, print_record, print_rows, print_table, short_name
from peercron.cli.terminal.job_output import plain_reason
from peercron.errors import PeercronError
from peercron.formats.api import routes
from peercron.system.host.timezone import zone_of_host
from peercron.units import counted
from peercron.views.problems.repair_texts import repair_text
from peercron.views.report_texts import ended_counts, repeats_text

if TYPE_CHECKING:
    from peercron.formats.api.history import Report, ReportTrouble

#: Without --since, the report starts at this hour of yesterday.
EVENING = 18


@click.command()
@since_option(help="Start of the report: a duration (8h), a time (18:00) or a date.  [default: 18:00 of yesterday]")
@common()
def report(since: str | None) -> int:
    """Show what has happened since last evening.

    Prints counts first. Then come failed, missed and long runs, flows that did not reach their end, lost nodes, and
    other open problems. The last column suggests a command, if one can help.
    Exit codes: 0 fine, 5 something is wrong.
    """
    options, now = options_of(), instant_options.now()
    answer = options.get(routes.GET_REPORT, since=since or instant_text(_yesterday_evening(now)))
    troubles = answer["troubles"]
    if options.for_people:
        print_message(options, _summary(answer, now))
        if repeats := repeats_text(answer.get("repeated")):
            print_message(options, repeats)
        if troubles:
            print_table(options, (troubles,), _columns(now))
        if sum(row["what"] == "failed" and row["wrong"] for row in troubles) > 1:
            for line in _shared_errors(options, answer["since"]):
                print_message(options, line)
        if answer["more"]:
            print_message(
                options,
                "More slots failed or got no run. To see all of them: "
                "peercron run list --state failed,timed_out,lost,missed,skipped --since …",
            )
    elif options.output in ("jsonl", "name"):
        print_rows(options, troubles, ())
    else:
        print_record(options, answer, ())
    print_missing(answer["missing"], options)
    return DEGRADED if answer["wrong"] else OK


def _columns(now: datetime) -> tuple[Column[ReportTrouble], ...]:
    return (
        Column("NAME", lambda row: short_name(row["name"])),
        Column("WHAT", lambda row: kind_text(row["what"], row.get("wording")), min_width=WORDS_WIDTH_MIN),
        Column("AT", lambda row: local_text(row["at"], now), priority=1),
        Column("WHY", lambda row: plain_reason(_why(row)), below=True),
        Column("TO REPAIR IT", lambda row: repair_text(row.get("repair")) or row["command"] or "–", below=True),
    )


def _shared_errors(options: Options, since: str) -> list[str]:
    """Return a line for each error with which several jobs are failing."""
    try:
        found = options.get(routes.LIST_PROBLEMS, since=since)
    except PeercronError:  # the table is complete without these lines
        return []
    lines = []
    for problem in found["problems"]:
        if problem["job_count"] > 1 and problem["last_line"] and not problem.get("recovered"):
            names = [short_name(job["key"]) for job in problem["jobs"]]
            named = ", ".join(names) + ", …" * (len(names) < problem["job_count"])
            error = plain_reason(problem["last_line"])
            lines.append(f"{problem['job_count']:,} jobs ({named}) fail with the same error: {error}")
    return lines


def _yesterday_evening(now: datetime) -> datetime:
    """Return 18:00 of yesterday in the time zone of this host, even if daylight saving time changed overnight."""
    rules = zone_of_host().rules
    return datetime.combine(now.astimezone(rules).date() - timedelta(days=1), time(EVENING), rules).astimezone(rules)


def _summary(answer: Report, now: datetime) -> str:
    """Return the first line of the report: how many runs ended, and how."""
    counts, running = ended_counts(answer), answer["counts"]["running"]
    total = sum(counts.values())
    parts = ", ".join(f"{count:,} {outcome}" for outcome, count in counts.items())
    runs, jobs = counted(total, "run"), counted(answer["jobs"], "job")
    text = f"Since {local_text(answer['since'], now)} {zone_of_host().name}: {runs} of {jobs}" + f": {parts}" * bool(
        parts
    )
    text += f"; {counted(running, 'still runs', 'still run')}" * bool(running)
    return text + "; other runs may be missing" * bool(answer.get("missing")) + "."


def _why(row: ReportTrouble) -> str:
    # The output of a job follows the reason of a failure, and must stay as it is.
    reason, colon, output = row["why"].partition(": ")
    why = in_zone(reason) + colon + output if row["what"] in ("failed", "flow", "flapping") else in_zone(row["why"])
    return f"{row['count']:,} times; the last: {why}" if row["count"] > 1 else why


def local_text(instant: str, now: datetime) -> str:
    """Format an instant as this host's local time. Includes the date only if it is 20 hours or more from `now`."""
    at = zone_of_host().local(instant)
    return f"{at:%H:%M}" if abs(now - at) < timedelta(hours=20) else f"{at:%Y-%m-%d %H:%M}"
