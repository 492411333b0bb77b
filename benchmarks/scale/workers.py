"""Measures three voters with TLS and many workers: idle, in runs on all workers, and when a voter is killed.

    python -m benchmarks.scale.workers                      # 200 workers, then 2,000
    python -m benchmarks.scale.workers --workers 700 --show

Each number of workers gets a new cluster and a column. Five workers are real processes, and the others are simulated
(`simulated_workers.py`). CPU is the processor time of the voters: of all living ones together, unless one is named.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import shlex
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

from benchmarks.scale.simulated_workers import SHORT_JOB
from benchmarks.scale.worker_fleet import GROUP, REAL_WORKERS, Fleet
from benchmarks.support.cluster import BenchmarkFailed, stop_nodes, temporary_folder, wait_until, wait_until_ready
from benchmarks.support.node_with_turn_timing import TOGGLE
from benchmarks.support.process_usage import cpu_s, memory_mib
from benchmarks.support.report import markdown_table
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

    async def join(self) -> None:
        await asyncio.sleep(SETTLE_S)
        self._note("no workers: busiest voter, % of a core", await self._busiest_share())
        self._note("no workers: largest voter, MiB resident", self._voter_mib())
        await self._fleet.start()
        with self._measuring("all join"):
            await self._fleet.spread_evenly()

    async def idle(self) -> None:
        await asyncio.sleep(SETTLE_S)
        leader, real = await wait_until_ready(self._cluster), self._fleet.real_processes()
        before = await self._cluster.status(leader)
        with self._without_turn_timing():
            voters, *workers = await asyncio.gather(*(_shares(pids, IDLE_S) for pids in (self._voters(), *real)))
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

    async def short_run(self) -> str:
        """Run a job that ends at once on every worker. Return the id of the run."""
        await self._add_job(SHORT_JOB, "true")
        with self._measuring("short run has ended"):
            began_s, run_id = time.monotonic(), await self._start_everywhere(SHORT_JOB)
            self._note("short run has started everywhere, s", time.monotonic() - began_s)
            await self._wait_for_shards(run_id, "succeeded")
        return run_id

    async def long_run(self) -> None:
        """Start a run on every worker, kill a follower and then the leader, and cancel the run."""
        await self._add_job("long", "exec sleep 3600")
        with self._measuring("long run has started everywhere"):
            run_id = await self._start_everywhere("long")
        await asyncio.sleep(SETTLE_S)
        self._note("long run: busiest voter, % of a core", await self._busiest_share())
        killed = await self._kill("follower", run_id)
        self._cluster.nodes[killed].spawn()
        await wait_until_ready(self._cluster, TIMEOUT_S)
        await self._fleet.spread_evenly()
        await self._kill("leader", run_id)
        with self._measuring("long run is cancelled"):
            await self._cluster.call("POST", f"/v1/runs/{quote(run_id, safe='')}:cancel", {})
            await self._wait_for_shards(run_id, "cancelled", "lost")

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
        running = (await self._shard_states(run_id)).get("running", 0)
        self._note(f"{title}: its workers", before[url_of(killed)])
        killed.signal(signal.SIGKILL)
        await killed.wait_until_ended()
        with self._measuring(f"{title}: all are back"):
            await fleet.wait_until_served([url_of(node) for node in survivors], fleet.size)
        await asyncio.sleep(SETTLE_S)
        after, still = await fleet.counts(), (await self._shard_states(run_id)).get("running", 0)
        self._note(f"{title}: new connections", after["connections"] - before["connections"])
        self._note(f"{title}: attempts ended", max(after["ended"] - before["ended"], running - still))
        terms = [(await cluster.status(node))["term"] for node in survivors]
        self._note(f"{title}: further elections", max(terms) - term - (killed is leader))
        return cluster.nodes.index(killed)

    async def _add_job(self, name: str, then: str) -> None:
        shell = f"echo >> {shlex.quote(str(self._fleet.starts))}; {then}"
        flags = (f"--workers={GROUP}", "--mode=parallel", "--timeout=1h", f"--shell={shell}")
        await self._cluster.command("job", "add", name, *flags)

    async def _start_everywhere(self, job: str) -> str:
        before = (await self._fleet.counts())["started"]
        run = await self._cluster.call("POST", f"/v1/jobs/{job}:run", {})
        await self._fleet.wait_until_started(before + self._fleet.size)
        return str(run["id"])

    async def _run(self, run_id: str) -> Any:
        return await self._cluster.call("GET", f"/v1/runs/{quote(run_id, safe='')}")

    async def _shard_states(self, run_id: str) -> dict[str, int]:
        return dict((await self._run(run_id))["shard_summary"]["states"])

    async def _wait_for_shards(self, run_id: str, *expected: str) -> None:
        async def has_ended() -> bool:
            return (await self._run(run_id))["state"] not in ("queued", "running")

        await wait_until(has_ended, TIMEOUT_S, f"the end of {run_id}", every=0.1)
        states = await self._shard_states(run_id)
        if sum(states.get(state, 0) for state in expected) != self._fleet.size:
            raise BenchmarkFailed(f"the shards of {run_id} have ended as {states}")

    @contextmanager
    def _measuring(self, title: str) -> Iterator[None]:
        pids = self._voters()
        began_s, before_s = time.monotonic(), sum(map(cpu_s, pids))
        yield
        self._note(f"{title}, s", time.monotonic() - began_s)
        self._note(f"{title}, CPU s", sum(map(cpu_s, pids)) - before_s)
        for unit, value in zip(("ms", "CPU ms"), self._cluster.longest_turn_ms(began_s), strict=True):
            self._note(f"{title}, longest turn, {unit}", value)

    async def _busiest_share(self) -> float:
        with self._without_turn_timing():
            return max(await _shares(self._voters(), IDLE_S / 2))

    @contextmanager
    def _without_turn_timing(self) -> Iterator[None]:
        for pid in self._voters():
            os.kill(pid, TOGGLE)
        yield
        for pid in self._voters():
            os.kill(pid, TOGGLE)

    def _voters(self) -> list[int]:
        return [node.process.pid for node in self._cluster.nodes if node.process is not None and node.alive]

    def _voter_mib(self) -> float:
        return max(memory_mib(pid, "Rss") for pid in self._voters())

    def _note(self, title: str, value: float) -> None:
        self.figures[title] = value
        print(f"{self._fleet.size} workers: {title}: {_text(value)}", file=sys.stderr)


async def _shares(pids: list[int], seconds: float) -> list[float]:
    """Wait, and return the percentage of a core that each process has used meanwhile."""
    began_s, before = time.monotonic(), list(map(cpu_s, pids))
    await asyncio.sleep(seconds)
    return [100 * (cpu_s(pid) - old) / (time.monotonic() - began_s) for pid, old in zip(pids, before, strict=True)]


def _text(value: float) -> str:
    return f"{value:,.0f}" if isinstance(value, int) or value >= 100 else f"{value:.2f}"


async def measure(folder: Path, size: int, *, show: bool) -> dict[str, float]:
    async with AsyncExitStack() as stack:
        cluster = TlsCluster(folder / str(size))
        await stack.enter_async_context(cluster.session)
        stack.push_async_callback(stop_nodes, cluster)
        await cluster.start()
        fleet = Fleet(cluster, size)
        stack.push_async_callback(fleet.stop)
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
