"""Tells the cluster that a removed worker has ended its attempts, so that their runs need not wait."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress

from peercron.formats.wire import worker_messages as wire
from peercron.worker.connections import ConnectFailed, Connector

log = logging.getLogger(__name__)

#: The worker tries for REPORT_S, and waits ASK_S for each voter.
REPORT_S, ASK_S, PAUSE_S = 8.0, 3.0, 0.2


async def send_last_report(hello: wire.Hello, urls: Sequence[str], connector: Connector) -> None:
    """Send a `Hello` with `ended` until a voter confirms the removal. Failures are only logged."""
    with suppress(TimeoutError):
        async with asyncio.timeout(REPORT_S):
            while True:
                for url in urls:
                    with suppress(TimeoutError, ConnectFailed, wire.MalformedMessage):
                        if await asyncio.wait_for(_is_taken(hello, url, connector), ASK_S):
                            return
                await asyncio.sleep(PAUSE_S)
    log.warning("ends_not_reported", extra={"attempts": len(hello.ended or ()), "reason": "no voter has taken them"})


async def _is_taken(hello: wire.Hello, url: str, connector: Connector) -> bool:
    connection = await connector.connect(url)
    try:
        connection.send(wire.pack(hello))
        data = await connection.receive()
    finally:
        connection.close()
    answer = None if data is None else wire.unpack_from_voter(data)
    return isinstance(answer, wire.Rejected) and not answer.retry and answer.code != wire.OTHER_CLUSTER
