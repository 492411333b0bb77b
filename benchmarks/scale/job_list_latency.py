"""Measures how long it takes to list 100,000 jobs, compared with a node that has 1,000.

    python -m benchmarks.scale.job_list_latency                       # about two minutes
    python -m benchmarks.scale.job_list_latency --jobs 20000 --rounds 5

Two nodes run, each in a cluster of its own. They load their jobs from snapshots. In each round, the node with 1,000
jobs returns its only page. The other node returns its first page, one in the middle, and its last page. A page must not
take longer because there are more jobs. Then `peercron job list` runs. The benchmark measures when this command prints
its first line, and when it ends.
"""

from __future__ import annotations

import argparse
import asyncio
import subprocess
import sys
import time
from pathlib import Path

from benchmarks.scale.prepared_data_dirs import build
from benchmarks.scale.stalls_at_scale import address_of
from benchmarks.support.cluster import Node, Peercron, stop_nodes, temporary_folder, wait_until_ready
from benchmarks.support.http_client import Connection, encode_request
from benchmarks.support.report import Series, table

FEW_JOBS = 1_000
START_S = 240.0
PAGE = "/v1/jobs?consistency=stale&limit=1000"


async def page_ms(node: Node, after: int) -> float:
    """Return how long the node takes for the page after job number `after`."""
    connection = await Connection.open(node.http)
    try:
        began = time.perf_counter()
        status, _ = await connection.call(encode_request("GET", f"{PAGE}&after={after:x}" if after else PAGE))
        took_ms = (time.perf_counter() - began) * 1_000
    finally:
        connection.close()
    assert status == 200, status
    return took_ms


async def compare_pages(many: Node, few: Node, jobs: int, rounds: int) -> list[Series]:
    """Measure how long each page takes. Each round asks both nodes, so that a busy machine affects both."""
    places = {"first page": 0, "page in the middle": jobs // 2, "last page": jobs - 1_000}
    taken: dict[str, list[float]] = {f"{name} of {jobs:,} jobs": [] for name in places} | {f"{FEW_JOBS:,} jobs": []}
    for _ in range(rounds):
        for series, after in zip(taken.values(), places.values(), strict=False):
            series.append(await page_ms(many, after))
        taken[f"{FEW_JOBS:,} jobs"].append(await page_ms(few, 0))
    return [Series(name, values) for name, values in taken.items()]


def list_by_command(node: Node, rounds: int) -> list[Series]:
    """Measure `peercron job list`: when it prints its first line, and when it ends."""
    command = [sys.executable, "-m", "peercron", "--addr", "http://{}:{}".format(*node.http), "job", "list"]
    first, end = [], []
    for _ in range(rounds):
        began = time.perf_counter()
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            assert process.stdout is not None
            process.stdout.readline()
            first.append((time.perf_counter() - began) * 1_000)
            process.stdout.read()
        assert process.returncode == 0
        end.append((time.perf_counter() - began) * 1_000)
    return [Series("`peercron job list`: first line", first), Series("`peercron job list`: end", end)]


async def measure(folder: Path, jobs: int, rounds: int) -> list[Series]:
    clusters = []
    for name, count in (("many", jobs), ("few", FEW_JOBS)):
        (folder / name).mkdir()
        cluster = Peercron(folder / name, 1)
        build([folder / name / "n1"], count, count, int(time.time() * 1_000), [address_of(cluster.nodes[0])])
        clusters.append(cluster)
    try:
        for cluster in clusters:
            cluster.nodes[0].spawn()
        many, few = [await wait_until_ready(cluster, START_S) for cluster in clusters]
        series = await compare_pages(many, few, jobs, rounds)
        return series + await asyncio.to_thread(list_by_command, many, max(1, rounds // 5))
    finally:
        for cluster in clusters:
            await stop_nodes(cluster)


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=20)
    options = parser.parse_args(arguments)
    with temporary_folder() as folder:
        print(table("ms", asyncio.run(measure(folder, options.jobs, options.rounds))))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
