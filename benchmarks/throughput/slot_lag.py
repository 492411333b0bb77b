"""Creates jobs that run every 200 ms, and reads from the cluster how late their runs were created and started."""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from benchmarks.support.cluster import BenchmarkFailed, Node
from benchmarks.support.http_client import call_api

EVERY_MS = 200
#: Interval between two reads of the runs. A job keeps its last 20 runs, which cover four seconds.
READ_INTERVAL_S = 0.5
#: If the process of a slot has not started after this time, the slot counts as missing.
#: It exceeds the longest lease, which a node gets after it has hung several times.
START_TIMEOUT_S = 20.0


@dataclass(frozen=True, slots=True)
class SlotLag:
    """Times from each slot to the creation of its run and to the start of its process."""

    created_ms: list[float]
    started_ms: list[float]
    #: The slots of `started_ms`, in the same order, in milliseconds since 1970.
    slots_ms: list[int]
    #: For each of these slots, the node of its first attempt.
    first_nodes: list[str]
    #: Number of slots without a started process.
    missing: int


class FrequentJobs:
    """Jobs that run every EVERY_MS. After an interruption, the cluster runs all missed slots."""

    def __init__(self, jobs: int) -> None:
        self.names = [f"bench-{i + 1}" for i in range(jobs)]

    async def create(self, nodes: Sequence[Node]) -> None:
        for name in self.names:
            job = {
                "every": f"{EVERY_MS}ms",
                "command": ["true"],
                # The benchmark stops a node. A run on that node must not delay the next runs of its job.
                "overlap": "allow",
                "misfire": {"policy": "all", "window": "1h", "max": 100},
            }
            status, body = await call_api(nodes[0].http, "PUT", f"/v1/jobs/{name}", job)
            if status not in (200, 201):
                raise BenchmarkFailed(f"cannot create job {name}: {status} {body}")

    async def lag(self, nodes: Sequence[Node], from_ms: float, to_ms: float) -> SlotLag:
        """Wait until the processes of all slots in (from_ms, to_ms] have started, and return their lag.

        After START_TIMEOUT_S it stops waiting.
        """
        first = int(from_ms // EVERY_MS + 1) * EVERY_MS
        due = {(name, slot) for name in self.names for slot in range(first, int(to_ms) + 1, EVERY_MS)}
        created: dict[tuple[str, int], float] = {}
        started: dict[tuple[str, int], float] = {}
        first_nodes: dict[tuple[str, int], str] = {}
        deadline = time.monotonic() + START_TIMEOUT_S
        while due - started.keys() and time.monotonic() < deadline:
            for name in self.names:
                for run in await self._runs(nodes, name):
                    self._record(name, run, created, started)
                    for attempt in run["attempts"][:1]:
                        first_nodes[name, run["slot"]] = attempt["node"]
            await asyncio.sleep(READ_INTERVAL_S)
        for name, slot in due - started.keys():
            print(f"{name}: no process for slot {slot}", file=sys.stderr)
        begun = sorted(due & started.keys())
        return SlotLag(
            [created[key] - key[1] for key in due if key in created],
            [started[key] - key[1] for key in begun],
            [slot for _, slot in begun],
            [first_nodes[key] for key in begun],
            len(due - started.keys()),
        )

    async def _runs(self, nodes: Sequence[Node], name: str) -> list[dict[str, Any]]:
        for node in nodes:
            try:
                status, body = await call_api(node.http, "GET", f"/v1/jobs/{name}/runs?consistency=stale&limit=100")
            except (OSError, TimeoutError):
                continue
            if status == 200:
                return list(body["runs"])
        return []

    def _record(
        self,
        name: str,
        run: dict[str, Any],
        created: dict[tuple[str, int], float],
        started: dict[tuple[str, int], float],
    ) -> None:
        key = (name, run["slot"])
        created[key] = epoch_ms(run["created_at"])
        starts = [epoch_ms(attempt["started_at"]) for attempt in run["attempts"] if attempt["started_at"]]
        if starts:
            started[key] = min(starts)


def epoch_ms(time_text: str) -> float:
    """Return an ISO 8601 time in milliseconds since 1970.

    >>> epoch_ms("1970-01-01T00:00:01.500Z")
    1500.0
    """
    return datetime.fromisoformat(time_text).timestamp() * 1e3
