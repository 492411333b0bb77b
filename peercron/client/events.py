"""Event streams. If a node fails, another node continues the stream."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Final

from peercron.client.connection import AsyncConnection
from peercron.client.errors import parse_stream_line
from peercron.client.json_types import EventView
from peercron.client.leases import TRANSIENT
from peercron.errors import NoLeader, Unreachable
from peercron.formats.api import routes

#: Pause before a broken stream is resumed.
RETRY_S: Final = 0.2

Row = dict[str, Any]


async def stream_rows(connection: AsyncConnection, path: str, params: Mapping[str, str]) -> AsyncGenerator[Row, None]:
    """Yield the rows of one streaming response (JSON lines or server-sent events) until it ends.

    Raises:
        Compacted: some of the requested rows are no longer kept.
        Unreachable, NoLeader, Busy: the stream broke off, or no node provides one.
    """
    async with aclosing(connection.stream_lines(path, params)) as lines:
        async for line in lines:
            if not line.endswith(b"\n"):
                raise Unreachable("the stream broke off in the middle of a line")
            try:
                row = parse_stream_line(line)
            except NoLeader:
                connection.skip_node()
                raise
            if row is not None:
                yield row


async def stream_events(
    connection: AsyncConnection, after: str | None, kinds: Sequence[str], name: str
) -> AsyncGenerator[EventView, None]:
    """Yield the events of the cluster. `Client.events` describes the arguments and errors."""
    params = {"kind": ",".join(kinds), "name": name}
    while True:
        resume = {} if after is None else {"from": after}
        try:
            async with aclosing(stream_rows(connection, routes.FOLLOW_EVENTS.path, params | resume)) as rows:
                async for row in rows:
                    after = row["id"] or after
                    if "kind" in row:
                        event: Any = row
                        yield event
        except TRANSIENT:
            await asyncio.sleep(RETRY_S)
