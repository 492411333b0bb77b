"""Keeps all cores busy, and counts the elections of a cluster that has no fault.

    python -m benchmarks.faults.elections_under_load --minutes 60

Each election is a false alarm: the followers believed that the leader was lost. The exit code is 1 if there was
an election. The program also sends small writes to the nodes, and prints the longest time between two accepted writes.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import time
from pathlib import Path

from benchmarks.failover import spans_ms
from benchmarks.faults.write_prober import Prober
from benchmarks.support.busy_cores import busy_cores
from benchmarks.support.cluster import Peercron, start_nodes, stop_nodes, temporary_folder

#: Time between two writes to a node.
PACE_S = 0.05
#: Time between two reads of the term.
LOOK_S = 1.0


async def term(cluster: Peercron) -> int:
    """Return the highest term that a node reports. Each election begins a new term."""
    return max([int((await cluster.status(node)).get("term", 0)) for node in cluster.nodes])


async def count_elections(folder: Path, minutes: float, nodes: int) -> int:
    """Run a cluster under full load. Return the number of elections."""
    cluster = Peercron(folder, nodes)
    prober = Prober([node.http for node in cluster.nodes], cluster.write_request, pace_s=PACE_S)
    try:
        await start_nodes(cluster)
        first = last = await term(cluster)
        prober.start()
        began_s = time.monotonic()
        with busy_cores():
            while (elapsed_s := time.monotonic() - began_s) < minutes * 60:
                await asyncio.sleep(LOOK_S)
                now = await term(cluster)
                if now > last:
                    print(f"{elapsed_s:.0f} s: {now - last} elections", flush=True)
                    last = now
    finally:
        await prober.close()
        await stop_nodes(cluster)
    longest_ms = max(spans_ms(sorted(write.accepted_ns for write in prober.accepted)), default=0.0)
    print(f"{last - first} elections in {minutes:g} minutes")
    print(f"longest time between two accepted writes: {longest_ms:.0f} ms")
    return last - first


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=60.0, help="how long the load lasts (60)")
    parser.add_argument("--nodes", type=int, default=3)
    options = parser.parse_args(arguments)
    with temporary_folder() as folder:
        return 1 if asyncio.run(count_elections(folder, options.minutes, options.nodes)) else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
