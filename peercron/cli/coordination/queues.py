"""peercron queue: put items into task queues, receive and acknowledge them, and manage the queues."""

from __future__ import annotations

import json
import sys
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from peercron.cli.administration.completion import named
from peercron.cli.errors import NOT_FOUND, OK, WAITED_TOO_LONG
from peercron.cli.options import common, confirm, duration, options_of, yes_option
from peercron.cli.output import (
    Column,
    format_instant,
    in_zone,
    print_line,
    print_message,
    print_pages,
    print_record,
    print_result,
    print_rows,
    short_name,
    with_full_names,
)
from peercron.cli.pagination import pages
from peercron.client.request_encoding import format_duration, name_parameters
from peercron.clock import SystemClock
from peercron.errors import Refused
from peercron.formats.api import routes
from peercron.units import counted

if TYPE_CHECKING:
    from collections.abc import Iterator

    from peercron.cli.options import Options
    from peercron.formats.api.queues import (
        ItemBody,
        ItemChanged,
        ItemView,
        PeekedItem,
        QueueView,
        ReceiveBody,
        Received,
        Settled,
    )

#: Maximum time for which one request waits at a node. A longer --wait takes several requests.
WAIT_S_MAX = 600.0
#: Maximum number of items in one request to replay dead letters.
REPLAY_BATCH = 1_000

_queue = named("name", metavar="QUEUE")


@click.group()
def queue() -> None:
    """Use task queues. Write QUEUE as namespace/name; without one, it is "default" or that of your token.

    An item that `get` returns is yours for a limited time, the visibility timeout. Acknowledge it with `ack` when it is
    done. Otherwise it returns to the queue. After its last attempt, it becomes a dead letter instead.
    """


def _path(name: str) -> dict[str, str]:
    return name_parameters("queue", name)


def _milliseconds(duration_s: float | None) -> str | None:
    return None if duration_s is None else format_duration(duration_s)


@queue.command("list")
@click.option("--namespace", help="Only queues in this namespace.")
@common()
def list_queues(namespace: str | None) -> None:
    """List all queues with their item counts."""
    options = options_of()
    listed: Iterator[list[QueueView]] = pages(options, routes.LIST_QUEUES, "queues", {"namespace": namespace})
    columns: tuple[Column[QueueView], ...] = (
        Column("QUEUE", lambda row: short_name(f"{row['namespace']}/{row['name']}")),
        Column("ITEMS", lambda row: str(row["items"])),
        Column("READY", lambda row: str(row["ready"]), priority=1),
        Column("DELAYED", lambda row: str(row["delayed"]), priority=3),
        Column("IN FLIGHT", lambda row: str(row["in_flight"]), priority=2),
        Column("DEAD", lambda row: str(row["dead"]), priority=1),
        Column("BEHIND", lambda row: str(row["behind"]), wide=True),
        Column("VISIBILITY", lambda row: row["visibility"], wide=True),
        Column("MAX ATTEMPTS", lambda row: str(row["max_attempts"] or "–"), wide=True),
    )
    print_pages(options, (with_full_names("queue", rows) for rows in listed), columns, name="queue")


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
    from peercron.formats.api import queues as api

    options = options_of()
    content = payload.encode() if payload is not None else sys.stdin.buffer.read()
    body = api.ItemBody(key=key, priority=priority or 0, group=group, delay=_milliseconds(delay) or "0s")
    row = options.call(api.PUT_ITEM, _with_payload(body, content), _path(name))
    print_record(options, row, [("item", str(row["id"])), ("queue", row["queue"])], name="id")


_item = click.argument("item", type=click.IntRange(1), required=False)
_item_key = click.option("--key", help="The deduplication key of the item, instead of its ID.")


@queue.command()
@_queue
@_item
@_item_key
@common()
def cancel(name: str, item: int | None, key: str | None) -> None:
    """Delete a waiting item or call. ITEM is its ID."""
    from peercron.formats.api import queues as api

    body = api.WaitingItemBody(*_id_or_key(item, key))
    _print_change(options_of().call(api.CANCEL_ITEM, body, _path(name)), "cancelled")


@queue.command()
@_queue
@_item
@_item_key
@duration("--delay", help="Deliver the item after this time from now.  [default: 0s]")
@common()
def reschedule(name: str, item: int | None, key: str | None, delay: float | None) -> None:
    """Give a waiting item or call another delay. ITEM is its ID."""
    from peercron.formats.api import queues as api

    body = api.RescheduleBody(*_id_or_key(item, key), delay=_milliseconds(delay) or "0s")
    _print_change(options_of().call(api.RESCHEDULE_ITEM, body, _path(name)), "rescheduled")


def _id_or_key(item: int | None, key: str | None) -> tuple[int, str | None]:
    if bool(item) == bool(key):
        raise click.UsageError("give either ITEM or --key")
    return item or 0, key


def _print_change(row: ItemChanged, verb: str) -> None:
    if row["id"] is None:
        raise Refused("not_found", f"no such item waits in queue {row['queue']}: it is in flight, or has left")
    print_result(options_of(), row, f"item {row['id']} {verb}", name="id")


def _with_payload(body: ItemBody, content: bytes) -> ItemBody:
    """Set the payload: JSON if the content is valid JSON, or else text or bytes."""
    from base64 import b64encode

    try:
        text = content.decode()
    except UnicodeDecodeError:
        body.payload_base64 = b64encode(content).decode()
        return body
    try:
        body.payload = json.loads(text, parse_constant=_refuse_constant)
    except (ValueError, RecursionError):
        body.payload = text
    return body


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

    from peercron.formats.api import queues as api

    options = options_of()
    body = api.ReceiveBody(most, visibility=_milliseconds(visibility) or "0s", owner=f"{gethostname()}/cli")
    row = _receive(options, name, body, wait)
    if row["token"] is None:
        options.found_nothing = True
        print_line(f"peercron: queue {name} has no item that is ready", err=True)
        return WAITED_TOO_LONG if wait else NOT_FOUND
    acked = False
    try:
        if ack:
            options.call(api.ACK, api.AckItemsBody(row["token"]), _path(name))
            acked = True
    finally:  # print the items even if the ack request raised an error: they may be gone from the queue anyway
        _print_delivery(row, name, acked=acked)
    return OK


def _receive(options: Options, name: str, body: ReceiveBody, wait_s: float) -> Received:
    """Receive items. If none is ready, wait for one. A wait longer than WAIT_S_MAX takes several requests."""
    from peercron.formats.api import queues as api

    clock = SystemClock()
    until_s = clock.monotonic() + wait_s
    while True:
        left_s = max(0.0, min(WAIT_S_MAX, until_s - clock.monotonic()))
        body.wait = format_duration(left_s)
        row = options.call(api.RECEIVE, body, _path(name), answer_s=left_s)
        if row["token"] is not None or clock.monotonic() >= until_s:
            return row


def _print_delivery(row: Received, name: str, *, acked: bool) -> None:
    options = options_of()
    if options.output in ("json", "jsonl", "yaml"):
        print_record(options, row, [])
        return
    print_rows(options, row["items"], _ITEM_COLUMNS, name="id")
    if not acked:
        token, left = row["token"], row["expires_in"]
        text = f"\nWhen done:  peercron queue ack {name} {token}  (after {left:g} s others can receive the items)"
        print_message(options, text)


def _payload_text(row: ItemView) -> str:
    if "payload_base64" in row:
        return f"base64:{row['payload_base64']}"
    return row["payload"] if isinstance(row["payload"], str) else json.dumps(row["payload"], ensure_ascii=False)


_ITEM_COLUMNS: tuple[Column[ItemView], ...] = (
    Column("ITEM", lambda row: str(row["id"])),
    Column("ATTEMPT", lambda row: str(row["attempts"]), priority=2),
    Column("PRIORITY", lambda row: str(row["priority"]), wide=True),
    Column("GROUP", lambda row: row["group"] or "–", wide=True),
    Column("KEY", lambda row: row["key"] or "–", wide=True),
    Column("PAYLOAD", _payload_text, min_width=30),
)
_PEEK_COLUMNS: tuple[Column[PeekedItem], ...] = (
    *_ITEM_COLUMNS[:1],
    Column("STATE", lambda row: row["state"]),
    *_ITEM_COLUMNS[1:-1],
    Column("PUT", lambda row: format_instant(row["put_at"], options_of()), priority=3),
    Column("REASON", lambda row: in_zone(row["reason"]) or "–", wide=True),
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
    from peercron.formats.api import queues as api

    _print_settled(
        options_of().call(api.ACK, api.AckItemsBody(token, items=list(items) or None), _path(name)), "acknowledged"
    )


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
    from peercron.formats.api import queues as api

    body = api.NackItemsBody(token, items=list(items) or None, delay=_milliseconds(delay) or "0s", reason=reason)
    _print_settled(options_of().call(api.NACK, body, _path(name)), "given back")


def _print_settled(row: Settled, result: str) -> None:
    left = f", {row['left']} still in flight under this token" if row["left"] else ""
    print_result(options_of(), row, f"{result}{left}", name="token")


@queue.command()
@_queue
@click.option(
    "-n", "count", type=click.IntRange(1, 1_000), default=20, help="Show at most this many items.  [default: 20]"
)
@common()
def peek(name: str, count: int) -> None:
    """Show the next items of a queue without receiving them."""
    options = options_of()
    peeked = options.get(routes.PEEK_ITEMS.at(_path(name)), limit=count)
    has_groups = any(item["group"] for item in peeked["items"])
    columns = [replace(each, wide=False) if has_groups and each.title == "GROUP" else each for each in _PEEK_COLUMNS]
    print_rows(options, peeked["items"], columns, name="id")


@queue.command()
@_queue
@yes_option
@common()
def purge(name: str, yes: bool) -> None:
    """Delete all items of a queue, including those in flight."""
    from peercron.formats.api import queues as api
    from peercron.formats.api.endpoint import NoQuery

    options = options_of()
    confirm(f"delete all items of queue {name}?", yes=yes)
    row = options.call(api.PURGE, NoQuery(), _path(name))
    options.found_nothing = not row["purged"]
    print_result(options, row, f"{counted(row['purged'], 'item')} deleted", name="queue")


@queue.command()
@_queue
@click.option("-n", "--max", "most", type=click.IntRange(1), help="Move at most this many items.  [default: all]")
@common()
def replay(name: str, most: int | None) -> None:
    """Move the dead letters of QUEUE back into it."""
    from peercron.formats.api import queues as api

    options, moved = options_of(), 0
    while True:
        batch = REPLAY_BATCH if most is None else min(REPLAY_BATCH, most - moved)
        row = options.call(api.REPLAY, api.ReplayBody(batch), _path(name))
        moved += row["replayed"]
        if row["replayed"] < batch or moved == most:
            break
    row["replayed"], options.found_nothing = moved, not moved
    print_result(options, row, f"{counted(moved, 'item')} moved back", name="queue")


@queue.command()
@_queue
@click.argument("job")
@common()
def move(name: str, job: str) -> None:
    """Hand the calls in QUEUE to JOB.

    Use this after their function was renamed. No job may take them from QUEUE any more.
    """
    from peercron.formats.api import queues as api

    options, moved = options_of(), 0
    while True:
        row = options.call(api.MOVE, api.MoveBody(job), _path(name))
        moved += row["moved"]
        if not (row["moved"] and row["left"]):
            break
    row["moved"], options.found_nothing = moved, not moved
    print_result(options, row, f"{counted(moved, 'call')} moved to job {job}", name="queue")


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
    from peercron.formats.api import queues as api

    options = options_of()
    body = api.QueueBody(visibility=_milliseconds(visibility), dead_letters=dead_letters)
    if max_attempts is not None:
        body.max_attempts = max_attempts
    row = options.call(api.PUT, body, _path(name))
    lines = [
        ("visibility", row["visibility"]),
        ("max_attempts", str(row["max_attempts"])),
        ("dead_letters", row["dead_letters"]),
        ("items", str(row["items"])),
    ]
    print_record(options, row, [("queue", f"{row['namespace']}/{row['name']}"), *lines])


@queue.command()
@_queue
@common()
def rm(name: str) -> None:
    """Delete an empty queue and its settings."""
    from peercron.formats.api import queues as api
    from peercron.formats.api.endpoint import NoQuery

    options = options_of()
    row = options.call(api.DELETE, NoQuery(), _path(name))
    print_result(options, row, f"queue {name} deleted", name="deleted")
