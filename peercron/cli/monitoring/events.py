"""peercron events and peercron event: read the events of the cluster, and emit events that start jobs."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, cast

import click

from peercron.cli.administration.completion import named
from peercron.cli.instant_options import since_option
from peercron.cli.monitoring.history.ended_runs import print_missing
from peercron.cli.name_hints import name_of
from peercron.cli.options import Options, common, name_and_value, options_of
from peercron.cli.output import in_zone, print_line, print_message, print_record, to_yaml
from peercron.cli.resumed_streams import follow, read_rows
from peercron.errors import Compacted
from peercron.formats.api import routes
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.formats.api.streams import EventView

#: --follow prints this many past events before the new ones, unless --last or --from is given.
LAST_DEFAULT = 10
#: Event keys that are left out of the details. They have their own columns, except `reason_code` and `namespace`,
#: which only repeat `reason` and `name`.
_HIDDEN_KEYS = ("id", "at", "kind", "what", "name", "reason_code")


@click.command()
@click.option("-f", "--follow", "following", is_flag=True, help="Keep printing new events until Ctrl-C.")
@click.option(
    "-n",
    "--last",
    type=click.IntRange(0),
    metavar="N",
    help="Start with the last N events.  [default: all, or 10 with -f]",
)
@click.option("--from", "after", metavar="ID", help="Start after the event with this id.")
@since_option(help="Only events since this time: a duration like 90d, or a local time like '2026-12-28 06:00'.")
@click.option(
    "--limit",
    type=click.IntRange(1),
    metavar="N",
    help="Stop after N events. Give the id of the last one as --from to get the next page.",
)
@click.option(
    "--kind",
    "kinds",
    multiple=True,
    metavar="KIND",
    help="Only events of this kind, like job, run, member or audit (who changed what). Repeatable.",
)
@click.option(
    "--name",
    default="",
    callback=name_of("job"),
    help="Only events about the job, node or other object with this name.",
)
@click.option("--by", metavar="CALLER", help="Only changes by this caller: the name of a token or a user, or root.")
@common()
def events(
    following: bool,
    last: int | None,
    after: str | None,
    since: str | None,
    limit: int | None,
    kinds: tuple[str, ...],
    name: str,
    by: str | None,
) -> None:
    """Show what has happened in the cluster.

    Prints one line for each event. A node keeps about the last 10,000 events, and may have fewer after a restart. It
    keeps the audit log for a year. An event has the same id on all nodes. If a node fails, -f continues with the next
    node in --addr.
    """
    options = options_of()
    params = {"kind": ",".join(kinds), "name": name} | options.read_params
    if since is not None:
        params["since"] = since
    if by:
        params["by"] = by
    start = {} if after is None else {"from": after}
    if limit is not None and not following:
        start["limit"] = str(limit)
    if after is None and (last is not None or (following and since is None)):
        start["last"] = str(LAST_DEFAULT if last is None else last)
    rows = _follow(options, params, start) if following else _past(options, params | start)
    options.found_nothing = True
    printed = 0
    for event in rows:
        if "kind" not in event:  # a position of the stream
            print_missing(event.get("missing", []), options)
            continue
        options.found_nothing = False
        _print_event(options, cast("EventView", event))
        printed += 1
        if printed == limit:
            break


def _past(options: Options, params: dict[str, str]) -> Iterator[dict[str, Any]]:
    return read_rows(options.connection(), routes.FOLLOW_EVENTS.path, params | {"follow": "0"})


def _follow(options: Options, params: dict[str, str], start: dict[str, str]) -> Iterator[dict[str, Any]]:
    """Yield events forever. If the node has already discarded some, warn on stderr and continue after the gap."""
    connection = options.connection()
    while True:
        try:
            yield from follow(connection, routes.FOLLOW_EVENTS.path, params, start, lambda row: row.get("id"))
        except Compacted as gap:
            start = {"from": str(gap.index)}
            print_line(
                f"peercron: events are missing here, because the node no longer keeps those up to id {gap.index}",
                err=True,
            )


def _print_event(options: Options, event: EventView) -> None:
    match options.output:
        case "json" | "jsonl":
            click.echo(json.dumps(event))
        case "yaml":
            click.echo(f"---\n{to_yaml(event)}")
        case "name":
            click.echo(event["id"])
        case form:
            hidden = _HIDDEN_KEYS if event["what"].endswith("_token") else (*_HIDDEN_KEYS, "namespace")
            details = "  ".join(
                f"{key}={in_zone(str(value))}" for key, value in event.items() if key not in hidden and value != ""
            )
            event_id = f"{event['id'] or '–':<12}  " if form == "wide" else ""
            what = f"{event['kind']} {event['what']}"
            print_line(f"{event_id}{in_zone(event['at']) or '–':<24}  {what:<18}  {event['name']}  {details}".rstrip())


@click.group()
def event() -> None:
    """Emit events that start jobs. Write NAME as namespace/name; without one, it is "default" or that of your token."""


@event.command()
@named("name")
@click.option(
    "--param", "params", multiple=True, metavar="NAME=VALUE", help="Parameter for the runs that start. Repeatable."
)
@common()
def emit(name: str, params: tuple[str, ...]) -> None:
    """Emit the event NAME. It starts the jobs with on = {event = "NAME"}.

    By default, a run waits for earlier runs of its job, and for the end of a pause.
    """
    from peercron.formats.api.external_triggers import EMIT_EVENT
    from peercron.formats.api.jobs import RunBody
    from peercron.formats.api.routes import checked_name

    options = options_of()
    body = RunBody(dict(name_and_value(text, "--param") for text in params))
    answer = options.call(EMIT_EVENT, body, {"name": checked_name("event", name)})
    if not options.for_people:
        print_record(options, answer, (), name="event")
    print_message(options, f"event {answer['event']} reached {counted(answer['jobs'], 'job')}")
    for skipped in answer.get("skipped", ()):
        print_message(options, f"job {skipped['job']} got no run: {in_zone(skipped['reason'])}")
