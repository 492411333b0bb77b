"""peercron job: show jobs, run them now, pause, backfill and delete them.

The other commands have modules of their own.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

import click

from peercron.cli.administration.completion import named
from peercron.cli.cluster.cluster_pause import replaced_pause
from peercron.cli.errors import DEGRADED, OK
from peercron.cli.instant_options import GivenTime, Time, instant_text, now, until_option
from peercron.cli.jobs.active_runs import note_on_job
from peercron.cli.jobs.add import add
from peercron.cli.jobs.edit import edit
from peercron.cli.jobs.explain_and_simulate import explain, simulate
from peercron.cli.jobs.job_zones import range_in_errors, use_zone_of_job, zone_of
from peercron.cli.jobs.jobs_toml import apply, export, plan
from peercron.cli.jobs.offline_checks import check, schema
from peercron.cli.jobs.params import CommandWithParams, complete_param, declared_in_words
from peercron.cli.jobs.revisions import move, revisions, rollback
from peercron.cli.jobs.runs import print_new_run, run_columns
from peercron.cli.monitoring.health_checks import summary_by_node
from peercron.cli.monitoring.history.weekly_statistics import history
from peercron.cli.options import Options, common, confirm, duration, name_and_value, options_of, yes_option
from peercron.cli.output import (
    Column,
    format_instant,
    in_zone,
    instant_in_words,
    print_message,
    print_pages,
    print_record,
    print_rows,
    printed_rows,
    short_name,
    terminal_width,
    uses_colors,
)
from peercron.cli.pagination import pages
from peercron.cli.route_paths import job_parameters
from peercron.errors import Refused
from peercron.formats.api import routes
from peercron.system.host.timezone import zone_of_host
from peercron.system.redaction.credentials import without_passwords
from peercron.units import counted

if TYPE_CHECKING:
    from collections.abc import Iterator

    from peercron.formats.api.endpoint import Endpoint, In
    from peercron.formats.api.jobs import Backfilled, JobView, Slot
    from peercron.formats.api.overview import UpcomingMinute
    from peercron.formats.api.slice_mode import SliceEntry


#: Maps each value of `job list --state` to a function that returns whether a job is in that state.
STATES: Final[Mapping[str, Callable[[JobView], object]]] = {
    "active": lambda row: not row["paused"],
    "paused": lambda row: row["paused"],
    "running": lambda row: row["running"],
    "failing": lambda row: row["last"] and row["last"]["outcome"] in ("failed", "timed_out", "lost", "missed"),
}
#: Maps each value of `job list --sort` to its sort key. A missing time is replaced by "~", which sorts after all times.
ORDERS: Final[Mapping[str, Callable[[JobView], str]]] = {
    "name": lambda row: row["key"],
    "next": lambda row: row["next"] or "~",
    "last": lambda row: row["last"]["decided_at"] if row["last"] else "~",
}
#: Fields of a job that can have instants, besides those whose names end in `_at`.
_WITH_INSTANTS: Final = frozenset({"at", "anchor", "not_before", "not_after", "paused_until", "in_words"})
#: Fields that `job show` prints under another name. For people, a revision is the number that `job rollback` takes.
_LABELS: Final = {"revision": "etag", "revision_number": "revision"}


@click.group()
def job() -> None:
    """Manage jobs. Write NAME as namespace/name; without one, it is "default" or that of your token."""


for command in (add, edit, apply, plan, check, schema, export, explain, simulate, history, revisions, rollback, move):
    job.add_command(command)


@job.command("list")
@click.option("--tag", metavar="TAG", help="Only jobs with this tag.")
@click.option("--namespace", metavar="NAME", help="Only jobs of this namespace.")
@click.option("--owner", metavar="OWNER", help="Only jobs of this owner (set with `owner` in jobs.toml).")
@click.option(
    "--state",
    type=click.Choice(sorted(STATES)),
    help="Only jobs in this state. failing: the last slot was missed, or its run failed, timed out or was lost.",
)
@click.option("--sort", type=click.Choice(sorted(ORDERS)), help="Sort the jobs.  [default: oldest job first]")
@common()
def list_jobs(state: str | None, sort: str | None, **filters: str | None) -> None:
    """List all jobs with their next slot and last outcome."""
    options = options_of()
    columns: tuple[Column[JobView], ...] = (
        Column("NAME", lambda row: str(row["name"] if row["namespace"] == "default" else row["key"])),
        Column("KIND", _kind, priority=4),
        Column("SCHEDULE", lambda row: _schedule(row, options)),
        Column("NEXT", lambda row: _next(row, options), priority=1, min_words=2),
        Column("LAST", lambda row: _last(row, options), min_words=1),
        Column("STATE", _state, priority=2),
        Column("MODE", lambda row: row["mode"], priority=3),
        Column("NODES", lambda row: ",".join(row.get("nodes", ())) or "any", wide=True),
        Column("OVERLAP", lambda row: row.get("overlap", "–"), wide=True),
        Column("TAGS", lambda row: ",".join(row.get("tags", ())) or "–", wide=True),
        Column("OWNER", lambda row: row.get("owner") or "–", wide=True),
        Column("REVISION", lambda row: str(row["revision_number"]), wide=True),
    )
    found: Iterator[list[JobView]] = pages(
        options, routes.LIST_JOBS, "jobs", {key: value for key, value in filters.items() if value}
    )
    if state is not None:
        found = ([row for row in page if STATES[state](row)] for page in found)
    if sort is not None:
        found = iter([sorted(chain.from_iterable(found), key=ORDERS[sort])])
    print_pages(options, found, columns)


def all_jobs(options: Options) -> list[JobView]:
    return list(chain.from_iterable(pages(options, routes.LIST_JOBS, "jobs")))


def _kind(row: JobView) -> str:
    kinds = ("command", "shell", "script", "http", "tcp", "class", "container", "application")
    return next((kind for kind in kinds if kind in row), "–")


def trigger_text(row: JobView) -> str:
    """Describe a job's trigger, given the job's JSON. A dash means that only `job run` starts the job.

    >>> trigger_text({"after": ["ingest", "clean"]})
    'after ingest, clean'
    """
    if "schedule" in row:
        return f"{row['schedule']}  {row['timezone']}" if "timezone" in row else str(row["schedule"])
    if "application" in row:
        return str(row["application"].get("schedule", "–"))
    if "after" in row:
        return f"after {', '.join(row['after'])}"
    if "on" in row:
        return f"on {next(iter(row['on']))}"
    triggers = (f"{key} {row.get(key)}" for key in ("every", "at", "when", "queue") if key in row)
    return next(triggers, "webhook" if row.get("webhook") else "–")


def _schedule(row: JobView, options: Options) -> str:
    """Return `trigger_text`. A cron schedule in UTC names its zone if the instants beside it are in another one."""
    if "at" in row:
        return in_zone(trigger_text(row))
    is_unnamed = "schedule" in row and "timezone" not in row and options.zone.name != "UTC"
    return trigger_text(row) + "  UTC" * is_unnamed


def _next(row: JobView, options: Options) -> str:
    if row["paused"] and row["next"] is None and terminal_width(options):  # the column STATE may be dropped
        return "paused"
    return format_instant(row["next"], options)


def _state(row: JobView) -> str:
    if names := row.get("waits_for"):
        return f"{'paused, ' * row['paused']}waits for {names}"
    state = "paused" if row["paused"] else "running" if row["running"] else "active"
    return state + ", wrote error output" * ("error_output" in row)


def _last(row: JobView, options: Options) -> str:
    last = row.get("last")
    return f"{last['outcome']} {format_instant(last['decided_at'], options)}" if last else "–"


@job.command()
@named("name")
@common()
def show(name: str) -> None:
    """Show the definition and the state of one job."""
    options = options_of()
    row = options.get(routes.GET_JOB.of(name))
    options.use_zone(zone_of(row))
    hidden: tuple[str, ...] = ("last", "next", "name", "namespace", "key")
    hidden += ("params", "declared_params") if "declared_params" in row else ()
    fields = {_LABELS.get(key, key): _field_text(key, value) for key, value in row.items() if key not in hidden}
    lines = [("job", row["key"]), *fields.items(), *declared_in_words(row)]
    if "references" in (http := row.get("http", {})):
        lines = [(key, _value_text(_with_references(http)) if key == "http" else text) for key, text in lines]
    if options.for_people and row.get("checks"):
        checks = options.get(routes.LIST_HEALTH, job=row["key"])
        health = summary_by_node(checks["health"], of_one_job=True)
        lines += [(f"health of {node}", summary) for node, summary in health.items()]
    last = row.get("last")
    outcome = f"{last['outcome']} {instant_in_words(last['decided_at'], options)}" if last else "–"
    print_record(options, row, [*lines, ("next", instant_in_words(row["next"], options)), ("last", outcome)])


def _field_text(key: str, value: object) -> str:
    """Format a field of a job. The user's own texts, such as the command, stay as they are."""
    if isinstance(value, str) and (key.endswith("_at") or key in _WITH_INSTANTS):
        return in_zone(value)
    return _value_text(value).removesuffix("\n") if key == "script" else _value_text(value)


def _with_references(http: dict[str, Any]) -> dict[str, Any]:
    """Put the references of an HTTP job back where its file has them."""
    references = http["references"]
    headers = http.get("headers", {}) | references.get("headers", {})
    shown = http | references | ({"headers": headers} if headers else {})
    return {key: value for key, value in shown.items() if key != "references"}


def _value_text(value: object) -> str:
    if isinstance(value, dict):
        return ", ".join(f"{key}={_value_text(each)}" for key, each in value.items())
    if isinstance(value, list):
        return without_passwords(shlex.join(map(str, value)))
    return str(value).lower() if isinstance(value, bool) else without_passwords(str(value))


@job.command("next")
@named("name", required=False)
@click.option("-n", "count", type=click.IntRange(1, 100), default=5, help="Show at most N slots.  [default: 5]")
@common()
def next_slots(name: str | None, count: int) -> None:
    """Show the next slots, in the job's time zone.

    Without NAME, show the busiest minutes of the next 24 hours: those with the most slots.
    """
    options = options_of()
    if name is None:
        _crowded_minutes(options, count)
        return
    answer = options.get(routes.LIST_NEXT_SLOTS.of(name), n=count)
    slots = answer["next"]
    options.use_zone(answer["timezone"])
    columns: list[Column[Slot]] = [Column("LOCAL", lambda row: f"{row['local']}  {answer['timezone']}")]
    # Without colors, `format_instant` repeats the local time and gives no distance. But scripts count the columns.
    if uses_colors(options) or not terminal_width(options):
        columns.append(Column("WHEN", lambda row: format_instant(row["scheduled_for"], options)))
    if any("node" in row for row in slots):
        columns.append(Column("NODE", lambda row: row["node"] or "–"))
    if any("moved_from" in row for row in slots):
        columns.append(Column("MOVED FROM", lambda row: ", ".join(row.get("moved_from", ())), below=True))
    if any("left_out" in row for row in slots):
        columns.append(
            Column("", lambda row: f"will not run: {in_zone(row['left_out'])}" if "left_out" in row else "", below=True)
        )
    print_rows(options, slots, columns, name="scheduled_for")
    if answer["paused"]:
        print_message(options, "the job is paused: these slots are skipped unless the job is resumed first")


def _crowded_minutes(options: Options, count: int) -> None:
    answer = options.get(routes.LIST_UPCOMING_SLOTS)
    minutes = sorted(answer["minutes"], key=lambda row: (-row["slots"], row["at"]))[:count]
    columns: tuple[Column[UpcomingMinute], ...] = (
        Column("MINUTE", lambda row: format_instant(row["at"], options)),
        Column("SLOTS", lambda row: str(row["slots"])),
        Column(
            "JOBS", lambda row: ", ".join(map(short_name, row["jobs"])) + ("…" if _has_more(row) else ""), below=True
        ),
    )
    print_rows(options, minutes, columns, name="at")


def _has_more(minute: UpcomingMinute) -> bool:
    return minute["slots"] > len(minute["jobs"])


@job.command()
@named("name")
@click.option("-n", "count", type=click.IntRange(1, 1_000), default=20, help="Show at most N runs.  [default: 20]")
@common()
def runs(name: str, count: int) -> None:
    """List the runs of one job, newest first."""
    options = options_of()
    page = options.get(routes.LIST_RUNS_OF_JOB.of(name), limit=count)
    print_rows(options, page["runs"], run_columns(options), name="id")


@job.command()
@named("name")
@click.option("-f", "--follow", is_flag=True, help="Follow the newest run and all later runs, until Ctrl-C.")
@click.option("--times", is_flag=True, help="Print the time at which each line was written before it.")
@common()
def logs(name: str, follow: bool, times: bool) -> int:
    """Print the output of the job's newest run. It exits with 5 if a part of the output is lost."""
    from peercron.cli.jobs.run_output import follow_job, print_output

    options = options_of()
    if follow:
        follow_job(options, name, times=times)
    page = options.get(routes.LIST_RUNS_OF_JOB.of(name), limit=1)
    if run_id := page["runs"][0]["id"] if page["runs"] else _newest_in_history(options, name):
        return OK if print_output(options, run_id, times=times) else DEGRADED
    click.echo(f'job "{name}" has not run yet', err=True)
    return OK


def _newest_in_history(options: Options, name: str) -> str:
    """Return the id of a job's newest run that a restore or a recovery has taken from the state. Empty: none."""
    states = "succeeded,failed,timed_out"
    try:
        page = options.get(routes.LIST_HISTORY, job=name, state=states, since="1970-01-01T00:00:00Z", limit=1)
    except Refused as refused:
        if refused.code != "not_found":
            raise
        return ""  # the node keeps no history
    return page["runs"][0]["id"] if page["runs"] else ""


@job.command("run", cls=CommandWithParams)
@named("name")
@click.option("-f", "--follow", is_flag=True, help="Print the output of the run, and exit with its exit code.")
@duration("--wait", help="Like --follow, but exit with 124 after this time; the run continues.")
@click.option(
    "--param",
    "params",
    multiple=True,
    metavar="NAME=VALUE",
    shell_complete=complete_param,
    help="Parameter for this run. Repeatable.",
)
@common()
def run_now(name: str, follow: bool, wait: float | None, params: tuple[str, ...]) -> int:
    """Run a job now, in addition to its schedule. By default, the run waits for earlier runs of the job.

    The run gets each --param as PEERCRON_PARAM_<NAME> in its environment. Do not pass secrets: everyone with read
    access can see the parameters. A job that declares its parameters refuses unknown and invalid ones; `job show`
    lists them.
    """
    from peercron.formats.api import jobs as api

    options = options_of()
    given = dict(name_and_value(text, "--param") for text in params)
    row = options.call(api.RUN, api.RunBody({**given}), job_parameters(name))
    return print_new_run(options, row, follow=follow or wait is not None, wait_s=wait)


@job.command(
    epilog='Each run gets its slot as PEERCRON_SLOT. The runs overlap only if the job has overlap = "allow". '
    "A slot that comes due meanwhile is not skipped for the backfill: it goes before the slots that wait."
)
@named("name")
@click.option(
    "--from",
    "from_",
    required=True,
    type=Time(),
    help="Start of the range (included), in the job's time zone: a day like 2026-12-01, or '2026-12-01 06:00'.",
)
@click.option("--to", required=True, type=Time(), help="End of the range (included). A date includes that whole day.")
@click.option("--dry-run", is_flag=True, help="Only show which slots would be run.")
@click.option("--force", is_flag=True, help="Also run slots that have succeeded.")
@click.option(
    "--at-once",
    type=click.IntRange(1),
    default=1,
    metavar="N",
    help="If each run of the job starts a flow (see `peercron flow`), run at most N flows at a time.  [default: 1]",
)
@common()
def backfill(name: str, from_: GivenTime, to: GivenTime, dry_run: bool, force: bool, at_once: int) -> None:
    """Run past slots that have not succeeded.

    --from and --to select the slots, at most 100. Jobs that depend on this job also run for each slot. A slot has
    succeeded only if they have succeeded too. If the history no longer tells that, the command needs --force.
    Without --force, a step that has succeeded does not run again. Days that the job's calendars exclude never run.

    The command prints the backfill's ID, for `peercron backfill show` and `peercron backfill cancel`.
    """
    from peercron.formats.api import jobs as api

    options = options_of()
    node_now = use_zone_of_job(options, name)
    start, end = from_.first(options.zone), to.period(options.zone)
    # A node refuses a range that ends in its future. But today has not ended yet, and our clock may be ahead.
    is_open = (end.is_day or not to.has_date) and end.first <= now()
    last = min(end.last, node_now) if is_open else end.last
    body = api.BackfillBody(from_=start, to=instant_text(last), dry_run=dry_run, force=force, at_once=at_once)
    with range_in_errors(options, body.from_, body.to):
        row = options.call(api.BACKFILL, body, job_parameters(name))
    if not options.for_people:
        print_record(options, row, (), name="job")
        return
    for slot in row["slots"]:
        click.echo(options.zone.word(slot, "milliseconds"))
    excluded = row.get("excluded", [])
    for day in excluded:
        print_message(options, f"left out: {day['reason']}")
    result = "would be run" if dry_run else "will be run"
    left_out = f"; {len(row['left_out'])} left out (already succeeded or still active)" if row["left_out"] else ""
    left_out += f"; {counted(len(excluded), 'day')} left out by calendars" if excluded else ""
    zone = f" in {options.zone.name}" if row["slots"] and {options.zone.name, zone_of_host().name} != {"UTC"} else ""
    print_message(options, f"{counted(len(row['slots']), 'slot')}{zone} {result}{left_out}")
    _print_notes_of_backfill(options, row)


def _print_notes_of_backfill(options: Options, row: Backfilled) -> None:
    if count := len(row.get("partly_done", ())):
        print_message(options, f"partly done: {counted(count, 'slot')}; steps that have succeeded are not repeated")
    for each in row.get("same_day", ()):
        slot, other = options.zone.word(each["slot"]), options.zone.word(each["succeeded_slot"])
        print_message(options, f"warning: the day of {slot} already had a success, for {other} (run {each['run']})")
    if row.get("paused"):
        resume = f"`peercron job resume {short_name(row['job'])}` or `peercron resume`"
        print_message(options, f"the job or the cluster is paused, so the backfill waits for {resume}")
    if "id" in row:
        print_message(options, f"to follow it: peercron backfill show {row['id']} --wait")
        print_message(options, f"to stop it:   peercron backfill cancel {row['id']}")


@job.command()
@named("names", nargs=-1, required=True, metavar="NAME…")
@duration("--for", "for_", help="Resume after this time, like 2h.  [default: only `resume` ends the pause]")
@until_option
@click.option("--why", metavar="TEXT", help="A note for others. `job show` and `job explain` print it.")
@common()
def pause(names: tuple[str, ...], for_: float | None, until: str | None, why: str | None) -> None:
    """Pause jobs. Their slots are skipped until the pause ends, and the ledger says why.

    Active runs continue, with their retries: `peercron run cancel --job NAME` stops them. Backfills, events and
    files wait until the pause ends, and calls of the webhook are refused.
    """
    from peercron.formats.api import jobs as api

    _change_each(names, api.PAUSE, api.PauseBody(for_, why, until), "paused")


@job.command()
@named("names", nargs=-1, required=True, metavar="NAME…")
@common()
def resume(names: tuple[str, ...]) -> None:
    """Resume paused jobs. Each continues at its next slot. Slots that came due during the pause do not run."""
    from peercron.formats.api import jobs as api
    from peercron.formats.api.endpoint import NoFields

    _change_each(names, api.RESUME, NoFields(), "resumed")


def _change_each(names: tuple[str, ...], endpoint: Endpoint[In, JobView], body: In, result: str) -> None:
    options = options_of()
    with printed_rows(options) as rows:
        for name in names:
            may_replace = result == "paused" and options.for_people
            before = options.connection().ask(routes.GET_JOB.of(name)) if may_replace else None
            rows.append(row := options.call(endpoint, body, job_parameters(name)))
            end = f" until {options.zone.phrase(until)}" if (until := row.get("paused_until")) else ""
            print_message(options, f'job "{name}" {result}{end}{replaced_pause(options, before, row)}')
            if row["paused"] and (note := note_on_job(row)):
                print_message(options, note)


@job.command()
@named("name")
@common()
def failback(name: str) -> None:
    """Move a standby job back to its first healthy node.

    The nodes are ordered as in the job's `nodes` list, if it has one. The job moves with its next run, without waiting
    for `failback_after`.
    """
    from peercron.formats.api import jobs as api
    from peercron.formats.api.endpoint import NoFields

    options = options_of()
    row = options.call(api.FAIL_BACK, NoFields(), job_parameters(name))
    print_record(options, row, ())
    print_message(options, f'job "{name}" returns to {row["incumbent"]} with its next run')


@job.command()
@named("names", nargs=-1, required=True, metavar="NAME…")
@yes_option
@common()
def rm(names: tuple[str, ...], yes: bool) -> None:
    """Delete jobs, and cancel their active runs."""
    from peercron.formats.api import jobs as api
    from peercron.formats.api.endpoint import NoQuery

    options = options_of()
    found = [options.get(routes.GET_JOB.of(name)) for name in names]
    confirm(f"delete {', '.join(names)}?", yes=yes)
    with printed_rows(options, name="deleted") as rows:
        for key in _dependents_first({row["key"]: row for row in found}):
            name = short_name(key)
            rows.append(deleted := options.call(api.DELETE, NoQuery(), job_parameters(name)))
            flows = deleted.get("unrepaired_flows", 0)
            print_message(
                options, f'job "{name}" deleted' + f", with {counted(flows, 'unrepaired flow')}" * bool(flows)
            )


def _dependents_first(rows: dict[str, JobView]) -> list[str]:
    """Return the keys in an order in which the jobs can be deleted: each job after the jobs that depend on it."""
    from graphlib import TopologicalSorter

    upstream = {
        key: [name if "/" in name else f"{row['namespace']}/{name}" for name in row.get("after", ())]
        for key, row in rows.items()
    }
    return [key for key in reversed(list(TopologicalSorter(upstream).static_order())) if key in rows]


@job.command()
@named("name")
@common()
def slices(name: str) -> None:
    """Mode slice: show a job's slots on one node.

    Shows the next slot, the running slots, and the slots whose outcome the node has not yet reported to the cluster.
    --addr chooses the node. Works without a leader.
    """
    options = options_of()
    answer = options.get(routes.LIST_SLICES, job=name, consistency="stale")
    if not answer["jobs"]:
        text = f'node {answer["node"]} has no job "{name}" in mode slice with on_absent = "skip"'
        raise Refused("not_found", text, 0)
    (row,) = answer["jobs"]
    if not options.for_people:
        print_record(options, {**answer, **row}, (), name="job")
        return
    lines = [
        ("node", answer["node"]),
        ("next", instant_in_words(row["next"], options)),
        ("running", ", ".join(instant_in_words(each["scheduled_for"], options) for each in row["running"])),
        ("starts nothing", in_zone(answer["doubt"])),
        ("unreported", str(len(row["untold"]))),
    ]
    print_record(options, row, lines)
    columns: tuple[Column[SliceEntry], ...] = (
        Column("SLOT", lambda each: format_instant(each["scheduled_for"], options)),
        Column("OUTCOME", lambda each: each["outcome"]),
        Column("EXIT", lambda each: "–" if each["exit_code"] is None else str(each["exit_code"]), priority=1),
        Column("REASON", lambda each: in_zone(each["reason"]) or "–", below=True),
    )
    if row["untold"]:
        print_message(options, "")
        print_rows(options, row["untold"], columns, name="slot")
