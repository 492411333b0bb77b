"""peercron worker: list, show, drain and remove workers. Without a subcommand, `run_worker` runs one."""

from __future__ import annotations

import time
from collections.abc import Iterator
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

import click

from peercron.cli.administration.completion import named
from peercron.cli.cluster import run_worker
from peercron.cli.cluster.members import DRAIN_POLL_S, confirm_host_is_off, running_text
from peercron.cli.options import Options, common, confirm, options_of, yes_option
from peercron.cli.output import (
    Column,
    format_instant,
    print_message,
    print_pages,
    print_record,
    print_result,
    print_rows,
    printed_rows,
)
from peercron.cli.pagination import pages
from peercron.cli.service_steps import print_steps
from peercron.core.names import DEFAULT_NAMESPACE
from peercron.errors import Refused
from peercron.formats.api import routes
from peercron.formats.api.routes import checked_name
from peercron.system.service_steps import JOIN_ANEW
from peercron.units import counted, format_duration

if TYPE_CHECKING:
    from peercron.formats.api.workers import WorkerCounts, WorkerGroup, WorkerSummary, WorkerView

#: Without a filter, the table of `worker list` has all workers up to this number. Of more, it has only lost ones.
LISTED_UNASKED: Final = 20
_NO_GROUP_OPTION: Final = (
    "a worker has no --group, because its token names the group:\n"
    "  peercron token create NAME --scope worker --group GROUP --out FILE"
)
STATES: Final = ("online", "offline", "stopping", "stopped", "lost", "drained", "faulty", "removed")


def _versions(group: WorkerGroup) -> str:
    versions = group["versions"]
    if len(versions) > 1:
        return ", ".join(f"{name or 'unknown'} ({count})" for name, count in versions.items())
    return next(iter(versions), "") or "–"


def _state(row: WorkerView) -> str:
    return row["state"] + ", drained" * row["drained"] + ", faulty" * bool(_faults(row))


def _faults(row: WorkerView) -> list[str]:
    return [f"{each['cause']}; {each['remedy']}" for each in row.get("faults", ())]


def _print_faults(options: Options, rows: list[WorkerView]) -> None:
    lines = [f"{row['name']}: {fault}" for row in rows for fault in _faults(row)]
    for line in ["", *lines[:LISTED_UNASKED]] if lines else ():
        print_message(options, line)
    if len(lines) > LISTED_UNASKED:
        print_message(options, "and more faults; see those of one worker with: peercron worker show NAME")


def _tags(row: WorkerView) -> str:
    return ",".join(f"{key}={value}" for key, value in row["tags"].items())


#: Columns of the counts by group. `peercron status` and `peercron top` also use them.
GROUP_COLUMNS: Final[tuple[Column[WorkerGroup], ...]] = (
    Column("GROUP", lambda row: row["name"]),
    Column("ONLINE", lambda row: f"{row['online']}/{row['total']}"),
    Column("LOST", lambda row: str(row["lost"] or "–")),
    Column("STOPPED", lambda row: str(row["stopped"] or "–"), priority=3),
    Column("DRAINED", lambda row: str(row["drained"] or "–"), priority=2),
    Column("RUNNING", running_text, priority=1),
    Column("VERSION", _versions, priority=4),
)


def counts_text(counts: WorkerCounts) -> str:
    """Return a text like "698 of 700 online, 2 lost"."""
    others = ((counts["lost"], "lost"), (counts["stopped"], "stopped"), (counts["drained"], "drained"))
    return f"{counts['online']} of {counts['total']} online" + "".join(f", {n} {word}" for n, word in others if n)


def print_groups(options: Options, summary: WorkerSummary) -> None:
    """Print the counts by group, for people."""
    print_rows(options, summary["groups"], GROUP_COLUMNS)
    if more := summary["group_count"] - len(summary["groups"]):
        print_message(options, f"and {counted(more, 'more group')}; see each with: peercron worker list --group NAME")


class WorkerCommands(click.Group):
    """Runs a subcommand if the first argument is no option. Otherwise runs a worker."""

    default_command = run_worker.worker

    def make_context(
        self, info_name: str | None, args: list[str], parent: click.Context | None = None, **extra: Any
    ) -> click.Context:
        is_for_group = args[0] in ("-h", "--help") or not args[0].startswith("-") if args else False
        if is_for_group or extra.get("resilient_parsing"):
            return super().make_context(info_name, args, parent, **extra)
        try:
            return run_worker.worker.make_context(info_name, args, parent, **extra)
        except click.NoSuchOption as error:
            if error.option_name == "--group":
                raise click.UsageError(_NO_GROUP_OPTION, error.ctx) from None
            raise

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        self.format_commands(ctx, formatter)
        run_worker.worker.format_options(click.Context(run_worker.worker, parent=ctx), formatter)


@click.group(cls=WorkerCommands, epilog=run_worker.worker.epilog, subcommand_metavar="[COMMAND [ARGS]...]")
def worker() -> None:
    """Run a worker in the foreground. With a command, list, drain or remove workers.

    A worker runs the jobs that name its group in `workers`. It has no vote, and opens no port. SIGTERM or Ctrl-C stops
    it. SIGUSR2 stops it for a restart: its runs go on, and the next start takes them over.
    """


@worker.command("list")
@click.option("--group", metavar="NAME", help="Only this group.")
@click.option("--state", type=click.Choice(STATES), help="Only workers in this state. Offline means stopped or lost.")
@click.option("--name", metavar="PATTERN", help="Only names that match, like 'web-1*'.")
@click.option("--tag", metavar="KEY[=VALUE]", help="Only workers with this tag.")
@click.option("-a", "--all", "wants_all", is_flag=True, help="List all workers, however many there are.")
@common()
def list_workers(group: str | None, state: str | None, name: str | None, tag: str | None, wants_all: bool) -> None:
    """Count the workers by group, and list them.

    Of more than 20 workers, the table shows only lost ones, unless you give a filter or --all. Formats for programs
    always list all workers that match.
    """
    options = options_of()
    filters = {key: text for key, text in (("group", group), ("state", state), ("name", name), ("tag", tag)) if text}
    if options.output not in ("table", "wide"):
        print_pages(options, pages(options, routes.LIST_WORKERS, "workers", filters), ())
        return
    first = options.get(routes.LIST_WORKERS, **filters, limit=LISTED_UNASKED)
    if not first["group_count"]:
        none = f"group {group} has no workers" if group else "the cluster has no workers"
        if options.own_namespace != DEFAULT_NAMESPACE:
            none = none if group else f"namespace {options.own_namespace} has no workers"
            print_message(options, f"{none}; to add some, ask an administrator for a worker token")
            return
        print_message(options, f"{none}; to add some, begin with:")
        print_message(options, f"  peercron token create NAME --scope worker --group {group or 'GROUP'}")
        return
    print_groups(options, first)
    print_message(options, "")
    if "next" in first and not (filters or wants_all):
        _print_lost(options, first)
        if "faults" in first["workers"][0]:
            _print_faults(
                options, options.get(routes.LIST_WORKERS, state="faulty", limit=LISTED_UNASKED + 1)["workers"]
            )
    elif first["matching"]:
        rest: Iterator[list[WorkerView]] = pages(options, routes.LIST_WORKERS, "workers", filters)
        rows = [*chain.from_iterable(rest)] if "next" in first else first["workers"]
        print_pages(options, (rows,), _columns(options))
        _print_faults(options, rows)
    else:
        print_message(options, "no worker matches")


def _print_lost(options: Options, summary: WorkerSummary) -> None:
    if summary["counts"]["lost"]:
        lost = options.get(routes.LIST_WORKERS, state="lost", limit=LISTED_UNASKED)
        print_rows(options, lost["workers"], _columns(options))
        if more := lost["matching"] - len(lost["workers"]):
            print_message(options, f"and {counted(more, 'more lost worker')}")
        print_message(options, "")
    print_message(options, f"workers: {counts_text(summary['counts'])}")
    print_message(options, "to list them, add --all, --group, --state, --name or --tag")


def _columns(options: Options) -> tuple[Column[WorkerView], ...]:
    return (
        Column("WORKER", lambda row: row["name"]),
        Column("GROUP", lambda row: row["group"], priority=1),
        Column("STATE", _state),
        Column("SINCE", lambda row: format_instant(row["since"], options), priority=1),
        Column("RUNNING", running_text, priority=1),
        Column("VERSION", lambda row: row["version"] or "–", priority=4),
        Column("DC", lambda row: row["dc"] or "–", wide=True),
        Column("TOKEN", lambda row: row["token"], wide=True),
        Column("TAGS", lambda row: _tags(row) or "–", wide=True),
    )


@worker.command()
@named("name")
@common()
def show(name: str) -> None:
    """Show one worker. NAME may also be its id."""
    from peercron.system.text.control_characters import printable

    options = options_of()
    row = options.get(routes.GET_WORKER.of(name))
    lines = [
        ("worker", row["name"]),
        ("id", row["id"]),
        ("group", row["group"]),
        ("state", _state(row)),
        *(("fault", fault) for fault in _faults(row)),
        ("since", options.zone.sentences(row["since"])),
        ("ephemeral", "yes" * row["ephemeral"]),
        ("running", f"{running_text(row)} of at most {row['runs_max']}"),
        ("dc", row["dc"]),
        ("tags", _tags(row)),
        ("version", row["version"]),
        ("lease", format_duration(row["lease_ms"])),
        ("token", row["token"]),
        ("runs", f"peercron run list --node {row['name']}"),
    ]
    print_record(options, row, [(label, printable(text)) for label, text in lines])


@worker.command()
@named("names", nargs=-1, required=True, metavar="NAME…")
@click.option("--wait", is_flag=True, help="Wait until the workers have no active runs.")
@common()
def drain(names: tuple[str, ...], wait: bool) -> None:
    """Start no new runs on workers. Their active runs continue. `undrain` allows new runs again."""
    _change(options_of(), names, is_drained=True, wait=wait)


@worker.command()
@named("names", nargs=-1, required=True, metavar="NAME…")
@common()
def undrain(names: tuple[str, ...]) -> None:
    """Let drained workers get new runs again."""
    _change(options_of(), names, is_drained=False)


def _change(options: Options, names: tuple[str, ...], *, is_drained: bool, wait: bool = False) -> None:
    from peercron.formats.api import workers as api
    from peercron.formats.api.endpoint import NoQuery

    result = "is drained and gets no new runs" if is_drained else "gets new runs again"
    changed: list[WorkerView] = []
    with printed_rows(options) as rows:
        for name in names:
            row = options.call(
                api.DRAIN if is_drained else api.UNDRAIN, NoQuery(), {"name": checked_name("worker", name)}
            )
            active = f"; runs still active: {row['running']}" if row["running"] else ""
            print_message(options, f"{row['name']} {result}{active}")
            changed.append(row)
            rows.append(row)
        for n, row in enumerate(changed if wait else ()):
            if row["running"]:
                rows[n] = _wait_until_idle(options, row)
                print_message(options, f"{row['name']} has no active runs")


def _wait_until_idle(options: Options, row: WorkerView) -> WorkerView:
    """Return the row of a drained worker when it has no live attempt. Raises Refused if its drain ends first."""
    while row["running"]:
        time.sleep(DRAIN_POLL_S)  # noqa: TID251 - the command line has no event loop
        row = options.get(routes.GET_WORKER.of(row["id"]))
        if not row["drained"]:
            raise Refused("conflict", f"the wait for {row['name']} has ended early: it was undrained")
    return row


@worker.command(
    epilog="""\b
Examples:
  peercron worker remove web-017
  peercron worker remove --offline --group web"""
)
@named("name", required=False)
@click.option("--offline", is_flag=True, help="Remove all workers of --group that are stopped or lost.")
@click.option("--group", metavar="NAME", help="The group for --offline.")
@yes_option
@common()
def remove(name: str | None, offline: bool, group: str | None, yes: bool) -> None:
    """Remove a worker for good. It ends its active runs, and they go on elsewhere.

    Its host can join again with a valid token and an empty --data-dir. To prevent that, revoke the token too.
    """
    from peercron.formats.api import workers as api
    from peercron.formats.api.endpoint import NoQuery

    options = options_of()
    if offline and group and not name:
        listed = options.get(routes.LIST_WORKERS, group=group, state="offline", limit=1)
        confirm(f"remove {counted(listed['matching'], 'offline worker')} of group {group} for good?", yes=yes)
        many = options.call(api.REMOVE_OFFLINE, api.RemoveOfflineBody(group))
        print_result(options, many, f"{counted(many['removed'], 'offline worker')} of group {group} removed", "group")
        return
    if not name or offline or group:
        raise click.UsageError("give either the NAME of a worker, or --offline with --group")
    confirm(f"remove worker {name} for good?", yes=yes)
    one = options.call(api.REMOVE, NoQuery(), {"name": checked_name("worker", name)})
    active = (
        f"\n{counted(one['running'], 'attempt')} may still run there until the worker learns of its removal;"
        f" if its host is off: peercron worker confirm-down {one['removed']}"
    ) * bool(one["running"])
    text = f"worker {one['removed']} removed; to join again, it needs a token and an empty --data-dir{active}"
    print_result(options, one, text, "removed")
    print_steps(options, JOIN_ANEW.of("worker"))


@worker.command("confirm-down")
@named("name")
@yes_option
@common()
def confirm_down(name: str, yes: bool) -> None:
    """Confirm that a worker's host is off. Its disconnected attempts then move at once.

    Make sure first: a host that is only cut off still runs them. Each run is then alive twice, and each of its locks
    has two holders. Refused while the worker's session is open.
    """
    from peercron.formats.api import workers as api
    from peercron.formats.api.endpoint import NoQuery

    options, parameters = options_of(), {"name": checked_name("worker", name)}
    confirm_host_is_off(name, yes=yes)
    answer = options.call(api.CONFIRM_DOWN, NoQuery(), parameters)
    print_result(options, answer, f"{answer['name']} is confirmed down: {counted(answer['lost'], 'attempt')} lost")
