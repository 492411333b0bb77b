"""Compares the rates of writes and locks of peercron with those of etcd, in the same run.

    python -m benchmarks.throughput.rates_beside_etcd [--rounds 5] [--seconds 1] [--only NAME ...] [--json FILE]

peercron and etcd run as clusters of three nodes at the same time. Each round measures both, one after the other. So
other load on the machine affects both alike. The ratio is peercron's rate divided by etcd's. The table shows the median
ratio of all rounds, and the lowest and the highest ratio.

The rates are medians too. They may come from different rounds, so the ratio need not equal their quotient.

Both systems sync their writes to disk, and share the cores with the client. A single put needs whole turns of the
consensus and a sync of its own, which many puts at a time share. A lock needs two log entries.

Needs etcd (Debian package etcd-server). Without the Python package grpcio, it measures only writes over HTTP.
"""

from __future__ import annotations

import argparse
import asyncio
import base64
import json
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any, Final

from benchmarks.support.cluster import Cluster, Node, Peercron, start_nodes, stop_nodes, temporary_folder
from benchmarks.support.etcd_cluster import Etcd, etcd_installed
from benchmarks.support.etcd_grpc import EtcdGrpc, grpc_installed
from benchmarks.support.http_client import Connection, encode_request
from benchmarks.support.report import hand_over, machine_facts, markdown_table, write_json
from peercron.client import Client

VALUE: Final = b"x" * 16
WARM_UP_S: Final = 0.3

#: Carries out one operation. The argument is the number of the worker, so that each worker can use a key or lock of its
#: own.
Operation = Callable[[int], Awaitable[object]]


@dataclass(frozen=True, slots=True)
class Load:
    """The same operation for peercron and for etcd. Several workers repeat it at the same time."""

    name: str
    workers: int
    peercron: Operation
    etcd: Operation


async def rate(operation: Operation, workers: int, seconds: float) -> float:
    """Return the number of operations per second, for all workers together."""
    finished, end_s = 0, time.perf_counter() + seconds

    async def repeat(number: int) -> None:
        nonlocal finished
        while not finished or time.perf_counter() < end_s:  # a rate of 0 would have no ratio
            await operation(number)
            finished += 1

    began_s = time.perf_counter()
    await asyncio.gather(*map(repeat, range(workers)))
    return finished / (time.perf_counter() - began_s)


async def http_put(node: Node, request: bytes, workers: int) -> Operation:
    """Return an operation that sends this request. Each worker has a connection of its own."""
    connections = [await Connection.open(node.http) for _ in range(workers)]

    async def put(number: int) -> None:
        status, body = await connections[number].call(request)
        assert status == 200, body

    return put


def client_loads(client: Client, etcd: EtcdGrpc) -> list[Load]:
    async def put(number: int) -> None:
        await client.state.put(f"bench:k{number}", VALUE)

    async def lock(number: int) -> None:
        async with client.lock(f"bench/l{number}"):
            pass

    async def etcd_put(number: int) -> None:
        await etcd.put(f"bench/k{number}".encode(), VALUE)

    async def etcd_lock(number: int) -> None:
        await etcd.unlock(await etcd.lock(f"bench/l{number}".encode()))

    puts = [Load(f"client-put-{workers}", workers, put, etcd_put) for workers in (1, 64, 512)]
    return [*puts, *(Load(f"client-lock-{workers}", workers, lock, etcd_lock) for workers in (1, 64))]


async def http_load(peercron: Node, etcd: Node, workers: int) -> Load:
    pair = {"key": base64.b64encode(b"bench/k").decode(), "value": base64.b64encode(VALUE).decode()}
    return Load(
        f"http-put-{workers}",
        workers,
        await http_put(
            peercron, encode_request("PUT", "/v1/state/bench/k", VALUE, "application/octet-stream"), workers
        ),
        await http_put(etcd, encode_request("POST", "/v3/kv/put", json.dumps(pair).encode()), workers),
    )


async def measure(loads: Sequence[Load], rounds: int, seconds: float) -> dict[str, dict[str, list[float]]]:
    """Measure all loads in each round. peercron and etcd take turns at being the first."""
    found: dict[str, dict[str, list[float]]] = {load.name: {"peercron": [], "etcd": []} for load in loads}
    for number in range(-1, rounds):
        for load in loads:
            systems = [("peercron", load.peercron), ("etcd", load.etcd)]
            for system, operation in systems if number % 2 else reversed(systems):
                per_s = await rate(operation, load.workers, seconds if number >= 0 else WARM_UP_S)
                if number >= 0:
                    found[load.name][system].append(per_s)
    return found


def row_of(name: str, rates: dict[str, list[float]]) -> list[str]:
    ratios = [ours / theirs for ours, theirs in zip(rates["peercron"], rates["etcd"], strict=True)]
    figures = [f"{median(rates[system]):,.0f}" for system in ("peercron", "etcd")]
    return [name, *figures, f"{median(ratios):.2f}", f"{min(ratios):.2f} to {max(ratios):.2f}"]


async def run(folder: Path, only: Sequence[str], rounds: int, seconds: float) -> dict[str, dict[str, list[float]]]:
    clusters: list[Cluster] = []
    try:
        leaders = []
        for system in (Peercron, Etcd):
            (folder / system.__name__).mkdir()
            clusters.append(system(folder / system.__name__))
            leaders.append(await start_nodes(clusters[-1]))
        loads = [await http_load(leaders[0], leaders[1], 64)]
        urls = [f"http://{host}:{port}" for host, port in (leader.http for leader in leaders)]
        async with Client(urls[0]) as client:
            if grpc_installed():
                loads += client_loads(client, await EtcdGrpc.connect(leaders[1].http))
            else:
                print("the Python package grpcio is not installed: only HTTP is measured")
            chosen = [load for load in loads if not only or load.name in only]
            return await measure(chosen, rounds, seconds)
    finally:
        for cluster in clusters:
            await stop_nodes(cluster)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5, help="number of rounds (5)")
    parser.add_argument("--seconds", type=float, default=1.0, help="duration of each load in each round (1)")
    parser.add_argument("--only", nargs="*", default=[], metavar="NAME", help="only these loads, such as client-put-64")
    parser.add_argument("--json", type=Path, default=Path("benchmarks/results/writes.json"))
    options = parser.parse_args()
    if not etcd_installed():
        parser.exit(1, "etcd is not installed (Debian package etcd-server)\n")
    with temporary_folder() as folder:
        facts: dict[str, Any] = machine_facts()
        found = asyncio.run(run(folder, options.only, options.rounds, options.seconds))
    rows = [row_of(name, rates) for name, rates in found.items()]
    print(markdown_table([["operations a second", "peercron", "etcd", "ratio", "lowest to highest"], *rows]))
    hand_over(found)
    write_json(options.json, {"machine": facts, "per_s": found})


if __name__ == "__main__":
    main()
