"""peercron job add: defines one job with flags."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import click

from peercron.cli.administration.completion import complete_channel, complete_group, named
from peercron.cli.errors import Conflict
from peercron.cli.instant_options import Time, zone_to_store
from peercron.cli.jobs.jobs_toml import print_notes, rows_have_notes
from peercron.cli.jobs.older_nodes import upgrade_advice
from peercron.cli.jobs.scripts import script_option
from peercron.cli.options import PATH, Options, common, name_and_value, options_of
from peercron.cli.output import in_zone, instant_in_words, print_message, print_record
from peercron.core.names import is_valid_name
from peercron.errors import Refused
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.formats.api.jobs import JobView, Slot


#: To find the next run of a new job, `job add` looks at no more than this many upcoming slots.
SLOTS_SEARCHED = 20
#: Flags with a duration. As everywhere on the command line, a number without a unit is in seconds.
_DURATIONS = ("every", "timeout", "lost_after", "slice", "retry_base", "retry_cap", "misfire_window")
_COMMON_OPTIONS = ("--schedule", "--tz", "--shell", "--script", "--retry", "--notify")


def _codes(ctx: click.Context, param: click.Parameter, value: str | None) -> list[int] | None:
    try:
        return None if value is None else [int(word) for word in value.replace(",", " ").split()]
    except ValueError:
        raise click.BadParameter(f"must be numbers like 23,24; got {value!r:.80}", ctx, param) from None


class _CommonOptionsFirst(click.Command):
    """A command whose help lists `_COMMON_OPTIONS` apart from its many others."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        records = {param.opts[0]: record for param in self.get_params(ctx) if (record := param.get_help_record(ctx))}
        with formatter.section("Common options"):
            formatter.write_dl([records.pop(flag) for flag in _COMMON_OPTIONS])
        with formatter.section("Other options"):
            formatter.write_dl([record for flag, record in records.items() if flag.startswith("-")])


@click.command(
    cls=_CommonOptionsFirst,
    epilog="A job has more settings than these options. Write them into a jobs.toml, and use `peercron apply`.",
)
@named("name", callback=None)
@click.argument("words", nargs=-1, type=click.UNPROCESSED, metavar="[-- CMD…]")
@click.option(
    "--schedule",
    multiple=True,
    metavar="CRON",
    help="Cron expression: minute, hour, day, month and weekday, as in a crontab. With six fields, seconds come first. "
    "Repeatable.",
)
@click.option("--every", metavar="DURATION", help="Run at this interval, like 30s or 1h30m.")
@click.option(
    "--at",
    type=Time(is_future=True),
    help="Run once: at a local time like 18:00 or '2026-12-01 10:00', after a time like 10m, or now.",
)
@click.option(
    "--not-before", type=Time(is_future=True), help="First day or instant of --schedule or --every, like 2026-12-01."
)
@click.option("--not-after", type=Time(is_future=True), help="Last day or instant of --schedule or --every.")
@click.option("--after", metavar="NAME[,NAME…]", help="Run when these jobs have ended; see --require.")
@click.option(
    "--require",
    metavar="WORD",
    help="How the jobs in --after must have ended: all_succeeded, any_succeeded, all_done or any_failed.  "
    "[default: all_succeeded]",
)
@click.option(
    "--queue",
    metavar="QUEUE",
    help="Run once for each item of this queue. A node runs one item at a time. With --mode queue, "
    "the job's own schedule fills the queue: one item per slot.",
)
@click.option(
    "--tz",
    "timezone",
    metavar="ZONE",
    help="Time zone of the schedule, and of local times.  [default: that of this machine]",
)
@click.option("--shell", metavar="TEXT", help="Run this line with /bin/sh, instead of CMD.")
@script_option
@click.option("--http-url", metavar="URL", help="Call this URL, instead of CMD.")
@click.option("--class", metavar="MODULE:CLASS", help="Run this Python class, a subclass of Job, instead of CMD.")
@click.option("--timeout", metavar="DURATION", help="End an attempt that takes longer.  [default: no limit]")
@click.option(
    "--lost-after",
    metavar="DURATION",
    help="Let an attempt go on for this long when its node loses the cluster.  [default: 30s, and more with age]",
)
@click.option(
    "--mode",
    metavar="MODE",
    help="How the nodes share the job: single, standby, slice, turns, contend, parallel or queue.  [default: single]",
)
@click.option("--slice", metavar="DURATION", help="Mode slice: how long each node has its turn.")
@click.option(
    "--on-absent",
    metavar="WORD",
    help="Mode slice: what happens to the slots of a dead node. skip: they are missed; fill: another node runs them, "
    "but then the job needs a majority.  [default: skip]",
)
@click.option(
    "--node", "nodes", multiple=True, metavar="NAME", help="Run only on this node. Repeatable.  [default: any]"
)
@click.option(
    "--workers",
    multiple=True,
    metavar="GROUP",
    shell_complete=complete_group,
    help="Run on the workers of this group. Repeatable.  [default: on members]",
)
@click.option("--where", metavar="EXPRESSION", help="Run only on nodes that match, like 'tag.disk == \"ssd\"'.")
@click.option(
    "--param", "params", multiple=True, metavar="NAME=VALUE", help="Default of a param of the runs. Repeatable."
)
@click.option("--env", multiple=True, metavar="NAME=VALUE", help="Environment variable for the runs. Repeatable.")
@click.option(
    "--secret",
    "secrets",
    multiple=True,
    metavar="NAME=SECRET",
    help="Environment variable with the value of a stored secret of the job's namespace, like DSN=dsn. Repeatable.",
)
@click.option("--user", metavar="NAME", help="Run as this user.  [default: the user of the node]")
@click.option("--cwd", type=PATH, metavar="DIR", help="Working directory of the runs.")
@click.option(
    "--memory-max",
    metavar="SIZE",
    help="End an attempt whose processes together use more memory than this, like 512MiB.",
)
@click.option(
    "--background",
    metavar="WORD",
    help="What happens to processes that outlive the command: wait, kill or keep.  [default: wait]",
)
@click.option(
    "--overlap",
    metavar="POLICY",
    help="What happens to a new run during an active one: forbid, allow, queue_one, queue_all or replace.  "
    "[default: a scheduled slot is skipped, and other work waits]",
)
@click.option(
    "--guarantee",
    metavar="WORD",
    help="Whether a run starts again if its node is lost. It does with at_least_once and effectively_once, but not "
    "with at_most_once.  [default: at_least_once]",
)
@click.option(
    "--retry",
    type=click.IntRange(0),
    metavar="N",
    help="How many more attempts a failed run gets, at most.  [default: 0]",
)
@click.option(
    "--retry-base", metavar="DURATION", help="With --retry: the first pause between two attempts.  [default: 10s]"
)
@click.option(
    "--retry-cap",
    metavar="DURATION",
    help="With --retry: the longest pause.  [default: 5m, or 30 times a --retry-base above 1m]",
)
@click.option(
    "--retry-backoff",
    metavar="WORD",
    help="With --retry: how the pauses grow: fixed, linear or exponential.  [default: exponential]",
)
@click.option("--success-codes", metavar="N[,N…]", callback=_codes, help="Exit codes that count as success, besides 0.")
@click.option("--retry-codes", metavar="N[,N…]", callback=_codes, help="The only exit codes that are worth a retry.")
@click.option("--no-retry-codes", metavar="N[,N…]", callback=_codes, help="Exit codes that are not worth a retry.")
@click.option(
    "--misfire",
    metavar="POLICY",
    help="Which slots still run after a time without a leader: latest, earliest, all or skip.  [default: latest]",
)
@click.option(
    "--misfire-window",
    metavar="DURATION",
    help="After a time without a leader, a slot may run at most this late.  [default: 1h, or the time "
    "between two slots if that is longer]",
)
@click.option("--lock", metavar="NAME", help="Hold this lock while an attempt runs.")
@click.option("--lock-per", metavar="PARAM", help="With --lock: each value of this param has its own lock.")
@click.option("--count", type=click.IntRange(1), metavar="N", help="Mode parallel: run on N nodes.  [default: all]")
@click.option("--shards", type=click.IntRange(1), metavar="N", help="Mode parallel: split each run into N parts.")
@click.option("--sync", is_flag=True, default=None, help="Mode parallel: start on all nodes together.")
@click.option(
    "--notify",
    multiple=True,
    metavar="CHANNEL",
    shell_complete=complete_channel,
    help="Tell this channel of the job's problems. Repeatable. With '', tell none.  "
    "[default: the channels of the team, or else of the cluster]",
)
@click.option("--description", metavar="TEXT", help="What the job is for.")
@click.option("--tag", "tags", multiple=True, metavar="TAG", help="Tag by which jobs can be selected. Repeatable.")
@click.option("--paused", is_flag=True, default=None, help="Add the job paused; `job resume` starts its schedule.")
@click.option("--replace", is_flag=True, help="Replace the job if it exists. It keeps its owner and its pause.")
@common(without=("timeout",))
def add(name: str, words: tuple[str, ...], replace: bool, **given: Any) -> None:
    """Add a job.

    It runs CMD, a --shell line, a --script, an HTTP call or a Python class. Any node may run it, so its files must be
    on all nodes, or travel with --script. Without --schedule, --every, --at, --after or --queue, the job runs only when
    `job run` starts it.

    \b
    Examples:
      peercron job add backup --schedule '15 1 * * *' -- /srv/backup.sh --full
      peercron job add sums --schedule '0 9 * * mon-fri' --tz Europe/Berlin \\
        --script sums.py --retry 3 --notify ops
      peercron job add hello --every 5s --shell 'echo "hello from $PEERCRON_NODE"'
      peercron job add report --after ingest,clean -- /srv/report.sh
      peercron job add ping --every 30s --http-url https://partner.example/hook
    """  # noqa: D301 - \b is a marker of click
    options = options_of()
    definition = _definition(name, words, given | _instants(options, given))
    route = routes.PUT_JOB.of(name) if replace else routes.CREATE_JOB
    try:
        with upgrade_advice({"jobs": [definition]}):
            answer = options.connection().request(*route, definition)
    except Refused as error:
        _note_missing_jobs(options, definition, error)
        if error.code != "conflict" or replace:
            raise
        raise Conflict(f'the job "{name}" exists already', error.index, "--replace replaces it") from None
    row: JobView = answer.json
    if not options.for_people:
        print_record(options, row, ())
        print_notes(options, "note: ", () if rows_have_notes(options) else row.get("notes", ()))
        return
    version = f"revision {row['revision_number']}, index {answer.headers['peercron-index']}"
    print_message(options, f'job "{row["name"]}" saved ({version})')
    slots = options.get(routes.LIST_NEXT_SLOTS.of(row["key"]), n=SLOTS_SEARCHED)
    if "in_words" in row:
        print_message(options, f"runs {in_zone(row['in_words'])}")
    print_notes(options, "note: ", row.get("notes", ()))
    # In mode slice with on_absent = "skip", only the nodes' own clocks start runs. So `job run` is not possible.
    by_hand = row.get("mode") != "slice" or row.get("on_absent", "skip") != "skip"
    try_it, turns = (
        f"Try it now:  peercron job run {name} --follow",
        f"See when each node has its turn:  peercron job next {name}",
    )
    if row.get("paused"):
        next_run = f"the job is paused; start its schedule:  peercron job resume {name}   "
    else:
        next_run = _next_run(slots["next"], options)
    print_message(options, f"{next_run}{try_it if by_hand else turns}")


def _note_missing_jobs(options: Options, definition: dict[str, Any], error: Refused) -> None:
    """Ask for hints about the jobs of --after that the error names."""
    namespace = definition.get("namespace", options.own_namespace)
    keys = [each if "/" in each else f"{namespace}/{each}" for each in definition.get("after", ())]
    options.names = [("job", key) for key in keys if key in error.message]
    options.found_nothing = bool(options.names)


def _next_run(slots: Sequence[Slot], options: Options) -> str:
    """Return when the job runs next, or why none of its next slots will run. Returns "" if it has no slots."""
    first = next((slot["scheduled_for"] for slot in slots if "left_out" not in slot), None)
    if first is not None:
        return f"next run {instant_in_words(first, options)}.   "
    if len(slots) == 1:
        return f"the next slot will not run: {in_zone(slots[0]['left_out'])}.   "
    if slots:
        return (
            f"none of the next {len(slots)} slots will run; reason for the first: {in_zone(slots[0]['left_out'])}.   "
        )
    return ""


def _instants(options: Options, given: dict[str, Any]) -> dict[str, str]:
    """Choose the time zone of the command, and return it with the instants of its options."""
    from peercron.core.schedule.zones import zone_in_any_case

    if given["timezone"]:
        options.use_zone(zone_in_any_case(given["timezone"]))
    elif given["schedule"] or ((given["every"] or given["at"]) and options.zone.rules is not None):
        given["timezone"] = zone_to_store(options)
    firsts = {key: given[key].first(options.zone) for key in ("at", "not_before") if given[key]}
    return firsts | ({"not_after": given["not_after"].last(options.zone)} if given["not_after"] else {})


def _definition(name: str, words: tuple[str, ...], given: dict[str, Any]) -> dict[str, Any]:
    """Return the job as a table of jobs.toml. The server validates it."""
    namespace, slash, bare = name.partition("/")
    table: dict[str, Any] = {"name": bare, "namespace": namespace} if slash else {"name": name}
    given |= {key: float(text) for key in _DURATIONS if (text := given[key] or "").replace(".", "", 1).isdecimal()}
    env = _env(given.pop("env"), secrets=given.pop("secrets"))
    url = given.pop("http_url")
    retry = {"max": given.pop("retry")} | {key: given.pop(f"retry_{key}") for key in ("base", "cap", "backoff")}
    misfire = {"policy": given.pop("misfire"), "window": given.pop("misfire_window")}
    codes = {key: given.pop(f"{key}_codes") for key in ("success", "retry", "no_retry")}
    given |= {"retry": _given(retry), "misfire": _given(misfire), "exit_codes": _given(codes)}
    given |= {key: [name.strip() for text in given[key] for name in text.split(",")] for key in ("workers", "notify")}
    given["params"] = dict(name_and_value(text, "--param") for text in given["params"])
    given["schedule"] = "; ".join(given["schedule"])
    table |= {key: list(value) if isinstance(value, tuple) else value for key, value in _given(given).items()}
    table |= {"notify": []} if given["notify"] == [""] else {}
    table |= {"after": [each.strip() for each in given["after"].split(",")]} if given["after"] else {}
    table |= {"command": list(words)} if words else {}
    table |= {"http": {"url": url}} if url else {}
    return table | ({"env": env} if env else {})


def _env(values: Sequence[str], *, secrets: Sequence[str]) -> dict[str, Any]:
    """Return the key `env` for --env and --secret. No error quotes a --secret, which may be a value by mistake."""
    plain = dict(name_and_value(text, "--env") for text in values)
    references = {}
    for variable, _, secret in (text.partition("=") for text in secrets):
        if not variable or not is_valid_name(secret):
            form = "must be a variable and the name of a secret without the namespace, like DSN=dsn"
            raise click.BadParameter(f"{form}; store the value with `peercron secret set`", param_hint="--secret")
        if variable in plain:
            raise click.BadParameter(f"the variable {variable} is also in --env; leave one out", param_hint="--secret")
        references[variable] = {"secret": secret}
    return plain | references


def _given(table: dict[str, Any]) -> dict[str, Any]:
    """Return the part of the table that the user has given. The value 0 counts as given."""
    return {key: value for key, value in table.items() if value or (value == 0 and value is not False)}
