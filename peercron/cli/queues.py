"""peercron queue: put items into task queues, receive and acknowledge them, and manage the queues."""

from __future__ import annotations

import json
import sys
from typing import TYPE_CHECKING, Any

import click

from peercron.cli.completion import named
from peercron.cli.errors import NOT_FOUND, OK, WAITED_TOO_LONG
from peercron.cli.options import common, confirm, duration, options_of, yes_option
from peercron.cli.output import (
    Column,
    Row,
    format_instant,
    print_message,
    print_pages,
    print_record,
    print_rows,
    short_name,
)
from peercron.cli.pagination import pages
from peercron.cli.route_paths import queue_path
from peercron.clock import SystemClock
from peercron.units import counted

if TYPE_CHECKING:
    from peercron.client import Connection

#: Maximum time for which one request waits at a node. A longer --wait takes several requests.
WAIT_S_MAX = 600.0
#: Maximum number of items in one request to replay dead letters.
REPLAY_BATCH = 1_000

_queue = named("name", metavar="QUEUE")


@click.group()
def queue() -> None:
    """Use task queues. Write QUEUE as namespace/name; the namespace "default" can be left out.

    An item that `get` returns is yours for a limited time, the visibility timeout. Acknowledge it with `ack` when it is
    done. Otherwise it returns to the queue. After its last attempt, it becomes a dead letter instead.
    """


def _given(**fields: Any) -> dict[str, Any]:
    """Return the fields that are not None."""
    return {name: value for name, value in fields.items() if value is not None}


def _milliseconds(duration_s: float | None) -> str | None:
    from peercron.client.request_encoding import format_duration

    return None if duration_s is None else format_duration(duration_s)


@queue.command("list")
@click.option("--namespace", help="Only queues in this namespace.")
@common()
def list_queues(namespace: str | None) -> None:
    """List all queues with their item counts."""
    options = options_of()
    listed = pages(options, "/v1/queues", "queues", _given(namespace=namespace))
    columns = (
        Column("QUEUE", lambda row: short_name(row["queue"])),
        Column("ITEMS", lambda row: str(row["items"])),
        Column("READY", lambda row: str(row["ready"])),
        Column("DELAYED", lambda row: str(row["delayed"])),
        Column("IN FLIGHT", lambda row: str(row["in_flight"])),
        Column("DEAD", lambda row: str(row["dead"])),
        Column("BEHIND", lambda row: str(row["behind"]), wide=True),
        Column("VISIBILITY", lambda row: row["visibility"], wide=True),
        Column("MAX ATTEMPTS", lambda row: str(row["max_attempts"] or "–"), wide=True),
    )
    named = ([{"queue": f"{row['namespace']}/{row['name']}", **row} for row in rows] for rows in listed)
    print_pages(options, named, columns, name="queue")


@queue.command()
@_queue
@click.argument("payload", required=False)
@click.option(
    "--key", help="Deduplication key: add nothing if the queue has an item with this key, or had one recently."
)
@click.option("--priority", type=int, metavar="N", help="Items with a larger priority come first.  [default: 0]")
@click.option("--group", help="Items of a group are delivered one at a time, in order.")
@duration("--delay", help="Deliver the item only after this time.  [default: 0s]")
@common()
def put(
    name: str, payload: str | None, key: str | None, priority: int | None, group: str | None, delay: float | None
) -> None:
    """Put PAYLOAD into a queue. Without PAYLOAD the content comes from standard input.

    Valid JSON is stored as JSON, everything else as text or bytes.
    """
    options = options_of()
    content = payload.encode() if payload is not None else sys.stdin.buffer.read()
    body = _payload(content) | _given(key=key, priority=priority, group=group, delay=_milliseconds(delay))
    row = options.post(queue_path(name, "/items"), body)
    print_record(options, row, [("item", str(row["id"])), ("queue", row["queue"])], name="id")


def _payload(content: bytes) -> dict[str, Any]:
    from base64 import b64encode

    try:
        text = content.decode()
    except UnicodeDecodeError:
        return {"payload_base64": b64encode(content).decode()}
    try:
        return {"payload": json.loads(text, parse_constant=_refuse_constant)}
    except (ValueError, RecursionError):
        return {"payload": text}


def _refuse_constant(word: str) -> None:
    """Refuse NaN and Infinity, which Python's parser accepts although they are not JSON."""
    raise ValueError(f"{word} is not JSON")


@queue.command()
@_queue
@click.option(
    "-n", "--max", "most", type=click.IntRange(1), default=1, help="Receive at most this many items.  [default: 1]"
)
@duration("--wait", default="0s", help="If no item is ready, wait for one, at most this long.  [default: 0s]")
@duration(
    "--visibility",
    help="Visibility timeout: how long the items are hidden from other receivers.  [default: that of the queue]",
)
@click.option("--ack", is_flag=True, help="Acknowledge the items immediately.")
@common()
def get(name: str, most: int, wait: float, visibility: float | None, ack: bool) -> int:
    """Receive items, and print them with their token.

    `peercron queue ack` needs the token.

    The exit code is 3 if no item is ready. With --wait, it is 124 if no item became ready in time.
    """
    from socket import gethostname

    options = options_of()
    body = _given(max=most, visibility=_milliseconds(visibility), owner=f"{gethostname()}/cli")
    connection = options.connection()
    row = _receive(connection, queue_path(name, ":receive"), body, wait)
    if row["token"] is None:
        click.echo(f"peercron: queue {name} has no item that is ready", err=True)
        return WAITED_TOO_LONG if wait else NOT_FOUND
    acked = False
    try:
        if ack:
            connection.request("POST", queue_path(name, ":ack"), {"token": row["token"]})
            acked = True
    finally:  # print the items even if the ack request raised an error: they may be gone from the queue anyway
        _print_delivery(row, name, acked=acked)
    return OK


def _receive(connection: Connection, path: str, body: dict[str, Any], wait_s: float) -> Row:
    """Receive items. If none is ready, wait for one. A wait longer than WAIT_S_MAX takes several requests."""
    clock = SystemClock()
    until_s = clock.monotonic() + wait_s
    while True:
        left_s = max(0.0, min(WAIT_S_MAX, until_s - clock.monotonic()))
        row: Row = connection.request("POST", path, body | {"wait": _milliseconds(left_s)}, answer_s=left_s).json
        if row["token"] is not None or clock.monotonic() >= until_s:
            return row


def _print_delivery(row: Row, name: str, *, acked: bool) -> None:
    options = options_of()
    if options.output in ("json", "jsonl", "yaml"):
        print_record(options, row, [])
        return
    print_rows(options, row["items"], _ITEM_COLUMNS, name="id")
    if not acked:
        token, left = row["token"], row["expires_in"]
        text = f"\nWhen done:  peercron queue ack {name} {token}  (after {left:g} s others can receive the items)"
        print_message(options, text)


def _payload_text(row: Row) -> str:
    if "payload_base64" in row:
        return f"base64:{row['payload_base64']}"
    return row["payload"] if isinstance(row["payload"], str) else json.dumps(row["payload"], ensure_ascii=False)


_ITEM_COLUMNS = (
    Column("ITEM", lambda row: str(row["id"])),
    Column("ATTEMPT", lambda row: str(row["attempts"])),
    Column("PRIORITY", lambda row: str(row["priority"]), wide=True),
    Column("GROUP", lambda row: row["group"] or "–", wide=True),
    Column("KEY", lambda row: row["key"] or "–", wide=True),
    Column("PAYLOAD", _payload_text),
)
_PEEK_COLUMNS = (
    *_ITEM_COLUMNS[:1],
    Column("STATE", lambda row: row["state"]),
    *_ITEM_COLUMNS[1:-1],
    Column("PUT", lambda row: format_instant(row["put_at"], options_of())),
    Column("REASON", lambda row: row["reason"] or "–", wide=True),
    *_ITEM_COLUMNS[-1:],
)


@queue.command()
@_queue
@click.argument("token", type=int)
@click.argument("items", nargs=-1, type=int, metavar="[ITEM]…")
@common()
def ack(name: str, token: int, items: tuple[int, ...]) -> None:
    """Acknowledge the items that were received with TOKEN.

    If no ITEM is given, all of them are acknowledged.
    """
    _settle(name, ":ack", {"token": token, "items": list(items)}, "acknowledged")


@queue.command()
@_queue
@click.argument("token", type=int)
@click.argument("items", nargs=-1, type=int, metavar="[ITEM]…")
@duration("--delay", help="Deliver the items again only after this time.  [default: 0s]")
@click.option("--reason", help="Why the items go back. `queue peek -o wide` shows it.")
@common()
def nack(name: str, token: int, items: tuple[int, ...], delay: float | None, reason: str | None) -> None:
    """Return the items received with TOKEN to the queue.

    If no ITEM is given, all of them are returned. After its last attempt, an item becomes a dead letter instead.
    """
    body = {"token": token, "items": list(items)} | _given(delay=_milliseconds(delay), reason=reason)
    _settle(name, ":nack", body, "given back")


def _settle(name: str, action: str, body: dict[str, Any], result: str) -> None:
    options = options_of()
    row = options.post(queue_path(name, action), body)
    left = f", {row['left']} still in flight under this token" if row["left"] else ""
    print_message(options, f"{result}{left}")


@queue.command()
@_queue
@click.option(
    "-n", "count", type=click.IntRange(1, 1_000), default=20, help="Show at most this many items.  [default: 20]"
)
@common()
def peek(name: str, count: int) -> None:
    """Show the next items of a queue without receiving them."""
    options = options_of()
    print_rows(options, options.get(queue_path(name, "/items"), limit=count)["items"], _PEEK_COLUMNS, name="id")


@queue.command()
@_queue
@yes_option
@common()
def purge(name: str, yes: bool) -> None:
    """Delete all items of a queue, including those in flight."""
    options = options_of()
    confirm(f"delete all items of queue {name}?", yes=yes)
    row = options.connection().request("DELETE", queue_path(name, "/items")).json
    print_message(options, f"{counted(row['purged'], 'item')} deleted")


@queue.command()
@_queue
@click.option("-n", "--max", "most", type=click.IntRange(1), help="Move at most this many items.  [default: all]")
@common()
def replay(name: str, most: int | None) -> None:
    """Move the dead letters of QUEUE back into it."""
    options, moved = options_of(), 0
    while most is None or moved < most:
        batch = REPLAY_BATCH if most is None else min(REPLAY_BATCH, most - moved)
        count = options.post(queue_path(name, ":replay"), {"max": batch})["replayed"]
        moved += count
        if count < batch:
            break
    print_message(options, f"{counted(moved, 'item')} moved back")


@queue.command("set")
@_queue
@duration("--visibility", help="Visibility timeout: how long a received item is hidden from others.  [default: 30s]")
@click.option(
    "--max-attempts",
    type=int,
    metavar="N",
    help="Attempts before an item becomes a dead letter; 0: never.  [default: 5]",
)
@click.option("--dead-letters", metavar="NAME", help="Queue for the dead letters.  [default: QUEUE.dead]")
@common()
def set_queue(name: str, visibility: float | None, max_attempts: int | None, dead_letters: str | None) -> None:
    """Create a queue, or change its settings. Options that are not given return to their defaults."""
    options = options_of()
    body = _given(visibility=_milliseconds(visibility), max_attempts=max_attempts, dead_letters=dead_letters)
    row = options.connection().request("PUT", queue_path(name), body).json
    lines = [(setting, str(row[setting])) for setting in ("visibility", "max_attempts", "dead_letters", "items")]
    print_record(options, row, [("queue", f"{row['namespace']}/{row['name']}"), *lines])


@queue.command()
@_queue
@common()
def rm(name: str) -> None:
    """Delete an empty queue and its settings."""
    options = options_of()
    options.connection().request("DELETE", queue_path(name))
    print_message(options, f"queue {name} deleted")
