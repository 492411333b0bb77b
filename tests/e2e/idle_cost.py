"""Measures what an idle cluster costs: CPU time and changed files.

    python -m tests.e2e.idle_cost --seconds 20

The exit status is 0 if no node changed a file. The CPU time depends on the machine, so it is only shown.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from peercron.node.history.copies import history_copier
from tests.e2e.processes import Cluster, Node, cluster_in

#: After this time, a new cluster has finished its election and its first snapshots. It has also read its history once
#: more: the first reader after a write leaves a mark in SQLite's file `runs.db-shm`.
SETTLE_S = 3.0 + history_copier.LOOK_EVERY_S * history_copier.READ_LOOKS


@dataclass(frozen=True, slots=True)
class Cost:
    """The resources that one node used."""

    name: str
    #: Share of one core, over all processes of the node.
    cpu_percent: float
    #: Files of the data directory that were created, changed or deleted.
    changed: tuple[str, ...]


def processes_of(node: Node) -> list[int]:
    """Return the pids of the node's process and all its descendants."""
    found, waiting = [], [node.pid]
    while waiting:
        pid = waiting.pop()
        found.append(pid)
        for task in Path(f"/proc/{pid}/task").iterdir():
            waiting += [int(child) for child in (task / "children").read_text(encoding="ascii").split()]
    return found


def cpu_seconds(node: Node) -> float:
    """Read the CPU clocks of the processes. /proc counts only in ticks of 10 ms."""
    return sum(time.clock_gettime(_cpu_clock(pid)) for pid in processes_of(node))


def _cpu_clock(pid: int) -> int:
    """Return what clock_getcpuclockid(3) does on Linux."""
    return ~pid << 3 | 2


def sizes(node: Node) -> dict[str, tuple[int, int]]:
    """Return file -> (size, time of the last change)."""
    files = (path for path in node.data_dir.rglob("*") if path.is_file())
    return {str(p.relative_to(node.data_dir)): (p.stat().st_size, p.stat().st_mtime_ns) for p in files}


def flush(node: Node) -> None:
    """Write the node's files to disk. Only then does a write through `mmap` change a file's time again."""
    for name in sizes(node):
        with (node.data_dir / name).open("rb") as file:
            os.fsync(file.fileno())


def measure(cluster: Cluster, seconds: float) -> list[Cost]:
    """Measure each node for `seconds` while nothing uses the cluster."""
    time.sleep(SETTLE_S)
    for node in cluster.nodes:
        flush(node)
    cpu, files = [cpu_seconds(node) for node in cluster.nodes], [sizes(node) for node in cluster.nodes]
    time.sleep(seconds)
    costs = []
    for node, cpu_before, before in zip(cluster.nodes, cpu, files, strict=True):
        percent = (cpu_seconds(node) - cpu_before) / seconds * 100
        after = sizes(node)
        changed = tuple(sorted(name for name in before | after if before.get(name) != after.get(name)))
        costs.append(Cost(node.name, percent, changed))
    return costs


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=20)
    parser.add_argument("--nodes", type=int, default=3)
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory() as folder, cluster_in(Path(folder), size=options.nodes) as cluster:
        leader = cluster.leader().name
        costs = measure(cluster, options.seconds)
    for cost in costs:
        role = "leader" if cost.name == leader else "follower"
        print(f"{cost.name} {role:8} {cost.cpu_percent:5.2f} % of a core, wrote {', '.join(cost.changed) or 'nothing'}")
    return int(any(cost.changed for cost in costs))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
