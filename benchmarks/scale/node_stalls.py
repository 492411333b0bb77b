"""Measures how long a node is unresponsive: from outside by requests, from inside by its slow callbacks."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from benchmarks.support.cluster import Node
from benchmarks.support.http_client import Connection, encode_request

INTERVAL_S = 0.005
LIVENESS_REQUEST = encode_request("GET", "/livez")


@dataclass(slots=True)
class LivenessProber:
    """Sends GET /livez to a node every few milliseconds, one request at a time."""

    node: Node
    #: When each request was sent and answered, from time.monotonic_ns().
    responses: list[tuple[int, int]] = field(default_factory=list)
    _task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = asyncio.ensure_future(self._send_repeatedly())

    async def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    def longest_ms(self, from_ns: int, to_ns: int) -> float:
        """Return the longest response time of the responses received in this period, or 0 if there were none."""
        return max((b - a for a, b in self.responses if from_ns <= b <= to_ns), default=0) / 1e6

    async def _send_repeatedly(self) -> None:
        connection: Connection | None = None
        while True:
            try:
                if connection is None or not connection.usable:
                    connection = await Connection.open(self.node.http)
                sent_ns = time.monotonic_ns()
                await connection.call(LIVENESS_REQUEST)
                self.responses.append((sent_ns, time.monotonic_ns()))
            except (OSError, TimeoutError):
                connection = None
                await asyncio.sleep(20 * INTERVAL_S)
            await asyncio.sleep(INTERVAL_S)


@dataclass(frozen=True, slots=True)
class SlowCallback:
    """A slow callback of a node's event loop, or a slow garbage collection, as node_with_loop_timing.py wrote it."""

    at_ns: int
    wall_ms: float
    cpu_ms: float
    what: str


def slow_callbacks(path: Path, from_ns: int, to_ns: int) -> list[SlowCallback]:
    """Return the slow callbacks of this period, longest first."""
    return sorted(_lines(path, from_ns, to_ns), key=lambda callback: -callback.wall_ms)


def _lines(path: Path, from_ns: int, to_ns: int) -> Iterator[SlowCallback]:
    if not path.exists():
        return
    with path.open(encoding="utf-8") as lines:
        for line in lines:
            callback = SlowCallback(**json.loads(line))
            if from_ns <= callback.at_ns <= to_ns:
                yield callback


def resident_mb(node: Node) -> float:
    """Return the resident memory of the node's process in MiB."""
    assert node.process is not None
    for line in Path(f"/proc/{node.process.pid}/status").read_text().splitlines():
        if line.startswith("VmRSS:"):
            return int(line.split()[1]) / 1024
    return 0.0
