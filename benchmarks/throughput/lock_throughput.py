"""Measures acquiring and releasing locks over HTTP, and compares peercron with etcd and Redis if they are installed.

    python -m benchmarks.throughput.lock_throughput [--seconds 5] [--clients 64] [--json FILE] [--plot FILE]

Each client uses its own lock, so no client waits for another one. A round is one acquire and one release. It is
measured with one client (latency) and with many (throughput). peercron and etcd run as clusters of three nodes. Two of
the nodes write each grant to disk before the client gets its response. All clients use the leader. Redis is a single
process without failover, which writes to its file before it responds (appendfsync always).
"""

from __future__ import annotations

import argparse
import asyncio
import base64
import json
import shutil
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

from benchmarks.support.cluster import (
    Cluster,
    Node,
    Peercron,
    free_ports,
    start_nodes,
    stop_nodes,
    temporary_folder,
    wait_until,
)
from benchmarks.support.etcd_cluster import Etcd, etcd_installed
from benchmarks.support.http_client import Connection, call_api, encode_request
from benchmarks.support.report import Series, machine_facts, percentile, plot, table, write_json

WARM_UP_ROUNDS: Final = 50
SEQUENTIAL_ROUNDS_MAX: Final = 1_000

#: Acquires and releases the lock of one client.
Round = Callable[[], Awaitable[None]]
#: Connects client number n.
NewClient = Callable[[int], Awaitable[Round]]


async def _call(connection: Connection, raw: bytes) -> dict[str, Any]:
    status, body = await connection.call(raw)
    assert status == 200, body
    response: dict[str, Any] = json.loads(body)
    return response


async def peercron_client(node: Node, number: int) -> Round:
    connection = await Connection.open(node.http)
    path = f"/v1/locks/bench/l{number}"
    acquire = encode_request(
        "POST", f"{path}:acquire", json.dumps({"owner": f"bench/{number}/main", "ttl": "30s"}).encode()
    )

    async def one_round() -> None:
        token = (await _call(connection, acquire))["token"]
        await _call(connection, encode_request("POST", f"{path}:release", json.dumps({"token": token}).encode()))

    return one_round


async def etcd_client(node: Node, number: int) -> Round:
    """Connect a client. It uses one lease for all of its rounds, as etcd's own client libraries do."""
    connection = await Connection.open(node.http)
    _, lease = await call_api(node.http, "POST", "/v3/lease/grant", {"TTL": 60})
    name = base64.b64encode(f"bench/l{number}".encode()).decode()
    acquire = encode_request("POST", "/v3/lock/lock", json.dumps({"name": name, "lease": lease["ID"]}).encode())

    async def one_round() -> None:
        key = (await _call(connection, acquire))["key"]
        await _call(connection, encode_request("POST", "/v3/lock/unlock", json.dumps({"key": key}).encode()))

    return one_round


#: Deletes the key if it still belongs to the caller. From the Redis manual.
UNLOCK: Final = "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end"


def _resp(*words: str) -> bytes:
    return b"".join([b"*%d\r\n" % len(words), *(b"$%d\r\n%s\r\n" % (len(w.encode()), w.encode()) for w in words)])


async def redis_client(port: int, number: int) -> Round:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    key, owner = f"bench:l{number}", f"owner-{number}"
    acquire, release = _resp("SET", key, owner, "NX", "PX", "30000"), _resp("EVAL", UNLOCK, "1", key, owner)

    async def one_round() -> None:
        for command, expected in ((acquire, b"+OK\r\n"), (release, b":1\r\n")):
            writer.write(command)
            assert await reader.readline() == expected

    return one_round


async def measure(new_client: NewClient, clients: int, seconds: float) -> dict[str, Any]:
    """Measure the rounds of one client, then those of many concurrent clients."""
    single, many = await new_client(0), [await new_client(1 + number) for number in range(clients)]
    for _ in range(WARM_UP_ROUNDS):
        await single()
    sequential_ms: list[float] = []
    end_s = time.perf_counter() + seconds
    while time.perf_counter() < end_s and len(sequential_ms) < SEQUENTIAL_ROUNDS_MAX:
        began_s = time.perf_counter()
        await single()
        sequential_ms.append((time.perf_counter() - began_s) * 1_000)
    concurrent_ms: list[float] = []

    async def repeat(one_round: Round) -> None:
        while (began_s := time.perf_counter()) < end_s:
            await one_round()
            concurrent_ms.append((time.perf_counter() - began_s) * 1_000)

    began_s = time.perf_counter()
    end_s = began_s + seconds
    await asyncio.gather(*map(repeat, many))
    spent_s = time.perf_counter() - began_s
    return {"sequential_ms": sequential_ms, "concurrent_ms": concurrent_ms, "per_s": len(concurrent_ms) / spent_s}


async def measure_cluster(
    cluster: Cluster, client: Callable[[Node, int], Awaitable[Round]], clients: int, seconds: float
) -> dict[str, Any]:
    try:
        leader = await start_nodes(cluster)
        return await measure(lambda number: client(leader, number), clients, seconds)
    finally:
        await stop_nodes(cluster)


async def measure_redis(folder: Path, clients: int, seconds: float) -> dict[str, Any]:
    (port,) = free_ports(1)
    (folder / "redis").mkdir()
    command = [
        *("redis-server", "--port", str(port), "--bind", "127.0.0.1", "--dir", str(folder / "redis")),
        *("--appendonly", "yes", "--appendfsync", "always", "--save", ""),
    ]
    node = Node("redis", ("127.0.0.1", port), command, folder / "redis.log")
    node.spawn()
    try:
        await wait_until(lambda: _listens(port), 10, "Redis to listen")
        return await measure(lambda number: redis_client(port, number), clients, seconds)
    finally:
        assert node.process is not None
        node.process.terminate()
        await node.wait_until_ended()


async def _listens(port: int) -> bool:
    try:
        _, writer = await asyncio.open_connection("127.0.0.1", port)
    except OSError:
        return False
    writer.close()
    return True


async def run(folder: Path, clients: int, seconds: float) -> dict[str, dict[str, Any]]:
    (folder / "peercron").mkdir()
    found = {"peercron": await measure_cluster(Peercron(folder / "peercron"), peercron_client, clients, seconds)}
    if etcd_installed():
        (folder / "etcd").mkdir()
        found["etcd"] = await measure_cluster(Etcd(folder / "etcd"), etcd_client, clients, seconds)
    else:
        print("etcd is not installed (Debian package etcd-server): skipped")
    if shutil.which("redis-server"):
        found["redis"] = await measure_redis(folder, clients, seconds)
    else:
        print("Redis is not installed (Debian package redis-server): skipped")
    return found


def show(found: dict[str, dict[str, Any]], clients: int) -> None:
    sequential = [Series(name, each["sequential_ms"]) for name, each in found.items()]
    print(table("acquire + release, 1 client, ms", sequential))
    print()
    concurrent = [Series(name, each["concurrent_ms"]) for name, each in found.items()]
    print(table(f"acquire + release, {clients} clients, ms", concurrent))
    print()
    for name, each in found.items():
        print(f"{name:9} {each['per_s']:8,.0f} rounds/s with {clients} clients")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=5.0, help="duration of each load (5)")
    parser.add_argument("--clients", type=int, default=64, help="number of concurrent clients (64)")
    parser.add_argument("--json", type=Path, default=Path("benchmarks/results/locks.json"))
    parser.add_argument("--plot", type=Path, default=Path("benchmarks/results/locks.svg"))
    options = parser.parse_args()
    with temporary_folder() as folder:
        facts = machine_facts()
        found = asyncio.run(run(folder, options.clients, options.seconds))
    show(found, options.clients)
    figures = {
        name: {
            "per_s": each["per_s"],
            **{
                f"{what}_p{p}_ms": percentile(each[f"{what}_ms"], p)
                for what in ("sequential", "concurrent")
                for p in (50, 95)
            },
        }
        for name, each in found.items()
    }
    write_json(options.json, {"machine": facts, "clients": options.clients, "systems": figures})
    panels = {
        "1 client": [Series(name, each["sequential_ms"]) for name, each in found.items()],
        f"{options.clients} clients": [Series(name, each["concurrent_ms"]) for name, each in found.items()],
    }
    if not plot(options.plot, "acquire and release of a lock", panels):
        print("matplotlib is not installed: no diagram")


if __name__ == "__main__":
    main()
