"""Measures commit latency and throughput of three members, and compares them with the disk and the loopback network.

    python -m benchmarks.throughput.commit_latency [--seconds 4] [--in-flight 1,64,512] [--json FILE]

Each member is a process with all parts of a node except HTTP. The load is created inside a member: first in the
leader, then in a follower. The latency is the time from a proposal to its result. If the leader proposes, it waits for
one round trip to a follower. Both write the entry to disk, at the same time. So the baseline, measured in the same run,
is the median time of an fdatasync after a small append, plus that of a round trip over loopback between two processes.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import multiprocessing
import os
import socket
import statistics
import sys
import time
from pathlib import Path
from typing import Any, Final

from benchmarks.support.cluster import free_ports, temporary_folder
from benchmarks.support.report import machine_facts, percentile, write_json
from peercron.core.commands.shared_state import PutKey
from peercron.node import Node, NodeApi
from peercron.system.config.settings import load

VALUE: Final = b"x" * 100
WARM_UP_PROPOSALS: Final = 200
SEQUENTIAL_PROPOSALS: Final = 1_000
SYNCS: Final = 500
ROUND_TRIPS: Final = 2_000


async def serve(peers: str, me: str, folder: Path, control: Path) -> None:
    """Run a member. Requests on the socket `control` ask for the member's status or start a measurement."""
    node = Node(load({"peers": peers, "self": me, "data_dir": str(folder)}, {}))
    await node.start()
    api, name = NodeApi(node), node.settings.name

    async def serve_control(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            command = json.loads(line)
            if command["do"] == "status":
                reply: dict[str, Any] = {"ready": all(ok for _, ok, _ in api.ready()), "leading": api.leader() == name}
            elif command["do"] == "sequential":
                reply = await _load_sequentially(api)
            else:
                reply = await _load_concurrently(api, command["in_flight"], command["seconds"])
            writer.write(json.dumps(reply).encode() + b"\n")
            await writer.drain()

    await asyncio.start_unix_server(serve_control, control)
    await asyncio.Event().wait()


async def _load_sequentially(api: NodeApi) -> dict[str, Any]:
    for _ in range(WARM_UP_PROPOSALS):
        await api.propose(PutKey("bench", "k", VALUE), 5)
    latencies_ms = []
    for _ in range(SEQUENTIAL_PROPOSALS):
        start = time.perf_counter()
        await api.propose(PutKey("bench", "k", VALUE), 5)
        latencies_ms.append((time.perf_counter() - start) * 1000)
    return {f"p{percent}_ms": percentile(latencies_ms, percent) for percent in (50, 95, 99)}


async def _load_concurrently(api: NodeApi, in_flight: int, seconds: float) -> dict[str, Any]:
    latencies_ms = []
    end = time.perf_counter() + seconds

    async def propose_repeatedly(number: int) -> None:
        while (start := time.perf_counter()) < end:
            await api.propose(PutKey("bench", f"k{number}", VALUE), 5)
            latencies_ms.append((time.perf_counter() - start) * 1000)

    start = time.perf_counter()
    await asyncio.gather(*(propose_repeatedly(number) for number in range(in_flight)))
    spent = time.perf_counter() - start
    percentiles = {f"p{percent}_ms": percentile(latencies_ms, percent) for percent in (50, 99)}
    return {"per_s": len(latencies_ms) / spent} | percentiles


def fdatasync_ms(folder: Path) -> float:
    """Return the median time of an fdatasync after a small append."""
    fd = os.open(folder / "baseline", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    latencies_ms = []
    for _ in range(SYNCS):
        os.write(fd, b"x" * 200)
        start = time.perf_counter()
        os.fdatasync(fd)
        latencies_ms.append((time.perf_counter() - start) * 1000)
    os.close(fd)
    return statistics.median(latencies_ms)


def _echo(port: int) -> None:
    with socket.create_connection(("127.0.0.1", port)) as peer:
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := peer.recv(4096):
            peer.sendall(data)


def round_trip_ms() -> float:
    """Return the median time in which 200 bytes go to another process and back over loopback."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        other = multiprocessing.get_context("spawn").Process(target=_echo, args=(server.getsockname()[1],))
        other.start()
        peer, _ = server.accept()
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        latencies_ms = []
        for _ in range(ROUND_TRIPS):
            start = time.perf_counter()
            peer.sendall(b"x" * 200)
            peer.recv(4096)
            latencies_ms.append((time.perf_counter() - start) * 1000)
        peer.close()
        other.join()
    return statistics.median(latencies_ms)


class _Member:
    """The process of a member, and the connection to its control socket."""

    def __init__(self, peers: str, me: str, folder: Path) -> None:
        self._peers, self._me, self._folder = peers, me, folder
        self._control = folder.with_suffix(".sock")

    async def start(self) -> None:
        arguments = ["--member", self._peers, self._me, str(self._folder), str(self._control)]
        self.process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "benchmarks.throughput.commit_latency", *arguments
        )
        while not self._control.exists():  # noqa: ASYNC110 - another process creates the file
            await asyncio.sleep(0.05)
        self._reader, self._writer = await asyncio.open_unix_connection(self._control)

    async def send(self, **command: Any) -> dict[str, Any]:
        self._writer.write(json.dumps(command).encode() + b"\n")
        reply: dict[str, Any] = json.loads(await self._reader.readline())
        return reply


async def measure(folder: Path, in_flight: list[int], seconds: float) -> dict[str, Any]:
    """Measure the baseline. Then measure every load twice: in the leader and in a follower."""
    baseline = {"fdatasync_ms": fdatasync_ms(folder), "round_trip_ms": round_trip_ms()}
    ports = free_ports(3)
    peers = ",".join(f"127.0.0.1:{port}" for port in ports)
    members = [_Member(peers, f"127.0.0.1:{port}", folder / str(port)) for port in ports]
    try:
        await asyncio.gather(*(member.start() for member in members))
        while not all([(await m.send(do="status"))["ready"] for m in members]):  # noqa: ASYNC110 - members are other processes
            await asyncio.sleep(0.1)
        leading = [(await m.send(do="status"))["leading"] for m in members]
        found: dict[str, Any] = {"machine": machine_facts(), "baseline": baseline}
        for role, member in (("leader", members[leading.index(True)]), ("follower", members[leading.index(False)])):
            print(f"{role}: one at a time …", file=sys.stderr)
            found[role] = {"sequential": await member.send(do="sequential")}
            for count in in_flight:
                print(f"{role}: {count} in flight …", file=sys.stderr)
                found[role][str(count)] = await member.send(do="concurrent", in_flight=count, seconds=seconds)
    finally:
        for member in members:
            member.process.kill()
            await member.process.wait()
    baseline_ms = baseline["fdatasync_ms"] + baseline["round_trip_ms"]
    found["latency_over_baseline"] = found["leader"]["sequential"]["p50_ms"] / baseline_ms
    return found


def show(found: dict[str, Any]) -> None:
    baseline = found["baseline"]
    print(f"baseline fdatasync {baseline['fdatasync_ms']:.3f} ms   round trip {baseline['round_trip_ms']:.3f} ms")
    for role in ("leader", "follower"):
        sequential = found[role]["sequential"]
        print(f"{role:8} one at a time   p50 {sequential['p50_ms']:.2f} ms   p99 {sequential['p99_ms']:.2f} ms")
        for count, row in found[role].items():
            if count != "sequential":
                rest = f"p50 {row['p50_ms']:.2f} ms   p99 {row['p99_ms']:.2f} ms"
                print(f"{role:8} {count:>4} in flight  {row['per_s']:9,.0f}/s   {rest}")
    print(f"a single proposal in the leader takes {found['latency_over_baseline']:.1f} times the baseline")


def main() -> None:
    if sys.argv[1:2] == ["--member"]:
        peers, me, data, control = sys.argv[2:]
        asyncio.run(serve(peers, me, Path(data), Path(control)))
        return
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=4.0, help="duration of each load (4)")
    parser.add_argument("--in-flight", default="1,64,512", help="numbers of concurrent proposals (1,64,512)")
    parser.add_argument("--json", type=Path, default=Path("benchmarks/results/commit.json"))
    options = parser.parse_args()
    with temporary_folder() as folder:
        counts = [int(count) for count in options.in_flight.split(",")]
        found = asyncio.run(measure(folder, counts, options.seconds))
    show(found)
    write_json(options.json, found)


if __name__ == "__main__":
    main()
