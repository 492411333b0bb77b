"""Starves the voters of a large fleet for a minute, and measures how soon the cluster works again.

    python -m benchmarks.scale.overload                     # 2,000 workers, three trials
    python -m benchmarks.scale.overload --percent 10        # each voter gets 10 % of a core instead

The fleet is that of `benchmarks.scale.workers`. A run is alive on every worker, and two jobs are due every second: one
on the voters, and one on a worker. Each voter gets a tenth of the processor time that it has used just before. SIGSTOP
and SIGCONT enforce that, as the quota of a cgroup would. The exit status is 1 if a recovery takes more than a minute.

The quota has periods of 100 ms, and the times count from its end. A worker is back when a voter has confirmed a
heartbeat on its connection, and the state has it online. Slots run when each of the two jobs has succeeded for a slot
that came due after the starvation.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

from benchmarks.scale.simulated_workers import SHORT_JOB
from benchmarks.scale.worker_fleet import GROUP, REAL_WORKERS, Fleet, cluster_and_fleet
from benchmarks.support.cluster import THIS_CHECKOUT, BenchmarkFailed, temporary_folder, wait_until
from benchmarks.support.process_usage import core_percents, cpu_s
from benchmarks.support.report import markdown_table
from benchmarks.support.tls_cluster import TlsCluster

USUAL_S = 6.0
RECOVERY_S_MAX = 60.0
#: The benchmark gives up after this time.
WAIT_S = 3 * RECOVERY_S_MAX
#: A voter gets its processor time in each period of this length, and its use is checked every POLL_S.
PERIOD_S, POLL_S = 0.1, 0.002
FREQUENT_JOBS = {"local": (), SHORT_JOB: (f"--workers={GROUP}",)}


async def starve(pid: int, percent: float, seconds: float) -> float:
    """Let the process use only this much of a core. Return the percentage that it has got."""
    began_s, before_s = time.monotonic(), cpu_s(pid)
    try:
        for period in range(1, round(seconds / PERIOD_S) + 1):
            ends_s, allowed_s = began_s + period * PERIOD_S, before_s + period * PERIOD_S * percent / 100
            while cpu_s(pid) < allowed_s and time.monotonic() < ends_s:
                os.kill(pid, signal.SIGCONT)
                await asyncio.sleep(POLL_S)
            if cpu_s(pid) >= allowed_s:
                os.kill(pid, signal.SIGSTOP)
            await asyncio.sleep(ends_s - time.monotonic())
    finally:
        os.kill(pid, signal.SIGCONT)
    return 100 * (cpu_s(pid) - before_s) / (time.monotonic() - began_s)


class Recovery:
    """Measures the times from now until the cluster works again."""

    def __init__(self, cluster: TlsCluster, fleet: Fleet) -> None:
        self._cluster, self._fleet = cluster, fleet
        self._began_s, self._began_ms = time.monotonic(), time.time() * 1e3

    async def times_s(self) -> dict[str, float]:
        back_s, slots_s = await asyncio.gather(self._until(self._are_back), self._until(self._slots_run))
        return {"all workers are back, s": back_s, "slots run, s": slots_s}

    async def _until(self, condition: Callable[[], Awaitable[bool]]) -> float:
        async def holds() -> bool:
            try:
                return await condition()
            except (BenchmarkFailed, OSError):  # for example, there is no leader yet
                return False

        try:
            await wait_until(holds, WAIT_S, "the recovery", every=0.5)
        except BenchmarkFailed:
            return float("inf")
        return time.monotonic() - self._began_s

    async def _are_back(self) -> bool:
        """Return whether each worker has a confirmed heartbeat, and is online in the state."""
        counts, size = await self._fleet.counts(), self._fleet.size
        if sum(counts[url] for url in self._cluster.urls) < size:
            return False
        return bool((await self._cluster.call("GET", "/v1/workers?state=online&limit=1"))["matching"] == size)

    async def _slots_run(self) -> bool:
        """Return whether each frequent job has succeeded for a slot that came due after the starvation."""
        for job in FREQUENT_JOBS:
            entries = (await self._cluster.call("GET", f"/v1/jobs/{job}/ledger?last=20"))["ledger"]
            if not any(entry["outcome"] == "succeeded" and entry["slot"] > self._began_ms for entry in entries):
                return False
        return True


async def trial(cluster: TlsCluster, fleet: Fleet, options: argparse.Namespace) -> dict[str, float]:
    run_id, _ = await fleet.start_everywhere("long")
    for job in FREQUENT_JOBS:
        await cluster.call("POST", f"/v1/jobs/{job}:resume", {})
    pids, before, term = cluster.pids(), await fleet.counts(), (await cluster.status(cluster.nodes[0]))["term"]
    usual = await core_percents(pids, USUAL_S)
    allowed = [options.percent or percent / 10 for percent in usual]
    got = await asyncio.gather(*(starve(*each, options.seconds) for each in zip(pids, allowed, strict=True)))
    figures = {"voters before, % of a core": sum(usual), "voters while starved, % of a core": sum(got)}
    figures |= await Recovery(cluster, fleet).times_s()
    figures["new connections"] = (await fleet.counts())["connections"] - before["connections"]
    figures["terms"] = (await cluster.status(cluster.nodes[0])).get("term", term) - term
    print(figures, file=sys.stderr)
    if _has_recovered(figures):
        figures["parts that still run"] = (await fleet.shard_states(run_id)).get("running", 0)
        for job in FREQUENT_JOBS:
            await cluster.call("POST", f"/v1/jobs/{job}:pause", {})
        await fleet.cancel(run_id)
    return figures


def _has_recovered(figures: dict[str, float]) -> bool:
    return max(figures["all workers are back, s"], figures["slots run, s"]) <= RECOVERY_S_MAX


async def measure(folder: Path, options: argparse.Namespace) -> list[dict[str, float]]:
    """Return the figures of each trial, up to the first in which the cluster has not recovered in time."""
    async with cluster_and_fleet(folder / "fleet", options.workers, options.checkout.resolve()) as (cluster, fleet):
        await fleet.start()
        await fleet.add_job("long", "exec sleep 3600")
        for job, flags in FREQUENT_JOBS.items():
            await cluster.command("job", "add", job, "--every=1s", "--shell=true", *flags)
            await cluster.call("POST", f"/v1/jobs/{job}:pause", {})
        await fleet.spread_evenly()
        trials: list[dict[str, float]] = []
        while len(trials) < options.trials and all(map(_has_recovered, trials)):
            trials.append(await trial(cluster, fleet, options))
        return trials


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workers", type=int, default=2_000, metavar="N", help="number of workers (2,000)")
    parser.add_argument("--trials", type=int, default=3, metavar="N", help="number of trials (3)")
    parser.add_argument("--seconds", type=float, default=60.0, help="length of the starvation (60)")
    parser.add_argument("--percent", type=float, help="of a core, for each voter (a tenth of what it has used)")
    parser.add_argument("--checkout", type=Path, default=THIS_CHECKOUT, help="folder with the code to run (this one)")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    options, load = parser.parse_args(arguments), os.getloadavg()[0]
    if options.workers < REAL_WORKERS or options.trials < 1:
        parser.error(f"--workers must be at least {REAL_WORKERS}, and --trials at least 1")
    with temporary_folder(options.keep) as folder:
        trials = asyncio.run(measure(folder, options))
    rows = [[title, *(f"{each[title]:,.1f}" if title in each else "" for each in trials)] for title in trials[0]]
    print(markdown_table([["trial", *(str(n + 1) for n in range(len(trials)))], *rows]))
    print(f"\nLoad average before the run: {load:.1f}, on {os.cpu_count()} cores.")
    return 0 if all(map(_has_recovered, trials)) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
