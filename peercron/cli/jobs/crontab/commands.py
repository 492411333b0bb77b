"""peercron crontab: checks crontab files line by line, and imports them as jobs."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

import click

from peercron.cli.administration.completion import complete_channel
from peercron.cli.errors import FAILED, OK
from peercron.cli.options import PATH, common, options_of, yes_option
from peercron.cli.output import print_line, print_message, print_record, print_rows
from peercron.errors import ConfigError, Problem
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.cli.jobs.crontab.apply import Matched
    from peercron.cli.jobs.crontab.cluster_facts import ClusterFacts
    from peercron.cli.jobs.crontab.old_hosts import Placement
    from peercron.cli.jobs.crontab.read import CrontabFile

Command = TypeVar("Command", bound=Callable[..., Any])


@click.group()
def crontab() -> None:
    """Check crontab files, and import them as jobs.

    Accepts the crontabs of users (`crontab -l`) and of the system (/etc/crontab, /etc/cron.d). A folder stands for
    the files in it that cron would read.

    \b
    Example:
      crontab -l > ann.crontab
      peercron crontab check ann.crontab --user ann
      peercron crontab import ann.crontab --user ann --notify ops --apply
    """  # noqa: D301 - \b is a marker of click


#: The words to print for the result of converting a crontab line. A result that is not listed is printed as it is.
_RESULT_TEXTS = {"differs": "imported with differences", "cannot": "not imported", "never": "not imported"}


def _checked_names(_context: click.Context, _option: click.Parameter, names: tuple[str, ...]) -> tuple[str, ...]:
    """Refuse a wrong name once, instead of for each line of the file."""
    from peercron.core.names import is_valid_name

    for name in names:
        if not is_valid_name(name):
            form = "ASCII letters, digits, '.', '_' and '-'"
            raise click.BadParameter(f"{name!r} must be {form}; repeat the option for more")
    return names


def _file_options(command: Command) -> Command:
    """Add the argument FILE, and options for what a crontab does not say, such as its user, host and time zone."""
    for add in (
        click.argument("files", type=PATH, metavar="FILE…", nargs=-1, required=True),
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
            "--namespace",
            default="default",
            metavar="NAME",
            help="Namespace of the jobs.  [default: default, or that of your token]",
        ),
        click.option(
            "--node",
            "nodes",
            multiple=True,
            metavar="NAME",
            help="Run the jobs only on this node. Repeatable.  [default: on their old host, or together on another]",
        ),
        click.option(
            "--workers",
            multiple=True,
            metavar="GROUP",
            callback=_checked_names,
            help="Run the jobs on the workers of this group. Repeatable.  [default: on the members]",
        ),
        click.option(
            "--notify",
            multiple=True,
            metavar="CHANNEL",
            callback=_checked_names,
            shell_complete=complete_channel,
            help="Tell this channel when a job fails. Repeatable.  [default: those of the team or the cluster]",
        ),
        click.option(
            "--on-all",
            is_flag=True,
            help="Run each job on every one of these hosts, as if all had FILE.  [default: on one of them]",
        ),
        click.option(
            "--any-node",
            is_flag=True,
            help="Start each run on any node, if the lines share no files.  [default: keep them together on one]",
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
def check(files: tuple[str, ...], explain: bool, **about: Any) -> int:
    """Show schedule, next run, user and command of each line.

    Changes nothing. Exit code 1 if a line cannot be converted.
    """
    from peercron.cli.jobs.crontab.apply import match_lines
    from peercron.cli.jobs.crontab.cluster_facts import ask_cluster_if_any

    options, placement = options_of(), _placement(about)
    facts = ask_cluster_if_any(options, placement.workers)
    crontabs = _read(files, about | {"owners": facts.owners})
    jobs = [job for each in crontabs for job in each.report.jobs]
    cannot = sum(each.report.cannot for each in crontabs)
    if not options.for_people:
        print_rows(options, [row | {"file": each.file} for each in crontabs for row in _rows(each)], (), name="job")
        return FAILED if cannot else OK
    for each in crontabs:
        if (each.file,) != files:
            print_line(f"==> {each.file}")
        _print_lines(list(_rows(each)), explain=explain)
        for what, reason in each.reasons() if explain else ():
            print_message(options, f"{what}: {reason}")
        for warning in _warnings(each):
            print_message(options, warning)
    _print_notes_on_users(crontabs)
    if where := match_lines({each.source.owner: each for each in crontabs}, placement, facts).where:
        print_message(options, where)
    print_message(options, f"{counted(len(jobs), 'job')}; {counted(cannot, 'line')} cannot be converted")
    return FAILED if cannot else OK


@crontab.command(
    "import",
    epilog="FILE may be a folder, such as /etc/cron.d. Import FILE again after each change. A job keeps its name "
    "unless its user or its command changes.",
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
    files: tuple[str, ...],
    apply_jobs: bool,
    dry_run: bool,
    paused: bool,
    prune: bool,
    owner: str | None,
    skip: bool,
    yes: bool,
    **about: Any,
) -> int:
    """Print crontabs as a jobs.toml, or apply their jobs. Notes on their lines go to stderr."""
    from peercron.cli.jobs.crontab.apply import Import, match_lines, refuse_older_nodes
    from peercron.cli.jobs.crontab.cluster_facts import ask_cluster, ask_cluster_if_any

    options, placement = options_of(), _placement(about)
    facts = (ask_cluster if apply_jobs or dry_run else ask_cluster_if_any)(options, placement.workers)
    crontabs = _read(files, about | {"owners": facts.owners})
    if owner and len(crontabs) > 1:
        raise ConfigError([Problem("--owner", "marks the jobs of one file; leave it out, or import each file alone")])
    for each in crontabs:
        for line in each.report.lines:
            if line.notes:
                print_line(f"{each.file}:{line.number}: {_result_text(line.result)}: {'; '.join(line.notes)}", err=True)
        for warning in _warnings(each):
            print_line(f"{each.file}: {warning}", err=True)
    if (cannot := sum(each.report.cannot for each in crontabs)) and not skip:
        print_line(
            f"peercron: {counted(cannot, 'line')} cannot be converted; correct the file, or add --skip", err=True
        )
        return FAILED
    matched = match_lines({owner or each.source.owner: each for each in crontabs}, placement, facts)
    if apply_jobs or dry_run:
        refuse_older_nodes(facts, has_workers=bool(placement.workers))
        title = files[0] if len(files) == 1 else counted(len(crontabs), "file")
        task = Import(options, facts, matched, title, host_is_given=about["host"] is not None, paused=paused)
        task.run(dry_run=dry_run, prune=prune, yes=yes)
    else:
        _print_document(matched, facts, paused=paused)
        _print_notes_on_users(crontabs)
    return OK


def _read(files: Sequence[str], about: dict[str, Any]) -> list[CrontabFile]:
    from peercron.cli.jobs.crontab.folders import crontab_paths
    from peercron.cli.jobs.crontab.read import read_crontabs

    if click.get_current_context().get_parameter_source("namespace") is click.core.ParameterSource.DEFAULT:
        about = about | {"namespace": ""}
    crontabs = read_crontabs(crontab_paths(files, lambda message: print_line(message, err=True)), about)
    for each in crontabs if not about["timezone"] else ():
        _refuse_ignored_zone(each)
    return crontabs


def _refuse_ignored_zone(crontab_file: CrontabFile) -> None:
    """Raise ConfigError if CRON_TZ would move the lines to other times than those at which cron has started them."""
    from peercron.system.host.pam_files import bytes_of

    zones = sorted({job.get("timezone", "UTC") for job in crontab_file.report.jobs} - {crontab_file.timezone})
    if zones and crontab_file.is_of_this_host and bytes_of("/etc/default/cron"):
        own = crontab_file.timezone
        fact = f"this host has Debian's cron, which ignores CRON_TZ={zones[0]} and starts the lines in {own}"
        mend = f"to keep these times, remove the setting; to let it count from now on, add --tz {own}"
        raise ConfigError([Problem(crontab_file.file, f"{fact}; {mend}")])


def _placement(about: dict[str, Any]) -> Placement:
    from peercron.cli.jobs.crontab.old_hosts import Placement

    if about["any_node"] and about["on_all"]:
        raise ConfigError([Problem("--any-node", "cannot be combined with --on-all; leave out one of them")])
    nodes, workers = (tuple(dict.fromkeys(about[key])) for key in ("nodes", "workers"))
    return Placement(nodes, workers, on_all=about["on_all"], any_node=about["any_node"])


def _print_document(matched: Matched, facts: ClusterFacts, *, paused: bool) -> None:
    """Print the jobs of crontabs. With several owners, each job names its own."""
    from peercron.cli.jobs.crontab.apply import line_names
    from peercron.cli.jobs.crontab.renames import with_new_names
    from peercron.formats.jobspec.jobs_toml import to_toml

    options = options_of()
    head = {"owner": next(iter(matched.adoptions))} if len(matched.adoptions) == 1 else {}
    jobs = [
        job | ({} if head else {"owner": owner}) | ({"paused": True} if paused else {})
        for owner, adoption in matched.adoptions.items()
        for job in adoption.jobs
    ]
    jobs = with_new_names(jobs, line_names(matched.adoptions), facts)
    if matched.where:
        print_line(matched.where, err=True)
    document = {"version": 1, **head, "jobs": jobs}
    if options.output in ("table", "wide"):
        click.echo(to_toml(document).encode(), nl=False)
    elif options.output == "name":
        print_rows(options, [{"owner": owner} for owner in matched.adoptions], (), name="owner")
    else:
        print_record(options, document, ())


def _print_notes_on_users(crontabs: Sequence[CrontabFile]) -> None:
    """Say on stderr what the jobs lack under the service of this host. No node is asked."""
    from peercron.cli.jobs.crontab.user_notes import notes_on_users
    from peercron.system.host.job_users import named_users

    jobs = [job for each in crontabs for job in each.report.jobs]
    for note in notes_on_users(jobs, named_users()):
        print_line(f"warning: {note}", err=True)


def _result_text(result: str) -> str:
    return _RESULT_TEXTS.get(result, result)


def _warnings(crontab_file: CrontabFile) -> Iterator[str]:
    """Yield the warnings about the whole file."""
    report = crontab_file.report
    if report.refused:
        lines = ", ".join(map(str, report.refused))
        yield f"on Debian, cron runs no line of this file, because it refuses line{'s' * (',' in lines)} {lines}"
    elif report.empty_windows_lines:
        number = report.empty_windows_lines[0]
        yield f"on Debian, cron runs no line of this file, because the empty line {number} ends with a carriage return"
    elif missing := crontab_file.missing_users:
        yield f"on Debian, cron runs no line of this file, because this host has no user {' and no '.join(missing)}"
    if crontab_file.user_is_unknown and report.jobs:
        reason = "the file does not say whose crontab it is, so the jobs run as the user of the node"
        yield f"{reason}; name the user with --user"
    if any(job.get("mailto") for job in report.jobs) and not _can_mail():
        reason = "to send output by mail (MAILTO), a node needs --smtp HOST:PORT or the program sendmail"
        yield f"{reason}; this host has no sendmail, so check that the nodes have one of them"


def _can_mail() -> bool:
    """Return whether this host has sendmail, or a service with a mail server."""
    from peercron.alerts.mail import sendmail_program
    from peercron.cli.service.installed_node import installed_node

    return sendmail_program() is not None or ((node := installed_node()) is not None and node.has_mail_server)


def _rows(crontab_file: CrontabFile) -> Iterator[dict[str, Any]]:
    """Yield a row for each line. If the line is a job, the row has its schedule, next run, user and command."""
    from peercron.clock import SystemClock
    from peercron.core.model.triggers import CronTrigger
    from peercron.core.schedule.slots import next_slot
    from peercron.formats.jobspec.schedules.in_words import cron_in_words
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
        if explain and row.get("env"):
            print_line(f"    sets     {', '.join(f'{name}={value}' for name, value in row['env'].items())}")
        for note in row["notes"]:
            print_line(f"    note     {note}")
