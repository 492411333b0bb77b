"""peercron crontab: checks crontab files line by line, and imports them as jobs."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, TypeVar

import click

from peercron.cli.errors import FAILED, OK
from peercron.cli.options import PATH, common, options_of, yes_option
from peercron.cli.output import print_line, print_message, print_record, print_rows
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.cli.jobs.crontab.read import CrontabFile

Command = TypeVar("Command", bound=Callable[..., Any])


@click.group()
def crontab() -> None:
    """Check crontab files, and import them as jobs.

    Accepts the crontabs of users (`crontab -l`) and of the system (/etc/crontab, /etc/cron.d).
    """


#: The words to print for the result of converting a crontab line. A result that is not listed is printed as it is.
_RESULT_TEXTS = {"differs": "imported with differences", "cannot": "not imported", "never": "not imported"}

#: A job that starts a daemon needs background = "keep". The conversion sets it for commands such as nohup, but does
#: not recognize every daemon. So `crontab check` prints this warning if any job lacks the setting.
_BACKGROUND = 'processes that are still alive when their run ends are killed, unless background = "keep"'


def _checked_groups(_context: click.Context, _option: click.Parameter, groups: tuple[str, ...]) -> tuple[str, ...]:
    """Refuse a wrong name once, instead of for each line of the file."""
    from peercron.core.names import is_valid_name

    for group in groups:
        if not is_valid_name(group):
            raise click.BadParameter(f"{group!r} must be letters, digits, '.', '_' and '-'; repeat the option for more")
    return groups


def _file_options(command: Command) -> Command:
    """Add the argument FILE, and options for what a crontab does not say, such as its user, host and time zone."""
    for add in (
        click.argument("file", type=PATH, metavar="FILE"),
        click.option(
            "--system/--of-user",
            "system",
            default=None,
            help="Format of FILE. A system crontab like /etc/crontab names a user before each command.  "
            "[default: depends on path and content]",
        ),
        click.option(
            "--tz",
            "timezone",
            metavar="ZONE",
            help="Time zone of the jobs, unless CRON_TZ in FILE sets one.  [default: that of this machine]",
        ),
        click.option(
            "--user",
            default="",
            metavar="NAME",
            help="User of the crontab; the jobs run as this user.  [default: from the path, or the user of the node]",
        ),
        click.option("--host", metavar="NAME", help="Host that FILE comes from.  [default: this host]"),
        click.option(
            "--namespace", default="default", metavar="NAME", help="Namespace of the jobs.  [default: default]"
        ),
        click.option(
            "--node",
            "nodes",
            multiple=True,
            metavar="NAME",
            help="Run the jobs only on this node, as cron does. Repeatable.  [default: any node]",
        ),
        click.option(
            "--workers",
            multiple=True,
            metavar="GROUP",
            callback=_checked_groups,
            help="Run the jobs on the workers of this group. Repeatable.  [default: on the members]",
        ),
        click.option(
            "--on-all",
            is_flag=True,
            help="Run each job on every one of these hosts, as if all had FILE.  [default: on one of them]",
        ),
    ):
        command = add(command)
    return command


@crontab.command()
@_file_options
@click.option(
    "--explain", is_flag=True, help="Also show each job's variables, and where its user and its time zone come from."
)
@common()
def check(file: str, explain: bool, **about: Any) -> int:
    """Show schedule, next run, user and command of each line.

    Changes nothing. Exit code 1 if a line cannot be converted.
    """
    from peercron.cli.jobs.crontab.read import read_crontab

    options, crontab_file = options_of(), read_crontab(file, about)
    rows = list(_rows(crontab_file))
    if not options.for_people:
        print_rows(options, rows, (), name="job")
    else:
        _print_lines(rows, explain=explain)
        if explain:
            for what, reason in crontab_file.reasons():
                print_message(options, f"{what}: {reason}")
        for warning in _warnings(crontab_file):
            print_message(options, warning)
        report = crontab_file.report
        if any(job.get("background") != "keep" for job in report.jobs):
            print_message(options, _BACKGROUND)
        print_message(
            options, f"{counted(len(report.jobs), 'job')}; {counted(report.cannot, 'line')} cannot be converted"
        )
    return FAILED if crontab_file.report.cannot else OK


@crontab.command(
    "import",
    epilog="Import FILE again after each change. A job keeps its name unless its user or its command changes.",
)
@_file_options
@click.option(
    "--apply",
    "apply_jobs",
    is_flag=True,
    help="Apply the jobs to the cluster, and delete jobs whose lines are gone.  [default: print a jobs.toml]",
)
@click.option("--dry-run", is_flag=True, help="Only show what --apply would change.")
@click.option("--paused", is_flag=True, help="Pause the new jobs. Resume them when cron no longer runs their lines.")
@click.option(
    "--prune", is_flag=True, help="If FILE has no jobs left, delete the jobs of earlier imports.  [default: keep them]"
)
@click.option(
    "--owner",
    metavar="NAME",
    help="Value of the key `owner`, which marks the jobs of FILE.  [default: from host, user and path]",
)
@click.option("--skip", is_flag=True, help="Skip lines that cannot be converted.  [default: stop]")
@yes_option
@common()
def import_(
    file: str,
    apply_jobs: bool,
    dry_run: bool,
    paused: bool,
    prune: bool,
    owner: str | None,
    skip: bool,
    yes: bool,
    **about: Any,
) -> int:
    """Convert FILE to a jobs.toml and print it, or apply its jobs. Notes on the lines of FILE go to stderr."""
    from peercron.cli.jobs.crontab.apply import Import
    from peercron.cli.jobs.crontab.read import read_crontab
    from peercron.formats.jobspec.jobs_toml import to_toml

    options, crontab_file = options_of(), read_crontab(file, about)
    report = crontab_file.report
    for line in report.lines:
        if line.notes:
            print_line(f"{file}:{line.number}: {_result_text(line.result)}: {'; '.join(line.notes)}", err=True)
    for warning in _warnings(crontab_file):
        print_line(f"{file}: {warning}", err=True)
    if report.cannot and not skip:
        print_line(
            f"peercron: {counted(report.cannot, 'line')} cannot be converted; correct the file, or add --skip", err=True
        )
        return FAILED
    owner = owner or crontab_file.source.owner
    if not apply_jobs and not dry_run:
        jobs = [job | {"paused": True} if paused else job for job in report.jobs]
        document = {"version": 1, "owner": owner, "jobs": jobs}
        if options.output in ("table", "wide"):
            click.echo(to_toml(document).encode(), nl=False)
        else:
            print_record(options, document, (), name="owner")
        return OK
    task = Import(options, crontab_file, file, owner, host_is_given=about["host"] is not None, paused=paused)
    task.run(dry_run=dry_run, prune=prune, yes=yes)
    return OK


def _result_text(result: str) -> str:
    return _RESULT_TEXTS.get(result, result)


def _warnings(crontab_file: CrontabFile) -> Iterator[str]:
    """Yield the warnings about the whole file."""
    from peercron.alerts.mail import sendmail_program

    report = crontab_file.report
    if report.refused:
        lines = ", ".join(map(str, report.refused))
        yield f"on Debian, cron runs no line of this file, because it refuses line{'s' * (',' in lines)} {lines}"
    elif report.empty_windows_lines:
        number = report.empty_windows_lines[0]
        yield f"on Debian, cron runs no line of this file, because the empty line {number} ends with a carriage return"
    if crontab_file.user_is_unknown and report.jobs:
        reason = "the file does not say whose crontab it is, so the jobs run as the user of the node"
        yield f"{reason}; name the user with --user"
    if any(job.get("mailto") for job in report.jobs) and sendmail_program() is None:
        reason = "to send output by mail (MAILTO), a node needs --smtp HOST:PORT or the program sendmail"
        yield f"{reason}; this host has no sendmail, so check that the nodes have one of them"


def _rows(crontab_file: CrontabFile) -> Iterator[dict[str, Any]]:
    """Yield a row for each line. If the line is a job, the row has its schedule, next run, user and command."""
    from peercron.clock import SystemClock
    from peercron.core.model.triggers import CronTrigger
    from peercron.core.schedule.in_words import cron_in_words
    from peercron.core.schedule.slots import next_slot
    from peercron.units import format_instant

    now_ms = SystemClock().wall_ms()
    jobs = {job["name"]: job for job in crontab_file.report.jobs}
    for line in crontab_file.report.lines:
        row: dict[str, Any] = {"line": line.number, "result": line.result.value, "job": line.job}
        if job := jobs.get(line.job):
            zone = job.get("timezone", "UTC")
            slot = next_slot(CronTrigger(job["schedule"], zone), now_ms, "")
            row |= {
                "schedule": job["schedule"],
                "in_words": cron_in_words(job["schedule"]),
                "timezone": zone,
                "next": None if slot is None else format_instant(slot),
                "user": job.get("user", ""),
                "command": line.command,
                "background": job.get("background", "kill"),
                "mailto": job.get("mailto", ""),
                "env": job.get("env", {}),
            }
        yield row | {"notes": list(line.notes)}


def _print_lines(rows: list[dict[str, Any]], *, explain: bool) -> None:
    """Print the rows, with all next runs in the time zone of the first job."""
    options = options_of()
    options.use_zone(next((row["timezone"] for row in rows if row["job"]), "UTC"))
    zone = options.zone
    for row in rows:
        print_line(f"line {row['line']}: {_result_text(row['result'])}{' as ' * bool(row['job'])}{row['job']}")
        if row["job"]:
            other_zone = f", {row['timezone']}" * (row["timezone"] != zone.name)
            following = f"{zone.local(row['next']):%Y-%m-%d %H:%M} {zone.name}" if row["next"] else "–"
            print_line(f"    when     {row['in_words']}{other_zone}")
            print_line(f"    next     {following}")
            print_line(f"    user     {row['user'] or 'the user of the node'}")
            print_line(f"    command  {row['command']}")
        if row.get("mailto"):
            print_line(f"    mails    its output to {row['mailto']}")
        if row.get("background") == "keep":
            print_line("    keeps    processes that the command leaves in the background")
        if explain and row.get("env"):
            print_line(f"    sets     {', '.join(f'{name}={value}' for name, value in row['env'].items())}")
        for note in row["notes"]:
            print_line(f"    note     {note}")
