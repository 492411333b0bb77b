"""The root command: the table of all commands, the shortcut `peercron --peers …`, and the exit codes."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from io import TextIOWrapper
from typing import Any

import click

from peercron.cli.errors import FAILED, INTERRUPTED, NOT_FOUND, OK, USAGE, exit_code, print_error, warn_of_token
from peercron.cli.lazy_commands import HELP_FLAGS, LazyCommand, LazyGroup, commands_of
from peercron.cli.options import Options, common
from peercron.cli.repeated_options import check_repeated_options
from peercron.errors import PeercronError
from peercron.version import __version__

#: Heading in the help -> name -> command.
SECTIONS = {
    "Start here": {
        "demo": LazyCommand("peercron.cli.cluster.demo:demo", "Run a cluster with sample jobs on this machine."),
        "service": LazyCommand(
            "peercron.cli.service.commands:service", "Install a node or a worker as a service of systemd."
        ),
        "crontab": LazyCommand(
            "peercron.cli.jobs.crontab.commands:crontab", "Check crontab files, and import them as jobs."
        ),
        "job": LazyCommand("peercron.cli.jobs.commands:job", "Manage jobs: add, apply, list, run, pause, explain, …"),
        "channel": LazyCommand(
            "peercron.cli.monitoring.alerts.channels:channel", "Manage channels for alerts: mail, chat, …"
        ),
        "status": LazyCommand("peercron.cli.monitoring.status:status", "Show the leader, the members and the workers."),
    },
    "Run a cluster": {
        "node": LazyCommand(
            "peercron.cli.cluster.run_node:node", "Run a node in the foreground. Short form: peercron --peers …"
        ),
        "member": LazyCommand(
            "peercron.cli.cluster.members:member", "Add, remove and drain members; transfer leadership."
        ),
        "worker": LazyCommand("peercron.cli.cluster.workers:worker", "Run a worker; list, drain and remove workers."),
        "reload": LazyCommand(
            "peercron.cli.cluster.reload_modules:reload_modules", "Let the nodes import their Python modules again."
        ),
        "pause": LazyCommand("peercron.cli.cluster.cluster_pause:pause", "Pause the schedules of all jobs."),
        "resume": LazyCommand("peercron.cli.cluster.cluster_pause:resume", "End `peercron pause`."),
    },
    "More about jobs": {
        "apply": LazyCommand(
            "peercron.cli.jobs.jobs_toml:apply", "Short for `job apply`: make the jobs match a jobs.toml."
        ),
        "plan": LazyCommand(
            "peercron.cli.jobs.jobs_toml:plan", "Short for `job plan`: show what `apply` would change."
        ),
        "exec": LazyCommand("peercron.cli.jobs.run_on_hosts:run_on_hosts", "Run a command on all hosts, once."),
        "run": LazyCommand("peercron.cli.jobs.runs:run", "Show, cancel and retry runs, and read their output."),
        "flow": LazyCommand(
            "peercron.cli.jobs.flows.commands:flow", "Show, retry and cancel flows: chains of dependent runs."
        ),
        "backfill": LazyCommand("peercron.cli.jobs.backfills:backfill", "List, follow and cancel backfills."),
        "event": LazyCommand("peercron.cli.monitoring.events:event", "Emit an event that starts jobs."),
        "calendar": LazyCommand(
            "peercron.cli.jobs.calendars.commands:calendar", "Manage the days on which jobs run or do not run."
        ),
        "pool": LazyCommand("peercron.cli.jobs.pools:pool", "Let several jobs share one limit on concurrent runs."),
        "secret": LazyCommand(
            "peercron.cli.jobs.secrets:secret", "Store the passwords of jobs in the cluster, encrypted."
        ),
    },
    "See what happens": {
        "top": LazyCommand(
            "peercron.cli.monitoring.top.command:top", "Show runs, queues, locks and events on a live screen."
        ),
        "report": LazyCommand(
            "peercron.cli.monitoring.history.activity_report:report", "Show what has happened since last evening."
        ),
        "doctor": LazyCommand(
            "peercron.cli.monitoring.doctor:doctor", "Find problems of the cluster, and say how to solve them."
        ),
        "logs": LazyCommand("peercron.cli.monitoring.history.log_search:logs", "Search the kept output of runs."),
        "events": LazyCommand(
            "peercron.cli.monitoring.events:events", "Show past events of the cluster, or follow new ones."
        ),
        "health": LazyCommand(
            "peercron.cli.monitoring.health_checks:health", "Show the results of the jobs' health checks."
        ),
        "alert": LazyCommand(
            "peercron.cli.monitoring.alerts.commands:alert", "Show open problems, and choose who gets alerts."
        ),
    },
    "Coordinate programs": {
        "lock": LazyCommand(
            "peercron.cli.coordination.locks:lock", "Run a command under a lock; show and release locks."
        ),
        "queue": LazyCommand(
            "peercron.cli.coordination.queues:queue", "Use task queues: put, get, ack, peek, replay, …"
        ),
        "state": LazyCommand(
            "peercron.cli.coordination.shared_state:state", "Read, write and watch the shared key-value state."
        ),
    },
    "Administer": {
        "token": LazyCommand("peercron.cli.administration.tokens:token", "Create, list and revoke access tokens."),
        "namespace": LazyCommand(
            "peercron.cli.administration.namespaces:namespace", "Give a team its workers, pools, channels and people."
        ),
        "authority": LazyCommand(
            "peercron.cli.administration.authority:authority", "Print the certificate or the pin of --tls auto."
        ),
        "snapshot": LazyCommand(
            "peercron.cli.administration.snapshots:snapshot", "List backups, save the cluster to a file, or restore it."
        ),
        "rewind": LazyCommand(
            "peercron.cli.administration.rewinds:rewind", "Take the cluster's time back after a clock was ahead."
        ),
        "recover": LazyCommand(
            "peercron.cli.administration.recover:recover", "Repair damaged data, or start a new cluster from one node."
        ),
        "config": LazyCommand(
            "peercron.cli.administration.show_config:config",
            "Show the effective node settings and where each comes from.",
        ),
        "completion": LazyCommand(
            "peercron.cli.administration.completion:completion", "Print the completion script for bash, zsh or fish."
        ),
        "version": LazyCommand("peercron.cli.administration.version:version", "Print the version."),
    },
}
COMMANDS = commands_of(SECTIONS)

PROGRAM = "peercron"


class RootGroup(LazyGroup):
    """Accepts `peercron --peers …` for `peercron node --peers …`, and turns errors into messages and exit codes."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Turn `peercron --peers …` into `peercron node --peers …`, and parse the arguments.

        `node` is inserted before the first option that the root command does not know, unless a command comes first.
        """
        place = self._end_of_own_options(ctx, args)
        if place < len(args) and args[place].startswith("-") and args[place] != "--":
            args = [*args[:place], "node", *args[place:]]
        return super().parse_args(ctx, args)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name, command, rest = super().resolve_command(ctx, args)
        if command is not None and not ctx.resilient_parsing:
            check_repeated_options(ctx, command, args)
            if command.no_args_is_help and not rest and not hasattr(command, "default_command"):
                click.echo(click.Context(command, ctx, name).get_help(), err=True)
                ctx.exit(USAGE)  # click 8.1 would report success
        return name, command, rest

    def _end_of_own_options(self, ctx: click.Context, args: Sequence[str]) -> int:
        own = {name: param for param in self.get_params(ctx) for name in param.opts}
        place = 0
        while place < len(args) and args[place].startswith("-"):
            name, equals, _ = args[place].partition("=")
            short = not name.startswith("--")
            param = own.get(name[:2] if short else name)
            if not isinstance(param, click.Option):
                return place
            has_value = bool(equals) or param.is_flag or param.count or (short and len(name) > len("-o"))
            place += 1 if has_value else 2
        return place

    def main(
        self,
        args: Sequence[str] | None = None,
        prog_name: str | None = None,
        complete_var: str | None = None,
        standalone_mode: bool = True,
        **extra: Any,
    ) -> Any:
        """Run the command and exit with the code that it returns, or with the exit code for its error."""
        options = Options()
        _accept_all_characters()
        try:
            outcome = super().main(args, PROGRAM, complete_var, standalone_mode=False, obj=options, **extra)
            sys.stdout.flush()
            code = outcome if isinstance(outcome, int) else OK
            if options.found_nothing:
                _print_hints(options)
        except click.ClickException as error:
            error.show()
            code = error.exit_code
        except click.Abort:
            code = INTERRUPTED
        except PeercronError as error:
            print_error(error, options)
            _print_service_steps(options, error)
            code = exit_code(error)
            if options.found_nothing or code == NOT_FOUND or error.code == "stale_token":
                _print_hints(options)
        except UnicodeError as error:
            click.echo(
                f"peercron: invalid UTF-8 in {_part_of_text(error)}; arguments and files must be UTF-8", err=True
            )
            code = USAGE
        except BrokenPipeError:
            # The program that reads our output has ended, as `head` does after some lines. Discard the rest without a
            # message, as click does.
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
            code = FAILED
        warn_of_token(options, code)
        sys.exit(code)


def _print_service_steps(options: Options, error: PeercronError) -> None:
    from peercron.cli.service_steps import print_steps_of_error  # imported here, so that --help starts fast

    print_steps_of_error(options, error)


def _print_hints(options: Options) -> None:
    from peercron.cli.name_hints import print_hints  # imported here, so that --help starts fast

    with suppress(KeyboardInterrupt):  # the command is done, and keeps its exit code
        print_hints(options)


def _accept_all_characters() -> None:
    """Make stdout escape the characters that it cannot encode.

    Most commands print non-ASCII characters such as "–", and would otherwise fail if stdout is not UTF-8.
    """
    if isinstance(sys.stdout, TextIOWrapper) and sys.stdout.encoding.lower() != "utf-8":
        sys.stdout.reconfigure(errors="backslashreplace")


def _part_of_text(error: UnicodeError) -> str:
    """Return the start of the text that could not be decoded or encoded, if it is known."""
    text = getattr(error, "object", b"")
    return ascii(text[:40]) if text else "an argument or a file"


@click.group(
    PROGRAM,
    cls=RootGroup,
    sections=SECTIONS,
    invoke_without_command=True,
    context_settings={"help_option_names": HELP_FLAGS},
    epilog="""\b
Exit codes:
  0  done                     5  done, but something is wrong
  1  refused or failed        6  conflict, such as a taken name
  2  wrong usage              7  unknown outcome: may have been done
  3  not found              124  waited too long
  4  no connection or no leader""",
)
@common(root=True)
@click.version_option(__version__, message="%(prog)s %(version)s", help="Print the version and exit.")
@click.pass_context
def cli(ctx: click.Context) -> int:
    """Run jobs on a cluster of equal nodes: cron that outlives its machines.

    \b
    Examples:
      peercron demo                                # try it on this machine
      sudo peercron service install --peers a,b,c  # start a cluster of 3 hosts
      peercron crontab import my.crontab --apply   # take over cron's jobs
      peercron job add backup --schedule '15 1 * * *' -- /srv/backup.sh
      peercron job list

    Each command has its own help: peercron COMMAND --help.
    """  # noqa: D301 - \b is a marker of click
    if ctx.invoked_subcommand is None:
        click.echo(ctx.get_help(), err=True)
        return USAGE
    return OK


def main() -> None:
    """Entry point of `peercron` and `python -m peercron`."""
    cli()
