"""peercron state: read, write and watch the shared key-value state."""

from __future__ import annotations

import json
import sys
from itertools import islice
from typing import TYPE_CHECKING

import click

from peercron.cli.errors import conflict_advice
from peercron.cli.name_hints import name_of
from peercron.cli.options import common, duration, options_of
from peercron.cli.output import Column, print_data_line, print_pages, print_record, print_result
from peercron.cli.pagination import pages
from peercron.cli.resumed_streams import watch_keys
from peercron.client.key_prefixes import KeyRange, OpenRanges, key_ranges
from peercron.client.request_encoding import format_duration, key_parameters, revision_header
from peercron.errors import Refused
from peercron.formats.api import routes

if TYPE_CHECKING:
    from collections.abc import Iterator

    from peercron.cli.options import Options
    from peercron.client import Connection
    from peercron.formats.api.shared_state import KeyEntry
    from peercron.formats.api.streams import KeyChange

#: Advice for conflicts. Here a conflict always means that the key does not have the revision that the user gave.
_WRONG_REVISION = "the key was changed meanwhile: read it again, and retry with its new revision"
_TTL_HELP = "Delete the key after this time, unless it is written again.  [default: never]"
_PREFIX_HELP = "Only keys with this prefix. Without NAMESPACE, user: means the keys that are written user:KEY."

_key = click.argument("key", callback=name_of("key"))


@click.group()
def state() -> None:
    """Read, write and watch the shared key-value state.

    Write KEY as namespace:key; without one, it is "default" or that of your token.
    """


@state.command()
@_key
@common()
def get(key: str) -> None:
    """Print the value of a key, byte for byte."""
    options = options_of()
    value = options.connection().request(*routes.GET_KEY.at(key_parameters(key)), params=options.read_params).body
    # On a terminal, add a final newline if it is missing, so that the shell prompt starts on its own line.
    end = b"\n" if sys.stdout.isatty() and not value.endswith(b"\n") else b""
    sys.stdout.buffer.write(value + end)


@click.command()
@_key
@click.argument("value", required=False)
@click.option(
    "--if-revision", type=int, metavar="N", help="Write only if the key has revision N. A missing key has revision 0."
)
@duration("--ttl", help=_TTL_HELP)
@common()
def put(key: str, value: str | None, if_revision: int | None, ttl: float | None) -> None:
    """Write VALUE to a key. Without VALUE the content comes from standard input."""
    _put(key, value, if_revision, ttl)


state.add_command(put, "set")
state.add_command(put, "put")


@state.command()
@_key
@click.argument("revision", type=click.IntRange(0))
@click.argument("value", required=False)
@duration("--ttl", help=_TTL_HELP)
@common()
def cas(key: str, revision: int, value: str | None, ttl: float | None) -> None:
    """Compare and set: write VALUE if the key still has REVISION.

    With REVISION 0, write only if the key does not exist. The exit code is 6 if the key has a different revision.
    Without VALUE the content comes from standard input.
    """
    _put(key, value, revision, ttl)


def _put(key: str, value: str | None, if_revision: int | None, ttl: float | None) -> None:
    options = options_of()
    content = value.encode() if value is not None else sys.stdin.buffer.read()
    params, headers = {} if ttl is None else {"ttl": format_duration(ttl)}, revision_header(if_revision)
    with conflict_advice(_WRONG_REVISION):
        route = routes.PUT_KEY.at(key_parameters(key))
        answer = options.connection().ask(route, content, params=params, headers=headers)
    print_result(options, answer, f"{key} is at revision {answer['revision']}", name="revision")


@state.command(context_settings={"ignore_unknown_options": True})
@_key
@click.argument("by", type=int, default=1)
@duration("--ttl", help="If this command creates the key, delete it after this time.  [default: never]")
@common()
def incr(key: str, by: int, ttl: float | None) -> None:
    """Add BY to an integer, and print the sum.

    BY is 1 by default, and may be negative. A key that does not exist counts as 0.
    """
    from peercron.formats.api import shared_state as api

    options, body = options_of(), api.IncrBody(by, None if ttl is None else format_duration(ttl))
    answer = options.call(api.INCR, body, key_parameters(key))
    if options.output in ("table", "wide"):
        click.echo(answer["value"])
    else:
        print_record(options, answer, (), name="value")


@state.command()
@_key
@click.option("--if-revision", type=int, metavar="N", help="Delete the key only if it has this revision.")
@common()
def rm(key: str, if_revision: int | None) -> None:
    """Delete a key."""
    from peercron.formats.api import shared_state as api
    from peercron.formats.api.endpoint import NoQuery

    options = options_of()
    with conflict_advice(_WRONG_REVISION):
        row = options.call(api.DELETE, NoQuery(), key_parameters(key), headers=revision_header(if_revision))
    print_result(options, row, f"{key} is deleted", name="deleted")


@state.command("list")
@click.argument("namespace", required=False)
@click.option("--prefix", default="", help=_PREFIX_HELP)
@common()
def list_keys(namespace: str | None, prefix: str) -> None:
    """List the keys of a namespace. NAMESPACE defaults to "default", or to that of your token."""
    options = options_of()
    listed = list_ranges(options, _ranges(namespace, prefix))
    columns: tuple[Column[KeyEntry], ...] = (
        Column("KEY", lambda row: row["key"]),
        Column("SIZE", lambda row: str(row["size"]), priority=1),
        Column("REVISION", lambda row: str(row["revision"]), priority=2),
    )
    print_pages(options, listed, columns, name="key")


@state.command()
@click.argument("namespace", required=False)
@click.option("--prefix", default="", help=_PREFIX_HELP)
@click.option("--after", type=int, metavar="N", help="Start after this revision.  [default: now]")
@click.option("--count", type=click.IntRange(1), metavar="N", help="End after this many changes.  [default: never]")
@common()
def watch(namespace: str | None, prefix: str, after: int | None, count: int | None) -> None:
    """Print every change to the keys of a namespace. NAMESPACE defaults to "default", or to that of your token.

    Changes come in order, each once. If a node fails, the output continues with the next node in --addr.
    """
    options = options_of()
    for change in islice(watch_ranges(options, _ranges(namespace, prefix), after), count):
        if options.output in ("table", "wide"):
            print_data_line(f"{change['revision']}  {change['key']}  {_new_value(change)}")
        else:
            click.echo(change["key"] if options.output == "name" else json.dumps(change))


def _ranges(namespace: str | None, prefix: str) -> tuple[KeyRange, ...]:
    """Return where to look. No namespace has a colon, so `state list user:` gives a prefix."""
    if namespace is not None and ":" in namespace and not prefix:
        return key_ranges(namespace, None)
    return key_ranges(prefix, namespace)


def _new_value(change: KeyChange) -> str:
    if change.get("deleted"):
        return "(deleted)"
    return f"base64:{change['base64']}" if "base64" in change else json.dumps(change["value"], ensure_ascii=False)


# Lists and watches the keys with a prefix, which may lie in two namespaces; see `client.key_prefixes`.


def list_ranges(options: Options, ranges: tuple[KeyRange, ...]) -> Iterator[list[KeyEntry]]:
    """Yield the keys page by page, one range after the other. There is an empty page only if there are no keys."""
    open_ranges, is_empty = OpenRanges(ranges), True
    for keys in ranges:
        route = routes.LIST_KEYS.at({"namespace": keys.namespace})
        try:
            for page in filter(None, pages(options, route, "keys", {"prefix": keys.prefix})):
                is_empty = False
                yield [{**row, "key": keys.lead + row["key"]} for row in page]  # type: ignore[typeddict-item]
        except Refused as error:
            open_ranges.skip_or_raise(error)
    if is_empty:
        yield []


def watch_ranges(options: Options, ranges: tuple[KeyRange, ...], after: int | None) -> Iterator[KeyChange]:
    """Yield the changes of all ranges as they arrive. Raises the errors of `watch_keys`."""
    if len(ranges) == 1:
        yield from watch_keys(options.connection(), ranges[0].namespace, ranges[0].prefix, after)
        return
    from queue import Queue
    from threading import Thread

    arrived: Queue[KeyChange | Exception] = Queue(len(ranges))

    def read(connection: Connection, keys: KeyRange) -> None:
        try:
            for change in watch_keys(connection, keys.namespace, keys.prefix, after):
                arrived.put({**change, "key": keys.lead + change["key"]})
        except Exception as error:  # noqa: BLE001 - the main thread raises it
            arrived.put(error)

    for keys in ranges:
        Thread(target=read, args=(options.connection(), keys), daemon=True).start()
    open_ranges = OpenRanges(ranges)
    while True:
        if isinstance(found := arrived.get(), Exception):
            open_ranges.skip_or_raise(found)
        else:
            yield found
