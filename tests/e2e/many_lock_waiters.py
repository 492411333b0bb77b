"""Checks the order and the cost of a long lock queue whose waiters are spread over all nodes.

    python -m tests.e2e.many_lock_waiters --waiters 1000

The waiters join the queue one after another, each at the next node. The program first measures CPU time and log growth
while they only wait. Then some waiters disconnect, and the lock is passed on until all remaining waiters have had it.
Each release must be a single command that grants the lock to the first waiter in the queue, whatever its node. The exit
status is 0 if that is true, if waiting adds no log entries and costs each node at most 5 % of a core, and if a release
costs hardly more CPU time with a long queue than with a short one.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import aiohttp

from tests.e2e.idle_cost import cpu_seconds
from tests.e2e.processes import Cluster, cluster_in

LOCK = "/v1/locks/reports/db"
#: Longer than the program runs, so that nothing expires.
LONG = "10m"
CPU_PERCENT_MAX = 5.0
#: A waiter whose client has disconnected leaves the queue within this time.
LEAVE_S = 10.0
GRANT_TIMEOUT_S = 10.0
#: The CPU time per release of the lock is measured at the beginning, with a long queue, and at the end, with a short
#: one. Each of the two measurements covers this share of all releases.
SAMPLE_SHARE = 0.1


@dataclass(slots=True)
class Report:
    """The measured times, and the violations that were found."""

    waiters: int
    #: Seconds until all waiters were in the queue.
    queued_s: float = 0
    #: Node -> percent of a core that it uses with an empty queue.
    empty_percent: dict[str, float] = field(default_factory=dict)
    #: Node -> percent of a core that it uses while all waiters are in the queue.
    full_percent: dict[str, float] = field(default_factory=dict)
    #: Number of log entries that were added while all waiters were in the queue.
    log_entries: int = 0
    #: Number of waiters that disconnected long before their turn.
    left_early: int = 0
    #: Number of waiters that disconnected just before their turn.
    left_in_turn: int = 0
    #: Milliseconds from each release, except the first, to the next grant.
    turns_ms: list[float] = field(default_factory=list)
    #: Number of log entries for all releases except the first. Each release should need only one.
    commands: int = 0
    #: CPU time of all nodes per turn, with nearly all waiters in the queue.
    first_ms: float = 0
    #: CPU time of all nodes per turn, with only a few waiters left in the queue.
    last_ms: float = 0
    violations: list[str] = field(default_factory=list)

    @property
    def good(self) -> bool:
        return not self.violations

    def __str__(self) -> str:
        costs = ", ".join(
            f"{name} {p:.2f} % (empty queue {self.empty_percent[name]:.2f} %)" for name, p in self.full_percent.items()
        )
        turns = sorted(self.turns_ms)
        return "\n".join([
            f"{self.waiters} waiters queued in {self.queued_s:.1f} s; while they waited: {costs} of a core,"
            f" {self.log_entries} log entries",
            f"{self.left_early} waiters left early, {self.left_in_turn} in their turn;"
            f" {len(turns)} turns with {self.commands} commands: p50 {statistics.median(turns):.1f},"
            f" max {turns[-1]:.1f} ms; CPU time per turn: {self.first_ms:.2f} ms with a long queue,"
            f" {self.last_ms:.2f} ms with a short one",
            *(f"VIOLATION: {violation}" for violation in self.violations[:20]),
        ])  # fmt: skip


class Waiters:
    """Numbered waiters. Number n uses node n modulo the number of nodes."""

    def __init__(self, cluster: Cluster, session: aiohttp.ClientSession) -> None:
        self._cluster, self._session = cluster, session
        self._urls = [f"http://{node.host}:{node.http_port}" for node in cluster.nodes]
        self.tasks: list[asyncio.Task[int]] = []
        #: Waiters that got the lock, in the order of their responses.
        self.granted: list[int] = []

    async def request(self, number: int, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        """Send a request to the waiter's node, and return (log index, decoded body). The request must succeed."""
        url = self._urls[number % len(self._urls)] + path
        async with self._session.request(method, url, json=body) as response:
            assert response.status == 200, f"{method} {path}: {response.status} {await response.text()}"
            return int(response.headers["Peercron-Index"]), await response.json()

    async def acquire(self, number: int) -> int:
        claim = {"owner": f"w{number}", "ttl": LONG, "wait": LONG}
        _, grant = await self.request(number, "POST", f"{LOCK}:acquire", claim)
        self.granted.append(number)
        return int(grant["token"])

    async def join_queue(self, number: int) -> None:
        """Let the next waiter join, and wait until it is in the queue."""
        self.tasks.append(asyncio.create_task(self.acquire(number)))
        await self.wait_for_length(number + 1, number)

    async def disconnect(self, numbers: Sequence[int]) -> None:
        """Close the connections of these waiters. A grant that reached one while it was open would last for its TTL."""
        for number in numbers:
            self.tasks[number].cancel()
        await asyncio.gather(*(self.tasks[number] for number in numbers), return_exceptions=True)
        await asyncio.sleep(0)  # a transport closes its socket in the next turn of the loop

    async def wait_for_length(self, length: int, number: int = 0) -> None:
        """Wait until the queue has this length."""
        async with asyncio.timeout(LEAVE_S):
            # This polls, because a watch would report every change of the lock.
            while (await self.request(number, "GET", f"{LOCK}?consistency=stale"))[1]["waiting"] != length:  # noqa: ASYNC110
                await asyncio.sleep(0.002)

    async def index(self) -> int:
        """Return the index of the last committed entry. The response to a linearizable read contains it."""
        return (await self.request(0, "GET", LOCK))[0]

    async def cpu_percent(self, seconds: float) -> dict[str, float]:
        """Return node -> percent of a core that it uses while no request is sent."""
        before = {node.name: cpu_seconds(node) for node in self._cluster.nodes}
        begun_s = time.monotonic()
        await asyncio.sleep(seconds)
        took_s = time.monotonic() - begun_s
        return {node.name: (cpu_seconds(node) - before[node.name]) / took_s * 100 for node in self._cluster.nodes}

    def cpu_ms(self) -> float:
        return sum(cpu_seconds(node) for node in self._cluster.nodes) * 1_000


async def run(cluster: Cluster, *, waiters: int, leaving: int, seconds: float, seed: int = 1) -> Report:
    """Measure one lock queue. `leaving` waiters disconnect long before their turn, and three more just before it."""
    report, rng = Report(waiters), random.Random(seed)
    connector, timeout = aiohttp.TCPConnector(limit=0), aiohttp.ClientTimeout(None)
    async with aiohttp.ClientSession(connector=connector, timeout=timeout) as session:
        queue = Waiters(cluster, session)
        token = await queue.acquire(-1)
        report.empty_percent = await queue.cpu_percent(seconds)
        begun_s = time.monotonic()
        for number in range(waiters):
            await queue.join_queue(number)
        report.queued_s = time.monotonic() - begun_s
        index = await queue.index()
        report.full_percent = await queue.cpu_percent(seconds)
        report.log_entries = await queue.index() - index
        leaving_early = sorted(rng.sample(range(1, waiters), leaving))
        await queue.disconnect(leaving_early)
        await queue.wait_for_length(waiters - leaving)
        report.left_early = leaving
        # The next three waiters disconnect too, but the lock is released before their nodes notice that.
        rest = [number for number in range(waiters) if number not in set(leaving_early)]
        await queue.disconnect(rest[:3])
        report.left_in_turn, rest = 3, rest[3:]
        queue.granted.clear()
        await pass_on(queue, report, token, rest)
    report.violations += violations(report, queue.granted, rest)
    return report


async def pass_on(queue: Waiters, report: Report, token: int, order: Sequence[int]) -> None:
    """Release the lock again and again, until every waiter in `order` had it once."""
    sample = max(1, int(len(order) * SAMPLE_SHARE))
    index, cpu_ms = 0, 0.0
    for turn, number in enumerate(order):
        if turn == 1:  # from here on no disconnected waiter is left in the queue
            index, cpu_ms = await queue.index(), queue.cpu_ms()
        if turn == 1 + sample:
            report.first_ms = (queue.cpu_ms() - cpu_ms) / sample
        if turn == len(order) - sample:
            cpu_ms = queue.cpu_ms()
        begun_s = time.monotonic()
        await queue.request(number, "POST", f"{LOCK}:release", {"token": token})
        granted = await asyncio.wait_for(queue.tasks[number], GRANT_TIMEOUT_S)
        if turn:
            report.turns_ms.append((time.monotonic() - begun_s) * 1_000)
        if granted <= token:
            report.violations.append(f"waiter {number} got token {granted}, which is not larger than {token}")
        token = granted
    report.last_ms = (queue.cpu_ms() - cpu_ms) / sample
    report.commands = await queue.index() - index


def violations(report: Report, granted: Sequence[int], order: Sequence[int]) -> list[str]:
    found = []
    if list(granted) != list(order):
        pairs = enumerate(zip(granted, order, strict=False))
        wrong = next((i for i, pair in pairs if pair[0] != pair[1]), len(granted))
        found.append(f"after turn {wrong}, grants are not in the queue's order: {granted[wrong : wrong + 5]}")
    if report.log_entries:
        found.append(f"{report.log_entries} log entries were added while all waiters were in the queue")
    if report.commands != len(report.turns_ms):
        found.append(f"{report.commands} commands for {len(report.turns_ms)} turns, instead of one each")
    if report.first_ms > 3 * report.last_ms + 1:
        found.append("a turn costs more CPU time with a longer queue")
    for name, percent in report.full_percent.items():
        if percent > report.empty_percent[name] + CPU_PERCENT_MAX:
            found.append(f"{name} uses {percent:.1f} % of a core while all wait")
    return found


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--waiters", type=int, default=1_000)
    parser.add_argument("--leaving", type=int, default=50, help="number of waiters that disconnect before their turn")
    parser.add_argument("--seconds", type=float, default=10, help="length of each CPU measurement")
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # leaves the `with` block, which ends the nodes
    with tempfile.TemporaryDirectory(prefix="peercron-lock-queue-") as folder, cluster_in(Path(folder)) as cluster:
        cluster.leader()
        report = asyncio.run(run(cluster, waiters=options.waiters, leaving=options.leaving, seconds=options.seconds))
    print(report)
    return 0 if report.good else 1


if __name__ == "__main__":
    sys.exit(main())
