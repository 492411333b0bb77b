"""Checks that every watcher of the shared state sees every change once and in order while leaders are killed.

    python -m tests.e2e.watches_under_leader_kills --watchers 100 --changes 100000 --kills 2

A few watchers use the client library and check every change. The others read the stream as bytes, resume it when it
breaks, and compute a hash of all changes. Each write increments a counter, so a lost or repeated change leaves a gap or
a repetition in a sequence.
"""

from __future__ import annotations

import argparse
import asyncio
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from hashlib import blake2b
from pathlib import Path

import aiohttp

from peercron import Client
from tests.e2e.processes import Cluster, cluster_in

WRITERS = 64
#: Number of watchers that use the client library.
CLIENTS = 4
NAMESPACE = "watched"
RETRY_DELAY_S = 0.1
#: A killed leader is restarted after this time.
DOWNTIME_S = 2.0
#: Time for a restarted node to catch up, on a machine that also runs a hundred watchers.
CATCH_UP_S = 120.0
#: Time for the last changes to reach all watchers.
DELIVERY_S = 60.0
URL = f"/v1/state/{NAMESPACE}/?watch=1&from="


@dataclass(slots=True)
class Received:
    """The changes that one watcher received."""

    #: The watch began after this revision.
    start: int
    changes: int = 0
    #: The last revision that the watcher received.
    last: int = 0
    streams: int = 0
    #: Hash of all changes.
    digest: blake2b = field(default_factory=blake2b)
    violations: list[str] = field(default_factory=list)


class ByteWatcher:
    """Watches the state without the client library. Hashes the lines that hold a change, and skips progress lines."""

    def __init__(self, addresses: Sequence[str], start: int) -> None:
        self._addresses, self.received = addresses, Received(start, last=start)

    async def watch(self, session: aiohttp.ClientSession) -> None:
        while True:
            address = self._addresses[self.received.streams % len(self._addresses)]
            self.received.streams += 1
            try:
                async with session.get(f"{address}{URL}{self.received.last}") as response:
                    if response.status != 200:
                        self.received.violations += [await response.text()] if response.status == 410 else []
                        await asyncio.sleep(RETRY_DELAY_S)
                        continue
                    await self._read(response.content)
            except (aiohttp.ClientError, OSError, TimeoutError):
                await asyncio.sleep(RETRY_DELAY_S)

    async def _read(self, stream: aiohttp.StreamReader) -> None:
        rest = b""
        async for chunk in stream.iter_any():
            whole, _, rest = (rest + chunk).rpartition(b"\n")
            lines = [line for line in whole.split(b"\n") if line.startswith(b'{"key"')]
            if lines:
                self.received.digest.update(b"\n".join(lines) + b"\n")
                self.received.changes += len(lines)
                self.received.last = int(lines[-1].partition(b'"revision":')[2].partition(b",")[0])


class ClientWatcher:
    """Reads changes with the client library, checks each, and computes the same digest as ByteWatcher."""

    def __init__(self, addresses: Sequence[str], start: int) -> None:
        self._addresses, self.received = addresses, Received(start, last=start)
        #: Key -> its last received value.
        self.counts: Counter[str] = Counter()

    async def watch(self, session: aiohttp.ClientSession) -> None:
        async with Client(self._addresses) as client:
            async for change in client.state.watch(after=self.received.start, namespace=NAMESPACE):
                if change.revision <= self.received.last:
                    self.received.violations.append(f"revision {change.revision} after {self.received.last}")
                assert isinstance(change.value, int)
                if change.value != self.counts[change.key] + 1:
                    self.received.violations.append(f"{change.key} is {change.value} after {self.counts[change.key]}")
                self.counts[change.key], self.received.last = change.value, change.revision
                self.received.changes += 1
                line = b'{"key":"%b","revision":%d,"value":%d}\n'
                self.received.digest.update(line % (change.key.encode(), change.revision, change.value))


@dataclass(slots=True)
class Report:
    """The result of one test run."""

    acknowledged: int
    seconds: float
    kills: int
    #: Seconds from the last write until all watchers had received it.
    delivery_s: float
    watchers: list[Received]
    violations: list[str]

    @property
    def good(self) -> bool:
        return not self.violations

    def __str__(self) -> str:
        streams = sum(received.streams for received in self.watchers)
        return "\n".join([
            f"{self.acknowledged} acknowledged changes in {self.seconds:.1f} s"
            f" ({self.acknowledged / self.seconds:.0f} a second), {self.kills} leaders killed",
            f"{len(self.watchers)} watchers, {streams} byte streams; all changes received {self.delivery_s:.2f} s"
            f" after the last write",
            f"changes per watcher: {sorted({received.changes for received in self.watchers})},"
            f" different histories: {len({received.digest.digest() for received in self.watchers})}",
            *(f"VIOLATION: {violation}" for violation in self.violations[:20]),
        ])  # fmt: skip


async def run(cluster: Cluster, *, watchers: int, changes: int, kills: int) -> Report:
    addresses = [f"http://127.0.0.1:{node.http_port}" for node in cluster.nodes]
    async with (
        Client(addresses, timeout="60s") as client,
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), timeout=aiohttp.ClientTimeout(None)) as session,
    ):
        start = await client.state.put("start", 0)
        readers: list[ByteWatcher | ClientWatcher] = []
        for n in range(watchers):
            preference = addresses[n % len(addresses) :] + addresses[: n % len(addresses)]
            readers.append((ClientWatcher if n < CLIENTS else ByteWatcher)(preference, start))
        tasks = [asyncio.create_task(reader.watch(session)) for reader in readers]
        begun_s = time.monotonic()
        counts: Counter[str] = Counter()
        writing = [asyncio.create_task(_increment(client, f"c{n}", counts, changes)) for n in range(WRITERS)]
        for kill in range(1, kills + 1):
            await _until(partial(_written, counts, changes * kill // (kills + 1)))
            await asyncio.to_thread(_kill_and_restart_leader, cluster)
            print(f"{counts.total()} changes, {kill} leaders killed", file=sys.stderr, flush=True)
        await asyncio.gather(*writing)
        ended_s = time.monotonic()
        await _until(lambda: min(reader.received.changes for reader in readers) >= counts.total(), DELIVERY_S)
        received_s = time.monotonic()
        failed = [repr(task.exception()) for task in tasks if task.done() and not task.cancelled()]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    received = [reader.received for reader in readers]
    violations = [*failed, *_violations(readers, counts)]
    return Report(counts.total(), ended_s - begun_s, kills, received_s - ended_s, received, violations)


def _written(counts: Counter[str], due: int) -> bool:
    return counts.total() >= due


async def _until(condition: Callable[[], bool], timeout_s: float = 3_600.0) -> None:
    until_s = time.monotonic() + timeout_s
    while not condition() and time.monotonic() < until_s:  # noqa: ASYNC110 an event per line would slow the readers down
        await asyncio.sleep(0.02)


async def _increment(client: Client, key: str, counts: Counter[str], changes: int) -> None:
    """Increment a counter until all writers together have made `changes` changes."""
    while counts.total() < changes:
        total = await client.state.incr(f"{NAMESPACE}:{key}")
        counts[key] += 1
        assert total == counts[key], f"{key} is {total} after {counts[key]} writes: a write was lost or repeated"


def _kill_and_restart_leader(cluster: Cluster) -> None:
    leader = cluster.leader()
    leader.kill()
    time.sleep(DOWNTIME_S)
    leader.spawn()
    leader.wait_ready(CATCH_UP_S)


def _violations(readers: Sequence[ByteWatcher | ClientWatcher], counts: Counter[str]) -> list[str]:
    violations = [violation for reader in readers for violation in reader.received.violations]
    for n, reader in enumerate(readers):
        if reader.received.changes != counts.total():
            violations.append(f"watcher {n} received {reader.received.changes} of {counts.total()} changes")
        if isinstance(reader, ClientWatcher) and reader.counts != counts:
            violations.append(f"watcher {n} received other values than were written")
    if len({reader.received.digest.digest() for reader in readers}) != 1:
        violations.append("the watchers received different histories")
    return violations


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--watchers", type=int, default=100)
    parser.add_argument("--changes", type=int, default=100_000)
    parser.add_argument("--kills", type=int, default=2)
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # leaves the `with` block, which ends the nodes
    with tempfile.TemporaryDirectory(prefix="peercron-watchers-") as folder, cluster_in(Path(folder)) as cluster:
        report = asyncio.run(run(cluster, watchers=options.watchers, changes=options.changes, kills=options.kills))
    print(report)
    return 0 if report.good else 1


if __name__ == "__main__":
    sys.exit(main())
