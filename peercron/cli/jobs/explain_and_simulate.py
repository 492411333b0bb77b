"""peercron job explain and simulate: why a job runs or does not run, and what would run when and where."""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import TYPE_CHECKING, Any

import click

from peercron.cli.administration.completion import named
from peercron.cli.errors import FAILED, OK
from peercron.cli.instant_options import GivenTime, Time
from peercron.cli.jobs.job_zones import use_zone_of_job
from peercron.cli.jobs.jobs_toml import located_problems, open_files
from peercron.cli.options import PATH, Options, common, duration, name_and_value, options_of
from peercron.cli.output import Column, Row, in_zone, print_line, print_message, print_record, print_rows, short_name
from peercron.errors import ConfigError, PeercronError, Problem, Refused
from peercron.formats.api import routes
from peercron.units import counted, instant_ms
from peercron.views.name_lists import first_names

if TYPE_CHECKING:
    pass


DAY_MS = 86_400_000
#: Maximum number of lines that `simulate` prints.
LINES_MAX = 5_000
#: `simulate` counts the starts of each node if there are at most this many.
NODES_COUNTED_MAX = 32
DEFAULT_NODES = ("a", "b", "c")


@click.command()
@named("name")
@click.option(
    "--at",
    type=Time(),
    help="Explain a past slot: a time like 02:00 in the job's time zone, a date with a time, or how long ago, like 8h.",
)
@common()
def explain(name: str, at: GivenTime | None) -> None:
    """Explain why a job is running or not, and what it waits for.

    With --at, explain a past time instead: whether the job had a slot then, how that slot ended, what happened in the
    cluster, and which slot came next.
    """
    options = options_of()
    if at is not None:
        from peercron.cli.monitoring.history.explain_slot import print_slot

        print_slot(options, name, at.text)
        return
    row = options.get(routes.EXPLAIN_JOB.of(name))
    if not options.for_people:
        print_record(options, row, (), name="job")
        return
    use_zone_of_job(options, name)
    for sentence in row["why"]:
        print_line(in_zone(sentence))
    if "workers" in row:
        for group in row["workers"]:
            print_line(f"  {group['count']:>4}  {in_zone(group['reason']) or 'may run it'}")
            print_line(f"          {first_names(group['nodes'], group['count'])}")
        return
    # List the nodes only if one of them may run the job. Otherwise the sentences in `why` already name each node.
    if any(node["may_run"] for node in row["nodes"]):
        for node in row["nodes"]:
            print_line(f"  {node['node']}: {in_zone(node['why']) or 'may run it'}")


@click.command(
    epilog="The simulation assumes that every run succeeds and takes as long as the job's last success. If the job has "
    "never succeeded, its runs take as long as --lasting says. In mode contend, the simulation lets the first node in "
    "the list of members win; in reality the fastest one wins. A job with for_each has as many parts as its last run, "
    "or else three."
)
@click.argument("file", type=PATH, required=False)
@click.option(
    "--cluster", is_flag=True, help="Simulate the jobs of the cluster, from a snapshot. Needs the scope admin."
)
@click.option(
    "--days", type=click.FloatRange(0, 366, min_open=True), default=2.0, help="How many days to simulate.  [default: 2]"
)
@click.option("--without", multiple=True, metavar="NODE", help="Simulate that this node is down. Repeatable.")
@click.option(
    "--node",
    "nodes",
    multiple=True,
    metavar="NAME",
    help="With FILE: a node of the simulated cluster. Repeatable.  [default: a, b, c and the nodes that jobs name]",
)
@click.option(
    "--calendar",
    "calendars",
    multiple=True,
    metavar="NAME=FILE",
    help="Define calendar NAME with the rules in a file (see `calendar set`). Not with --cluster. Repeatable.",
)
@click.option(
    "--from",
    "from_",
    type=Time(is_future=True),
    help="Start of the simulation, like 2026-12-01 or '2026-12-01 18:00'.  [default: now]",
)
@duration("--lasting", default="1s", help="Assumed duration of runs whose job has never succeeded.  [default: 1s]")
@common()
def simulate(
    file: str | None,
    cluster: bool,
    days: float,
    without: tuple[str, ...],
    nodes: tuple[str, ...],
    calendars: tuple[str, ...],
    from_: GivenTime | None,
    lasting: float,
) -> int:
    """Show what would run when and where. Runs nothing.

    Simulates the jobs in FILE (jobs.toml), or with --cluster the jobs of the cluster.
    """
    from peercron.views.jobs import schedule_simulator

    if (file is None) is not cluster:
        raise click.UsageError("give either a FILE with jobs or --cluster")
    if cluster and (nodes or calendars):
        raise click.UsageError(
            "--node and --calendar need a FILE: --cluster uses the nodes and calendars of the cluster"
        )
    options = options_of()
    from_ms = instant_ms(from_.period(options.zone).first) if from_ else _now_ms()
    state = _state_of_cluster(options) if cluster else _state_of_file(file or "", nodes, calendars, from_ms)
    for node in without:
        if not schedule_simulator.take_offline(state, node):
            known = ", ".join(member.info.name for member in state.members.values())
            known += " and the workers" * bool(state.workers)
            advice = "" if cluster else "; name the nodes with --node NAME, or use those of the cluster with --cluster"
            raise ConfigError([Problem("--without", f"there is no node {node}, only {known}{advice}")])
    through_ms = from_ms + int(days * DAY_MS)
    found = schedule_simulator.simulate(
        state, from_ms=from_ms, through_ms=through_ms, run_ms=max(1, int(lasting * 1_000))
    )
    happenings = list(islice(found, LINES_MAX + 1))
    _print_simulation(options, happenings[:LINES_MAX])
    if len(happenings) > LINES_MAX:
        print_line(f"peercron: only the first {LINES_MAX} lines are shown; show fewer days with --days", err=True)
        return FAILED
    return OK


def _now_ms() -> int:
    from peercron.clock import SystemClock

    return SystemClock().wall_ms()


def _state_of_file(file: str, nodes: tuple[str, ...], calendars: tuple[str, ...], now_ms: int) -> Any:
    """Return the state of a new cluster that has the jobs in this file."""
    from peercron.core.model.resources import DeclaredCalendar, DeclaredPool
    from peercron.formats.jobspec.hidden_values import with_made_up_values
    from peercron.formats.jobspec.parse import read_document
    from peercron.views.jobs.schedule_simulator import simulated_cluster

    jobs = open_files([file], options_of())
    with located_problems(jobs, options_of()):
        document = read_document(with_made_up_values(jobs.document))
    definitions = document.definitions
    named = {name: None for definition in definitions if not definition.workers for name in definition.nodes}
    days = {each.name: each.rules for each in document.resources if isinstance(each, DeclaredCalendar)}
    days |= dict(map(_read_calendar, calendars))
    pools = [each for each in document.resources if isinstance(each, DeclaredPool)]
    try:
        nodes = nodes or tuple(dict.fromkeys((*DEFAULT_NODES, *named)))
        return simulated_cluster(definitions, nodes, now_ms, days, pools)
    except ValueError as error:
        used = {name for each in definitions for name in (*each.include, *each.exclude)}
        advice = "; in a simulation define it with --calendar NAME=FILE" if used - days.keys() else ""
        raise ConfigError([Problem(file, f"{error}{advice}")]) from None


def _read_calendar(given: str) -> tuple[str, tuple[str, ...]]:
    """Return the name and the rules of a calendar, from NAME=FILE."""
    from peercron.cli.jobs.calendars.commands import print_notes
    from peercron.cli.jobs.calendars.files import read_calendar

    name, path = name_and_value(given, "--calendar", "NAME=FILE")
    try:
        with open(path, "rb") as file:
            rules, notes = read_calendar(file.read(), path)
    except OSError as error:
        raise ConfigError([Problem("--calendar", f"cannot read {path}: {error.strerror}")]) from None
    print_notes(notes)
    return name, tuple(rules)


def _state_of_cluster(options: Options) -> Any:
    """Return a copy of the cluster's current state."""
    from peercron.formats.wire.snapshot import SnapshotReader
    from peercron.formats.wire.snapshot_file import SnapshotFileReader, decompress_chunk

    file_reader, state_reader = SnapshotFileReader(), SnapshotReader()
    try:
        for piece in options.connection().stream(routes.SAVE_SNAPSHOT.path, params=options.read_params):
            for chunk in file_reader.feed(piece):
                state_reader.feed(decompress_chunk(chunk))
    except Refused as error:
        if error.code != "forbidden":
            raise
        raise Refused(error.code, f"{error.message}, or simulate a file from `peercron job export`") from None
    file_reader.finish()
    try:
        return state_reader.finish()
    except ValueError as error:
        raise PeercronError(f"cannot read the cluster's snapshot: {error}") from None


def _print_simulation(options: Options, happenings: list[Any]) -> None:
    from peercron.views.json_rows import instant

    rows = [
        {
            "at": instant(row.at_ms),
            "job": row.job,
            "scheduled_for": instant(row.slot_ms),
            "what": row.what,
            "node": row.node or None,
            "reason": row.reason,
        }
        for row in happenings
    ]
    columns: tuple[Column[Row], ...] = (
        Column("AT", lambda row: options.zone.word(row["at"], "milliseconds")),
        Column("JOB", lambda row: short_name(row["job"])),
        Column("WHAT", lambda row: str(row["what"])),
        Column("NODE", lambda row: row["node"] or "–", priority=1),
        Column("SLOT", lambda row: options.zone.word(row["scheduled_for"], "milliseconds"), wide=True),
        Column("REASON", lambda row: in_zone(row["reason"]) or "–", below=True),
    )
    print_rows(options, rows, columns, name="job")
    starts = Counter(row.node for row in happenings if row.node)
    not_run = sum(row.what != "starts" for row in happenings)
    by_node = ", ".join(f"{node} {count}" for node, count in sorted(starts.items())) or "none"
    if len(starts) > NODES_COUNTED_MAX:
        by_node = f"{starts.total()} on {len(starts)} nodes"
    print_message(options, f"starts: {by_node}" + (f"; {counted(not_run, 'slot')} without a run" if not_run else ""))
