"""Measures three voters with TLS and many workers: idle, in runs on all workers, and when a voter is killed.

    python -m benchmarks.scale.workers                      # 200 workers, then 2,000
    python -m benchmarks.scale.workers --workers 700 --show

Each number of workers gets a new cluster and a column. Five workers are real processes, and the others are simulated
(`simulated_workers.py`). CPU is the processor time of the voters: of all living ones together, unless one is named.
The CPU of a step is less what idle voters use in the same time.

Each figure is one trial, and needs a quiet machine. Each voter has a third of the workers. Simulated ones share four
processes. Each is the real worker with its own TLS connection, but it writes no file, starts no process, and looks at
its attempt only every 2 s. All share the cores with the voters, so times are longer than with separate hosts, except
that loopback has no delay.

A run has started when the last worker has launched its attempt. A worker reports that start 0.25 s later, plus 0.3 ms
for each part of the run, so that reports do not hold up the other starts. The CPU of a start counts until every voter
has applied all these reports.

A killed voter gets SIGKILL while a run is alive on every worker. A worker is back when another voter has confirmed a
heartbeat (a real one: has welcomed it). An attempt counts as ended if its worker's lease lapses.

The certificates have RSA keys of 2,048 bits, and the simulated workers use X25519. If your system's OpenSSL prefers
P-384, a handshake costs more.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import mean

from benchmarks.scale.simulated_workers import SHORT_JOB
from benchmarks.scale.worker_fleet import REAL_WORKERS, Fleet, cluster_and_fleet
from benchmarks.support.cluster import temporary_folder, wait_until_ready
from benchmarks.support.node_with_turn_timing import TOGGLE
from benchmarks.support.process_usage import core_percents, cpu_s, memory_mib
from benchmarks.support.report import hand_over, markdown_table
from benchmarks.support.tls_cluster import TIMEOUT_S, TlsCluster, url_of

SIZES = (200, 2_000)
IDLE_S = 10.0
#: The pause before an idle time, and after the return of the workers, in which late effects show.
SETTLE_S = 2.5


class Trial:
    """The measurements with one number of workers. `figures` has the rows of its column."""

    def __init__(self, cluster: TlsCluster, fleet: Fleet) -> None:
        self._cluster, self._fleet = cluster, fleet
        self.figures: dict[str, float] = {}
        #: The share of a core that an idle voter uses on average, with the workers that have joined so far.
        self._idle_share = 0.0

    async def join(self) -> None:
        await asyncio.sleep(SETTLE_S)
        self._note("no workers: busiest voter, % of a core", max(await self._percents()))
        self._idle_share = await self._share_while_timed()
        self._note("no workers: largest voter, MiB resident", self._voter_mib())
        await self._fleet.start()
        with self._measuring("all join"):
            await self._fleet.spread_evenly()

    async def idle(self) -> None:
        await asyncio.sleep(SETTLE_S)
        leader, real = await wait_until_ready(self._cluster), self._fleet.real_processes()
        before = await self._cluster.status(leader)
        with self._without_turn_timing():
            voters, *workers = await asyncio.gather(
                *(core_percents(pids, IDLE_S) for pids in (self._cluster.pids(), *real))
            )
        self._note("idle: leader, % of a core", voters.pop(self._cluster.nodes.index(leader)))
        for name, share in zip(("one", "other"), sorted(voters), strict=True):
            self._note(f"idle: {name} follower, % of a core", share)
        self._note("idle: log entries", (await self._cluster.status(leader))["index"] - before["index"])
        self._note("idle: largest voter, MiB resident", self._voter_mib())
        self._note("idle: snapshot, KiB", len(await self._cluster.get(leader, "/v1/snapshot")) / 1024)
        self._note("idle: real worker and guardian, % of a core", max(map(sum, workers)))
        for kind in ("Pss", "Rss"):
            most = max(sum(memory_mib(pid, kind) for pid in pids) for pids in real)
            self._note(f"idle: real worker and guardian, MiB {kind.upper()}", most)
        self._idle_share = await self._share_while_timed()

    async def short_run(self) -> str:
        """Run a job that ends at once on every worker. Return the id of the run."""
        await self._fleet.add_job(SHORT_JOB, "true")
        with self._measuring("short run has ended"):
            run_id, started_s = await self._fleet.start_everywhere(SHORT_JOB)
            self._note("short run has started everywhere, s", started_s)
            await self._fleet.wait_for_shards(run_id, "succeeded")
        return run_id

    async def long_run(self) -> None:
        """Start a run on every worker, kill a follower and then the leader, and cancel the run."""
        await self._fleet.add_job("long", "exec sleep 3600")
        with self._measuring("long run: the state has all starts"):
            run_id, started_s = await self._fleet.start_everywhere("long")
            self._note("long run has started everywhere, s", started_s)
        await asyncio.sleep(SETTLE_S)
        self._note("long run: busiest voter, % of a core", max(await self._percents()))
        killed = await self._kill("follower", run_id)
        self._cluster.nodes[killed].spawn()
        await wait_until_ready(self._cluster, TIMEOUT_S)
        await self._fleet.spread_evenly()
        await self._kill("leader", run_id)
        with self._measuring("long run is cancelled"):
            await self._fleet.cancel(run_id)

    async def commands(self, run_id: str, *, show: bool) -> None:
        for arguments in (("worker", "list"), ("status",), ("run", "show", run_id)):
            began_s, output = time.monotonic(), await self._cluster.command(*arguments)
            self._note(f"`peercron {' '.join(arguments[:2])}`, s", time.monotonic() - began_s)
            if show:
                print(output, file=sys.stderr)

    async def _kill(self, role: str, run_id: str) -> int:
        """Kill a voter, and wait until its workers have a confirmed heartbeat at another one. Return its position."""
        cluster, fleet, title = self._cluster, self._fleet, f"{role} is killed"
        leader = await wait_until_ready(cluster, TIMEOUT_S)
        killed = leader if role == "leader" else next(node for node in cluster.nodes if node is not leader)
        survivors = [node for node in cluster.nodes if node is not killed]
        term, before = (await cluster.status(leader))["term"], await fleet.counts()
        running = (await self._fleet.shard_states(run_id)).get("running", 0)
        self._note(f"{title}: its workers", before[url_of(killed)])
        killed.signal(signal.SIGKILL)
        await killed.wait_until_ended()
        with self._measuring(f"{title}: all are back"):
            await fleet.wait_until_served([url_of(node) for node in survivors], fleet.size)
        await asyncio.sleep(SETTLE_S)
        after, still = await fleet.counts(), (await self._fleet.shard_states(run_id)).get("running", 0)
        self._note(f"{title}: new connections", after["connections"] - before["connections"])
        self._note(f"{title}: attempts ended", max(after["ended"] - before["ended"], running - still))
        terms = [(await cluster.status(node))["term"] for node in survivors]
        self._note(f"{title}: further elections", max(terms) - term - (killed is leader))
        return cluster.nodes.index(killed)

    @contextmanager
    def _measuring(self, title: str) -> Iterator[None]:
        pids = self._cluster.pids()
        began_s, before_s = time.monotonic(), sum(map(cpu_s, pids))
        yield
        took_s = time.monotonic() - began_s
        self._note(f"{title}, s", took_s)
        self._note(f"{title}, CPU s", sum(map(cpu_s, pids)) - before_s - self._idle_share * len(pids) * took_s)
        for unit, value in zip(("ms", "CPU ms"), self._cluster.longest_turn_ms(began_s), strict=True):
            self._note(f"{title}, longest turn, {unit}", value)

    async def _percents(self) -> list[float]:
        with self._without_turn_timing():
            return await core_percents(self._cluster.pids(), IDLE_S / 2)

    async def _share_while_timed(self) -> float:
        """Return the mean share of a core of the voters. The timing of turns is on, as it is during a step."""
        return mean(await core_percents(self._cluster.pids(), IDLE_S * 0.4)) / 100

    @contextmanager
    def _without_turn_timing(self) -> Iterator[None]:
        for pid in self._cluster.pids():
            os.kill(pid, TOGGLE)
        yield
        for pid in self._cluster.pids():
            os.kill(pid, TOGGLE)

    def _voter_mib(self) -> float:
        return max(memory_mib(pid, "Rss") for pid in self._cluster.pids())

    def _note(self, title: str, value: float) -> None:
        self.figures[title] = value
        print(f"{self._fleet.size} workers: {title}: {_text(value)}", file=sys.stderr)


def _text(value: float) -> str:
    return f"{value:,.0f}" if isinstance(value, int) or value >= 100 else f"{value:.2f}"


async def measure(folder: Path, size: int, *, show: bool) -> dict[str, float]:
    async with cluster_and_fleet(folder / str(size), size) as (cluster, fleet):
        trial = Trial(cluster, fleet)
        await trial.join()
        await trial.idle()
        await trial.commands(await trial.short_run(), show=show)
        await trial.long_run()
        return trial.figures


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workers", type=int, action="append", metavar="N", help="repeatable (200 and 2,000)")
    parser.add_argument("--show", action="store_true", help="print the output of the commands that are timed")
    options = parser.parse_args(arguments)
    sizes, load = options.workers or SIZES, os.getloadavg()[0]
    if min(sizes) < REAL_WORKERS:
        parser.error(f"--workers must be at least {REAL_WORKERS}")
    with temporary_folder() as folder:
        columns = [asyncio.run(measure(folder, size, show=options.show)) for size in sizes]
    hand_over(dict(zip(sizes, columns, strict=True)))
    first, last = columns[0], columns[-1]
    rows = [
        [title, *(_text(column[title]) for column in columns), f"{last[title] / value:.1f}" if value else ""]
        for title, value in first.items()
    ]
    print(markdown_table([["workers", *(f"{size:,}" for size in sizes), "last / first"], *rows]))
    print(f"\nLoad average before the run: {load:.1f}, on {os.cpu_count()} cores.")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
