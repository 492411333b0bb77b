"""Writes to nodes at a steady pace, and records when each write was sent and accepted.

The prober does not wait for the response to a write before it sends the next one. If necessary, it opens another
connection. So the prober notices that the cluster accepts writes again, even while an earlier write hangs.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from typing import Any

from benchmarks.support.http_client import Connection

#: While no write is accepted, the prober sends fewer writes. The pause between two of them is then at least this share
#: of the time since the last accepted write.
PAUSE_SHARE = 0.02


@dataclass(frozen=True, slots=True)
class Accepted:
    """An accepted write. Both times come from time.monotonic_ns()."""

    sent_ns: int
    accepted_ns: int


class Prober:
    """Sends the same request to several nodes until the prober is closed.

    >>> prober = Prober([("127.0.0.1", 8400)], b"PUT …", pace_s=0.002)     # doctest: +SKIP
    >>> prober.start(); await asyncio.sleep(1); await prober.close()       # doctest: +SKIP
    >>> len(prober.accepted)                                               # doctest: +SKIP
    """

    def __init__(self, addresses: Sequence[tuple[str, int]], request: bytes, *, pace_s: float) -> None:
        self.accepted: list[Accepted] = []
        self._addresses = addresses
        self._request = request
        self._pace_s = pace_s
        self._idle: dict[tuple[str, int], list[Connection]] = {address: [] for address in addresses}
        self._tasks: set[asyncio.Task[None]] = set()

    def start(self) -> None:
        for address in self._addresses:
            self._start_task(self._send_repeatedly(address))

    async def first_sent_after(self, signal_ns: int, timeout: float) -> Accepted | None:
        """Wait for the first accepted write that was sent after `signal_ns`. Return None after the timeout."""
        seen = 0
        deadline = time.monotonic() + timeout
        while time.monotonic() < deadline:
            for write in self.accepted[seen:]:
                if write.sent_ns > signal_ns:
                    return write
            seen = len(self.accepted)
            await asyncio.sleep(0.002)
        return None

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for connection in (c for pool in self._idle.values() for c in pool):
            connection.close()

    def _start_task(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _send_repeatedly(self, address: tuple[str, int]) -> None:
        while True:
            self._start_task(self._write(address))
            last_ns = self.accepted[-1].accepted_ns if self.accepted else time.monotonic_ns()
            gap_s = (time.monotonic_ns() - last_ns) / 1e9
            await asyncio.sleep(max(self._pace_s, gap_s * PAUSE_SHARE))

    async def _write(self, address: tuple[str, int]) -> None:
        pool = self._idle[address]
        connection = pool.pop() if pool else None
        try:
            if connection is None or not connection.usable:
                connection = await Connection.open(address)
            sent_ns = time.monotonic_ns()
            status, _ = await connection.call(self._request)
        except (OSError, TimeoutError):
            return
        except asyncio.CancelledError:
            if connection is not None:
                connection.close()
            raise
        if status < 300:
            self.accepted.append(Accepted(sent_ns, time.monotonic_ns()))
        pool.append(connection)
