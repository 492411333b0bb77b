"""Checks that a job with a condition runs exactly once per crossing of its threshold, while leaders change.

    python -m tests.e2e.condition_triggers_under_leader_changes --writes 1000 --crossings 37 --changes 12

The program writes one value after another, each through a random one of three clients. Each client prefers a different
node. If the outcome of a write is unknown, the client library sends the write again with the same idempotency key.
Meanwhile the program alternately transfers leadership, and kills and restarts the leader. The exit status is 0 if all
writes were acknowledged, the ledger and the started processes agree on one run per crossing, and all nodes have the
same state.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from peercron import Client
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for
from tests.e2e.soak import wait_idle

JOB = "full"
THRESHOLD = 100
#: Longest pause between two writes. The pauses are short, so that writes happen in every part of a leader change.
PAUSE_MAX_S = 0.04
#: A killed leader is restarted within this time after the election of the next leader.
DOWNTIME_MAX_S = 1.0
CLIENT_TIMEOUT = "30s"


@dataclass(slots=True)
class Report:
    """The counts of the run, and the violations that were found."""

    writes: int = 0
    crossings: int = 0
    #: The names of all leaders, in order.
    leaders: list[str] = field(default_factory=list)
    kills: int = 0
    runs: int = 0
    violations: list[str] = field(default_factory=list)

    @property
    def good(self) -> bool:
        return not self.violations

    def __str__(self) -> str:
        changes = f"{len(self.leaders)} leaders ({' '.join(self.leaders)}), {self.kills} of them killed"
        return "\n".join([
            f"{self.writes} writes, {self.crossings} crossings, {changes}: {self.runs} runs",
            *(f"VIOLATION: {violation}" for violation in self.violations),
        ])  # fmt: skip


def values_with_crossings(rng: random.Random, writes: int, crossings: int) -> Iterator[int]:
    """Yield `writes` values, which rise `crossings` times from below the threshold to the threshold or above it. The
    first value is below the threshold.

    >>> list(values_with_crossings(random.Random(1), 6, 2))
    [63, 160, 99, 99, 149, 99]
    """
    changes = {0, *rng.sample(range(1, writes), 2 * crossings)}
    above = True
    for n in range(writes):
        above ^= n in changes
        yield (
            rng.choice((THRESHOLD, rng.randrange(THRESHOLD, 2 * THRESHOLD)))
            if above
            else rng.choice((THRESHOLD - 1, rng.randrange(THRESHOLD)))
        )


def count_crossings(values: Sequence[int]) -> int:
    return sum(before < THRESHOLD <= after for before, after in pairwise((0, *values)))


async def run(cluster: Cluster, *, writes: int, crossings: int, changes: int, seed: int) -> Report:
    """Write all values while the leader changes `changes` times, then check the runs."""
    rng = random.Random(seed)
    values = list(values_with_crossings(rng, writes, crossings))
    started = cluster.folder / "started"
    cluster.add_job({
        "name": JOB,
        "when": f'state("level") >= {THRESHOLD}',
        "shell": f'echo "$PEERCRON_RUN_ID" >> {started}',
        "overlap": "allow",
    })  # fmt: skip
    report = Report(crossings=count_crossings(values), leaders=[cluster.leader().name])
    await _write(cluster, values, report, changes, rng)
    wait_idle(cluster, JOB)
    _check(cluster, report, set(started.read_text(encoding="utf-8").split()))
    return report


async def _write(cluster: Cluster, values: Sequence[int], report: Report, changes: int, rng: random.Random) -> None:
    addresses = [f"http://{node.host}:{node.http_port}" for node in cluster.nodes]
    due = {len(values) * n // (changes + 1): n for n in range(1, changes + 1)}
    async with AsyncExitStack() as stack:
        preferences = [addresses[n:] + addresses[:n] for n in range(len(addresses))]
        clients = [await stack.enter_async_context(Client(each, timeout=CLIENT_TIMEOUT)) for each in preferences]
        change = asyncio.create_task(asyncio.sleep(0))
        for n, value in enumerate(values):
            if n in due:
                await change
                change_leader = _kill_leader if due[n] % 2 else _transfer_leadership
                change = asyncio.create_task(
                    asyncio.to_thread(change_leader, cluster, report, random.Random(rng.random()))
                )
            await rng.choice(clients).state.put("level", value)
            report.writes += 1
            await asyncio.sleep(rng.uniform(0, PAUSE_MAX_S))
        await change


def _transfer_leadership(cluster: Cluster, report: Report, rng: random.Random) -> None:
    leader = cluster.leader()
    to = rng.choice(cluster.others(leader))
    status, body = leader.request("POST", "/v1/leader:transfer", {"to": to.name})
    assert status == 200, f"{leader.name} did not transfer leadership to {to.name}: {status} {body}"
    report.leaders.append(_next_leader(cluster, leader))


def _kill_leader(cluster: Cluster, report: Report, rng: random.Random) -> None:
    leader = cluster.leader()
    leader.kill()
    report.kills += 1
    report.leaders.append(_next_leader(cluster, leader))
    time.sleep(rng.uniform(0, DOWNTIME_MAX_S))
    leader.spawn()
    leader.wait_ready()


def _next_leader(cluster: Cluster, before: Node) -> str:
    def other() -> str:
        leader = cluster.leader()
        return "" if leader is before else leader.name

    return str(wait_for(other, f"a leader other than {before.name}"))


def _check(cluster: Cluster, report: Report, started: set[str]) -> None:
    ledger = cluster.ledger(JOB)
    report.runs = len(ledger)
    if report.runs != report.crossings:
        report.violations.append(f"{report.runs} runs for {report.crossings} crossings")
    report.violations += [
        f"{row['run']}: {row['outcome']}: {row['reason']}" for row in ledger if row["outcome"] != "succeeded"
    ]
    if started != {row["run"] for row in ledger}:
        report.violations.append("the started processes and the ledger have different runs")
    if len(set(cluster.digests().values())) != 1:
        report.violations.append("the nodes have different states")


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--writes", type=int, default=1_000)
    parser.add_argument("--crossings", type=int, default=37)
    parser.add_argument("--changes", type=int, default=12, help="number of leader changes")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # leaves the `with` block, which ends the nodes
    print(f"seed {options.seed}", flush=True)
    with tempfile.TemporaryDirectory(prefix="peercron-crossings-") as folder, cluster_in(Path(folder)) as cluster:
        report = asyncio.run(run(cluster, **vars(options)))
    print(report)
    return 0 if report.good else 1


if __name__ == "__main__":
    sys.exit(main())
