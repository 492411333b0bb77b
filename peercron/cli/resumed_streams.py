"""Reads streaming responses, and resumes them at the next node without losing rows."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from threading import Event
from typing import TYPE_CHECKING, Any, cast

from peercron.errors import NoLeader, Unreachable
from peercron.formats.api import routes

if TYPE_CHECKING:
    from peercron.client import Connection
    from peercron.formats.api.streams import KeyChange

#: Pause before a broken stream is resumed.
PAUSE_S = 0.3

Row = dict[str, Any]


def watch_keys(connection: Connection, namespace: str, prefix: str, after: int | None) -> Iterator[KeyChange]:
    """Yield every change to the keys with this prefix, indefinitely.

    Starts after the state index `after`, or now if `after` is None. Raises the same errors as `follow`.
    """
    path, params = routes.LIST_KEYS.at({"namespace": namespace}).path, {"watch": "1", "prefix": prefix}
    start = {} if after is None else {"from": str(after)}
    rows = follow(connection, path, params, start, lambda row: row.get("index", row.get("revision")))
    return (cast("KeyChange", row) for row in rows if "key" in row)


def follow(
    connection: Connection,
    path: str,
    params: Mapping[str, str],
    start: Mapping[str, str],
    place_of: Callable[[Row], object],
) -> Iterator[Row]:
    """Yield every row of a stream, indefinitely. If a node fails, resume the stream at the next node.

    Args:
        connection: the connection to the cluster. Its addresses are tried in order.
        path: the path of the stream.
        params: query parameters of every request.
        start: further parameters of the first request, which say where the stream starts.
        place_of: takes a row and returns the position from which to resume after it, or None if the row has none.

    Raises:
        Unreachable, NoLeader: no node could start the stream. After the first row, these errors are retried.
        Busy: a node has too many requests.
        Compacted: some of the next rows are no longer kept.
    """
    started = False
    while True:
        try:
            for row in read_rows(connection, path, {**params, **start}):
                started = True
                place = place_of(row)
                start = start if place is None else {"from": str(place)}
                yield row
        except (Unreachable, NoLeader):
            if not started:
                raise
        connection.addresses = (*connection.addresses[1:], connection.addresses[0])
        Event().wait(PAUSE_S)


def read_rows(connection: Connection, path: str, params: Mapping[str, str]) -> Iterator[Row]:
    """Yield the rows of one streaming response. Raises Compacted or NoLeader if the node ends it with an error."""
    from peercron.client.errors import STREAM_SILENCE_S, parse_stream_line

    rest = b""
    for piece in connection.stream(path, params=params, silence_s=STREAM_SILENCE_S):
        whole, newline, rest = (rest + piece).rpartition(b"\n")
        for line in whole.split(b"\n") if newline else ():
            row = parse_stream_line(line)
            if row is not None:
                yield row
