"""Measures how long expensive operations block a cluster with 100,000 jobs and 1,000,000 ledger entries.

    python -m benchmarks.scale.stalls_at_scale                         # about three minutes
    python -m benchmarks.scale.stalls_at_scale --jobs 10000 --ledger 100000 --json out.json

The program writes the state as a snapshot into the data directories of three nodes, and starts them. Under a light load
of writes it then measures these phases: no operation, a snapshot on every node, the restart of a follower, the return
of a follower that needs a snapshot, a new member, its removal, a leadership transfer, a killed leader, and large reads.
Data and logs are in a temporary folder. Set TMPDIR to a tmpfs to exclude the influence of the disk.

Columns of the result, for each phase: its duration; the longest duration of a callback in the leader's event loop; the
most processor time of a callback in that loop; the longest response time of the leader to GET /livez; the longest time
without an accepted write; the memory of the largest node; and the name of the callback with the most processor time.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import re
import signal
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import asdict
from itertools import pairwise
from pathlib import Path

from benchmarks.faults.write_prober import Prober
from benchmarks.scale.node_stalls import LivenessProber, resident_mb, slow_callbacks
from benchmarks.scale.prepared_data_dirs import build, mark_history_current
from benchmarks.scale.stalls_at_scale_report import Phase, longest_and_busiest, table
from benchmarks.support.cluster import (
    Node,
    Peercron,
    free_ports,
    stop_nodes,
    temporary_folder,
    wait_until,
    wait_until_ready,
)
from benchmarks.support.http_client import Connection, call_api, encode_request
from benchmarks.support.report import machine_facts, write_json

IDLE_S = 10.0
#: Measuring continues for this long after each phase.
AFTER_S = 2.0
TIMEOUT_S = 240.0
VALUE = b"x" * (64 << 10)
#: Number of concurrent writers that fill the log until the nodes take a snapshot.
WRITERS = 4
READS = (
    ("digest", "/v1/digest?consistency=stale"),
    ("jobs, a page", "/v1/jobs"),
    ("jobs, the longest page", "/v1/jobs?limit=10000&offset=90000"),
    ("jobs of an owner", "/v1/jobs?owner=nobody"),
    ("export", "/v1/export"),
    ("runs that failed", "/v1/runs?state=failed&limit=1000"),
)


class Scale:
    """The cluster, its load, and the measured phases."""

    def __init__(self, folder: Path, options: argparse.Namespace) -> None:
        self.folder, self.options = folder, options
        self.cluster = Peercron(folder, 3, options.flag)
        self.liveness: dict[str, LivenessProber] = {}
        for node in self.cluster.nodes:
            self._measure_stalls(node)
        self.prober = Prober([node.http for node in self.cluster.nodes], self.cluster.write_request, pace_s=0.05)
        self.phases: list[Phase] = []
        self.leader = self.cluster.nodes[0]

    def _measure_stalls(self, node: Node) -> None:
        at = node.command.index("peercron")
        node.command[at : at + 1] = ["benchmarks.scale.node_with_loop_timing", str(self.callbacks_file(node))]
        self.liveness[node.name] = LivenessProber(node)

    def callbacks_file(self, node: Node) -> Path:
        return self.folder / f"{node.name}.callbacks"

    def followers(self) -> list[Node]:
        return [node for node in self.cluster.nodes if node is not self.leader]

    async def run(self) -> None:
        try:
            async with self.phase("start of all nodes"):
                for node in self.cluster.nodes:
                    node.spawn()
                self.leader = await wait_until_ready(self.cluster, TIMEOUT_S)
            for prober in self.liveness.values():
                prober.start()
            self.prober.start()
            await self._measure()
        finally:
            await self.prober.close()
            for prober in self.liveness.values():
                await prober.close()
            await stop_nodes(self.cluster)

    async def _measure(self) -> None:
        async with self.phase("idle"):
            await asyncio.sleep(IDLE_S)
        async with self.phase("snapshot on every node") as phase:
            phase.note = await self._snapshots(self.cluster.nodes)
        async with self.phase("restart of a follower"):
            await self._restart(self.followers()[0])
        async with self.phase("follower needs a snapshot") as phase:
            phase.note = await self._return_after_compaction(self.followers()[0])
        async with self.phase("new member"):
            new_member = await self._join()
        async with self.phase("removal of the member"):
            await self._leave(new_member)
        async with self.phase("leadership transfer"):
            await self._transfer_leadership()
        async with self.phase("leader killed"):
            await self._kill_leader()
        for name, path in READS:
            async with self.phase(name) as phase:
                phase.note = await self._read(path)

    @asynccontextmanager
    async def phase(self, name: str) -> AsyncIterator[Phase]:
        """Measure the body of the `with` statement and the AFTER_S seconds after it."""
        phase = Phase(name, self.leader.name)
        print(f"{name} …", file=sys.stderr, flush=True)
        began_ns = time.monotonic_ns()
        yield phase
        phase.took_s = (time.monotonic_ns() - began_ns) / 1e9
        await asyncio.sleep(AFTER_S)
        self._evaluate(phase, began_ns, time.monotonic_ns())
        self.phases.append(phase)

    def _evaluate(self, phase: Phase, from_ns: int, to_ns: int) -> None:
        phase.leader = self.leader.name
        for node in self.cluster.nodes:
            phase.slow_callbacks[node.name] = slow_callbacks(self.callbacks_file(node), from_ns, to_ns)[:10]
            phase.resident_mb[node.name] = resident_mb(node) if node.alive else 0.0
        phase.longest, phase.busiest = longest_and_busiest(self.callbacks_file(self.leader), from_ns, to_ns)
        phase.response_ms = self.liveness[self.leader.name].longest_ms(from_ns, to_ns)
        times = sorted(w.accepted_ns for w in self.prober.accepted if from_ns <= w.accepted_ns <= to_ns)
        phase.write_gap_ms = max(((b - a) / 1e6 for a, b in pairwise(times)), default=0.0)

    async def _snapshots(self, nodes: list[Node]) -> str:
        """Write until each of the nodes has taken another snapshot. Return the size of one of these snapshots."""
        before = {node.name: len(snapshots(node)) for node in nodes}
        writing = [asyncio.ensure_future(self._write_large(n)) for n in range(WRITERS)]
        try:
            await wait_until(
                lambda: all(len(snapshots(n)) > before[n.name] for n in nodes), TIMEOUT_S, "snapshots", every=0.2
            )
        finally:
            for task in writing:
                task.cancel()
            await asyncio.gather(*writing, return_exceptions=True)
        return f"{snapshots(nodes[0])[-1] / 1e6:.0f} MB"

    async def _write_large(self, n: int) -> None:
        while True:
            raw = encode_request("PUT", f"/v1/state/bench/large-{n}", VALUE, "application/octet-stream")
            try:
                await send(self.leader, raw)
            except (OSError, TimeoutError):
                await asyncio.sleep(0.1)

    async def _restart(self, node: Node) -> None:
        node.signal(signal.SIGKILL)
        await node.wait_until_ended()
        node.spawn()
        self.leader = await wait_until_ready(self.cluster, TIMEOUT_S)

    async def _return_after_compaction(self, node: Node) -> str:
        """Kill a follower. Start it again when the others have deleted the log entries that it needs."""
        node.signal(signal.SIGKILL)
        await node.wait_until_ended()
        others = [other for other in self.cluster.nodes if other is not node]
        size = await self._snapshots(others)
        await asyncio.sleep(AFTER_S)
        began = time.monotonic()
        node.spawn()
        self.leader = await wait_until_ready(self.cluster, TIMEOUT_S)
        return f"{size}, caught up after {time.monotonic() - began:.1f} s"

    async def _join(self) -> Node:
        """Add a member with an empty data directory. Return the member when it has become a voter."""
        peer, http = free_ports(2)
        address, any_member = f"127.0.0.1:{peer}", address_of(self.leader)
        status, body = await call_api(self.leader.http, "POST", "/v1/members", {"address": address, "name": "n4"})
        assert status in (200, 201), body
        command = [*(sys.executable, "-m", "peercron", "--join", any_member, "--self", address, "--name", "n4")]
        command += ["--data-dir", str(self.folder / "n4"), "--http", f"127.0.0.1:{http}", *self.options.flag]
        node = Node("n4", ("127.0.0.1", http), command, self.folder / "n4.log")
        self._measure_stalls(node)
        self.cluster.nodes.append(node)
        self.cluster.size += 1
        node.spawn()
        self.liveness[node.name].start()
        self.leader = await wait_until_ready(self.cluster, TIMEOUT_S)
        await wait_until(self._all_vote, TIMEOUT_S, "the new member to become a voter", every=0.1)
        return node

    async def _all_vote(self) -> bool:
        members = (await self.cluster.status(self.leader)).get("members", [])
        return bool(members) and all(member["role"] == "voter" for member in members)

    async def _leave(self, node: Node) -> None:
        status, body = await call_api(self.leader.http, "DELETE", f"/v1/members/{node.name}", timeout=30)
        assert status == 200, body
        await node.wait_until_ended()
        self.cluster.nodes.remove(node)
        self.cluster.size -= 1
        self.leader = await wait_until_ready(self.cluster, TIMEOUT_S)

    async def _transfer_leadership(self) -> None:
        before = self.leader
        await call_api(before.http, "POST", "/v1/leader:transfer", {}, timeout=30)
        await wait_until(lambda: self._leader_is_not(before), TIMEOUT_S, "another leader")
        self.leader = await wait_until_ready(self.cluster, TIMEOUT_S)

    async def _kill_leader(self) -> None:
        before = self.leader
        before.signal(signal.SIGKILL)
        await before.wait_until_ended()
        await wait_until(lambda: self._leader_is_not(before), TIMEOUT_S, "another leader", every=0.005)
        before.spawn()
        self.leader = await wait_until_ready(self.cluster, TIMEOUT_S)

    async def _leader_is_not(self, before: Node) -> bool:
        leader = await self.cluster.leader()
        return leader is not None and leader is not before

    async def _read(self, path: str) -> str:
        status, size = await send(self.leader, encode_request("GET", path), timeout=TIMEOUT_S)
        return f"{status}, {size / 1e6:.2f} MB"


def address_of(node: Node) -> str:
    """Return the address at which the other members reach the node."""
    return node.command[node.command.index("--self") + 1]


async def send(node: Node, raw: bytes, timeout: float = 30.0) -> tuple[int, int]:
    """Send a request on a new connection. Return the status and the size of the response body."""
    async with asyncio.timeout(timeout):
        connection = await Connection.open(node.http)
        try:
            status, body = await connection.call(raw)
        finally:
            connection.close()
    return status, len(body)


def snapshots(node: Node) -> list[int]:
    """Read the sizes of the node's snapshots from its log output."""
    text = node.log.read_text(encoding="utf-8", errors="replace")
    return [int(size) for size in re.findall(r"snapshot_written .*bytes=(\d+)", text)]


def options_of(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=100_000)
    parser.add_argument("--ledger", type=int, default=1_000_000, help="ledger entries of all jobs (1,000,000)")
    parser.add_argument(
        "--after-upgrade", action="store_true", help="the nodes fill their history from the ledger meanwhile"
    )
    parser.add_argument("--flag", action="append", default=[], metavar="--X=Y", help="extra option for every node")
    parser.add_argument("--json", type=Path, help="write all measurements to this file")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    return parser.parse_args(arguments)


def main(arguments: list[str]) -> int:
    options = options_of(arguments)
    facts = machine_facts()
    with temporary_folder(options.keep) as folder:
        scale = Scale(folder, options)
        print("creating the state …", file=sys.stderr, flush=True)
        nodes = scale.cluster.nodes
        members = [address_of(node) for node in nodes]
        folders = [folder / node.name for node in nodes]
        now_ms = int(time.time() * 1000)
        size = build(folders, options.jobs, options.ledger, now_ms, members)
        if not options.after_upgrade:
            for data_dir, address in zip(folders, members, strict=True):
                mark_history_current(data_dir, address, members, now_ms)
        asyncio.run(scale.run())
    print(f"{options.jobs:,} jobs, {options.ledger:,} ledger entries, a snapshot of {size / 1e6:.0f} MB\n")
    print(table(scale.phases))
    if options.json:
        measured = json.loads(json.dumps([asdict(phase) for phase in scale.phases]))
        write_json(options.json, {"machine": facts, "snapshot_bytes": size, "phases": measured})
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
