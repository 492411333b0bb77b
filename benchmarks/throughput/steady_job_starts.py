"""Measures the time from a slot to the start of its run, while a cluster starts a constant number of runs every second.

    python -m benchmarks.throughput.steady_job_starts [--rate 300] [--seconds 60] [--kind http|command]

The number of jobs is `--rate`. Each job runs once a second, and the slots are spread evenly over the second. HTTP
jobs call a server in this process. Command jobs run `true`. The lateness is the time from a slot to the start of its
run. It comes from a histogram in the metrics of a node, so each figure is the upper bound of a bucket. The processor
time is that of the three nodes and all of their commands.
"""

from __future__ import annotations

import argparse
import asyncio
import re
import time
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

from benchmarks.support.cluster import (
    BenchmarkFailed,
    Node,
    Peercron,
    free_ports,
    start_nodes,
    stop_nodes,
    temporary_folder,
)
from benchmarks.support.http_client import call_api
from benchmarks.support.report import hand_over
from benchmarks.throughput.command_start_latency import cpu_seconds
from benchmarks.throughput.job_burst import CREATED_AT_ONCE, CallCounter, read_metrics
from peercron.units import format_instant

#: Time before the measurement, in which the jobs already run.
WARM_UP_S: Final = 5.0
#: Matches a bucket of the metrics. Its groups are the upper bound in seconds ("+Inf" for none) and the count of starts.
LATENESS = re.compile(r'^peercron_run_start_lateness_seconds_bucket\{le="(\S+)"\} (\S+)', re.MULTILINE)


async def create_jobs(node: Node, rate: int, kind: str, port: int) -> None:
    for first in range(0, rate, CREATED_AT_ONCE):
        jobs: dict[str, dict[str, Any]] = {}
        for n in range(first, min(rate, first + CREATED_AT_ONCE)):
            task = {"http": {"url": f"http://127.0.0.1:{port}/{n}"}} if kind == "http" else {"command": ["true"]}
            anchor = format_instant(n * 1_000 // rate)
            jobs[f"job-{n}"] = {**task, "every": "1s", "anchor": anchor, "overlap": "allow"}
        status, body = await call_api(node.http, "POST", "/v1/apply?keep=1", {"jobs": jobs}, timeout=30.0)
        if status != 200:
            raise BenchmarkFailed(f"cannot create the jobs: {status} {body}")


async def lateness_counts(node: Node) -> Counter[float]:
    """Return the buckets of the metrics: upper bound in seconds -> number of runs that started at most that late."""
    return Counter({float(limit): int(float(count)) for limit, count in LATENESS.findall(await read_metrics(node))})


def percentile_ms(counts: Mapping[float, int], percent: float) -> float:
    """Return the upper bound, in milliseconds, of the bucket that holds this percentile of the starts.

    >>> percentile_ms({0.01: 50, 0.1: 98, 0.25: 100, float("inf"): 100}, 99)
    250.0
    """
    total = max(counts.values(), default=0)
    return min((limit * 1e3 for limit, count in counts.items() if count >= total * percent / 100), default=float("inf"))


async def measure(rate: int, seconds: int, kind: str) -> str:
    (port,) = free_ports(1)
    server = await asyncio.start_server(CallCounter().serve, "127.0.0.1", port, backlog=4_096)
    with temporary_folder() as folder:
        cluster = Peercron(folder)
        try:
            leader = await start_nodes(cluster)
            term = (await cluster.status(leader))["term"]
            await create_jobs(leader, rate, kind, port)
            await asyncio.sleep(WARM_UP_S)
            roots = [node.process.pid for node in cluster.nodes if node.process]
            before, cpu_s, began_s = await lateness_counts(leader), cpu_seconds(roots), time.monotonic()
            await asyncio.sleep(seconds)
            after = await lateness_counts(leader)
            cpu_s, passed_s = cpu_seconds(roots) - cpu_s, time.monotonic() - began_s
            changes = (await cluster.status(leader))["term"] - term
        finally:
            await stop_nodes(cluster)
            server.close()
    counts = {limit: count - before[limit] for limit, count in after.items()}
    starts = max(counts.values(), default=0)
    p50, p99 = (percentile_ms(counts, percent) for percent in (50, 99))
    hand_over({"due": rate, "started": starts / passed_s, "p50_ms": p50, "p99_ms": p99, "cores": cpu_s / passed_s})
    return (
        f"{rate} {kind} jobs a second: {starts / passed_s:.0f} starts a second, at most {p50:g} ms late (p50) and"
        f" {p99:g} ms (p99); {cpu_s / max(1, starts) * 1e3:.1f} ms of processor time per run,"
        f" {changes} changes of the leader"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rate", type=int, default=300, help="runs a second")
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--kind", choices=("http", "command"), default="http")
    options = parser.parse_args()
    print(asyncio.run(measure(options.rate, options.seconds, options.kind)))


if __name__ == "__main__":
    main()
