"""Checks that a cluster survives many connections that send nothing, stop in the middle of a request, or are slow.

    python -m tests.e2e.slow_clients --minutes 5 --connections 1000

The program starts three nodes on loopback. Each node may open only 1,024 files. The program opens 1,000 connections to
each port of each node, and opens a connection again if the node closes it. One third of the connections send nothing,
one third send half of a request, and one third send one byte a second. Meanwhile the program writes to the cluster. The
exit status is 0 if the leader never changed, every write succeeded, and every node took snapshots without an error.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import sys
import tempfile
import threading
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from tests.e2e.processes import Cluster, Node, running, wait_for

#: Files that each node may open: the default limit of most systems.
OPEN_FILES: Final = 1_024
VALUE: Final = b"x" * (128 << 10)
WRITE_PAUSE_S: Final = 0.1
#: Pause before a client reconnects after the node has closed its connection.
AGAIN_S: Final = 1.0
HTTP_HEAD: Final = b"PUT /v1/state/default/k HTTP/1.1\r\nHost: localhost\r\nX-Slow: " + b"x" * 1_000
#: The magic, the length and a part of a greeting between nodes. The rest of the greeting is never sent.
PEER_HEAD: Final = b"PCRN\x00\x00\x03\x00" + b"x" * 700


class SlowClients:
    """Keeps many slow or silent connections open to all ports of the nodes. Use it as a context manager."""

    def __init__(self, nodes: list[Node], connections: int) -> None:
        ports = [(port, head) for n in nodes for port, head in ((n.http_port, HTTP_HEAD), (n.peer_port, PEER_HEAD))]
        self._plan = [(port, head, number % 3) for port, head in ports for number in range(connections)]
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._tasks: list[asyncio.Task[None]] = []
        #: Number of connections that are open now, and of all that were ever opened.
        self.open, self.opened = 0, 0

    def __enter__(self) -> SlowClients:
        self._thread.start()
        asyncio.run_coroutine_threadsafe(self._start(), self._loop).result()
        return self

    def __exit__(self, *_: object) -> None:
        asyncio.run_coroutine_threadsafe(self._stop(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _start(self) -> None:
        self._tasks = [self._loop.create_task(self._stay(*each)) for each in self._plan]

    async def _stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _stay(self, port: int, head: bytes, kind: int) -> None:
        """Keep one connection open, and reconnect when the node has closed it."""
        while True:
            with suppress(OSError):
                await self._talk(port, head, kind)
            await asyncio.sleep(AGAIN_S)

    async def _talk(self, port: int, head: bytes, kind: int) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        self.open, self.opened = self.open + 1, self.opened + 1
        slowly = self._loop.create_task(_send(writer, head, kind))
        try:
            while await reader.read(4_096):
                pass
        finally:
            slowly.cancel()
            self.open -= 1
            writer.transport.abort()


async def _send(writer: asyncio.StreamWriter, head: bytes, kind: int) -> None:
    """Send nothing (kind 0), half of the head (1), or one byte a second (2)."""
    if kind == 1:
        writer.write(head[: len(head) // 2])
    for byte in head if kind == 2 else b"":
        writer.write(bytes([byte]))
        await asyncio.sleep(1)


@dataclass(slots=True)
class Outcome:
    """The writes, terms and snapshots of a cluster that slow clients were connected to."""

    writes_s: list[float] = field(default_factory=list)
    failed: int = 0
    terms: set[int] = field(default_factory=set)
    #: Node -> (number of snapshots that it took, number of snapshots that failed).
    snapshots: dict[str, tuple[int, int]] = field(default_factory=dict)
    opened: int = 0

    @property
    def is_good(self) -> bool:
        snapshots = all(taken and not failed for taken, failed in self.snapshots.values())
        return bool(self.writes_s) and not self.failed and len(self.terms) == 1 and snapshots


def with_few_files(cluster: Cluster, most: int = OPEN_FILES) -> Cluster:
    """Let each node open only this many files."""
    for node in cluster.nodes:
        node.open_files_max = most
    return cluster


def endure(cluster: Cluster, connections: int, seconds: float) -> Outcome:
    """Write to the cluster for `seconds` while slow clients are connected.

    If a node has not taken a snapshot by then, go on until it has, but at most a minute longer.
    """
    outcome, until_s = Outcome(), time.monotonic() + seconds
    with SlowClients(cluster.nodes, connections) as clients:
        wait_for(lambda: clients.opened >= connections, "the connections")
        for number in itertools.count():
            node = cluster.nodes[number % len(cluster.nodes)]
            begun_s = time.monotonic()
            status, _ = node.request("PUT", f"/v1/state/default/k{number % 64}", VALUE)
            outcome.writes_s.append(time.monotonic() - begun_s)
            outcome.failed += status not in (200, 201)
            time.sleep(WRITE_PAUSE_S)
            if number % 20 == 0:
                outcome.terms.add(node.get("/v1/status?consistency=stale")["term"])
                outcome.snapshots = {each.name: _snapshots(each) for each in cluster.nodes}
                is_done = all(taken for taken, _ in outcome.snapshots.values())
                if time.monotonic() > until_s and (is_done or time.monotonic() > until_s + 60):
                    break
        outcome.opened = clients.opened
    return outcome


def _snapshots(node: Node) -> tuple[int, int]:
    lines = node.get("/metrics").decode().splitlines()
    counted = {
        line.split()[0]: int(float(line.split()[1])) for line in lines if line.startswith("peercron_snapshots_t")
    }
    taken, failed = (counted[f'peercron_snapshots_total{{outcome="{outcome}"}}'] for outcome in ("written", "failed"))
    return taken, failed


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=5)
    parser.add_argument("--connections", type=int, default=1_000, help="number of connections to each port")
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory() as folder, running(with_few_files(Cluster(Path(folder)))) as cluster:
        outcome = endure(cluster, options.connections, options.minutes * 60)
    times = sorted(outcome.writes_s)
    print(f"{outcome.opened} connections; {len(times)} writes, {outcome.failed} failed")
    print(f"write: median {times[len(times) // 2] * 1000:.0f} ms, longest {times[-1] * 1000:.0f} ms")
    print(f"terms {sorted(outcome.terms)}; snapshots (taken, failed) {outcome.snapshots}")
    return int(not outcome.is_good)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
