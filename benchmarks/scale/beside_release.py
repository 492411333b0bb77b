"""Measures this checkout beside another one in one run, and prints the ratios.

    python -m zipfile -e tests/upgrade/releases/peercron-0.7.0-py3-none-any.whl ../release
    python -m benchmarks.scale.beside_release ../release --only idle --only burst

idle       Processor time and memory of three voters without workers and TLS. Both clusters run at the same time.
failover   The write gap of `benchmarks/failover.py`. The trials alternate between both clusters.
death      After SIGKILL: writes and new slots, the takeover of a standby, and the move of a run. The trials alternate
           between two new clusters, because a node that has hung before has a longer lease. The runs are about a
           second old when their node dies, which is the leader in every second trial. The time counts until the next
           attempt writes its first line. Only two trials have the run with defaults.
lateness   From a slot to its command, as in `benchmarks.throughput.command_start_latency`. The checkouts take turns.
start      A run on all workers of `benchmarks.scale.workers`. Each checkout runs its own voters and workers, one
           checkout after the other. The last run has a long script, and gives the size of a snapshot.
           The snapshot is compressed, and the script is random text. This part needs a whole checkout, not a wheel.
burst      The processor time for each of 3,000 commands that are due at once: of three voters and all processes below
           them, until that cluster's last run has ended. History and outputs are written and copied after the runs, so
           it is also given with the next 40 s, which include what idle nodes use. Each trial has two new clusters.
           Both burst at the same instant, so that a change in the machine's speed hits both alike.
outputs    The same burst, with commands that print one line each.
http       The same burst, with 10,000 HTTP calls. It is long enough to include a backup of each member, in a
           release that saves them.

All nodes have default settings. A ratio is the median of the trials' own ratios for the bursts, which run in pairs.
Otherwise it is the ratio of the medians.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import secrets
import sys
import time
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from statistics import mean, median

from benchmarks import failover
from benchmarks.faults import moved_runs
from benchmarks.scale.worker_fleet import REAL_WORKERS, cluster_and_fleet
from benchmarks.support.cluster import (
    THIS_CHECKOUT,
    BenchmarkFailed,
    Peercron,
    start_nodes,
    stop_nodes,
    temporary_folder,
    wait_until_ready,
)
from benchmarks.support.process_usage import core_percents, cpu_s, memory_mib, with_descendants
from benchmarks.support.report import hand_over, markdown_table, percentile
from benchmarks.throughput import command_start_latency, job_burst
from benchmarks.throughput.slot_lag import FrequentJobs

#: Part -> the number of its jobs, and what they are.
BURSTS = {"burst": (3_000, "commands"), "outputs": (3_000, "commands that print"), "http": (10_000, "HTTP calls")}
PARTS = ("idle", "failover", "death", "lateness", "start", *BURSTS)
#: Ends the title of a row whose samples were taken in pairs.
PER_RUN = "CPU ms per run"
AFTER_BURST_S = 40.0
SETTLE_S = 3.0
IDLE_S = 20.0
LATENESS_RATE, LATENESS_S = 9, 15
PACE_S = 0.002
SCRIPT_BYTES = 30_000
#: Title of a row -> the keys of a job whose node is killed.
MOVES = {
    "a standby takes over, ms": {"mode": "standby"},
    'a run with lost_after = "0s" moves, ms': {"lost_after": "0s"},
}
SLOW_MOVES = {"a new run with defaults moves, ms": {}}
#: Only this many trials have SLOW_MOVES, which take half a minute.
SLOW_TRIALS = 2

#: Title of a row -> its samples. The table shows their median.
Samples = defaultdict[str, list[float]]


@asynccontextmanager
async def plain_clusters(folder: Path, checkouts: list[Path]) -> AsyncIterator[list[Peercron]]:
    async with AsyncExitStack() as stack:
        clusters = []
        for checkout in checkouts:
            (own := folder / f"plain-{len(clusters)}").mkdir(parents=True)
            clusters.append(Peercron(own, checkout=checkout))
            stack.push_async_callback(stop_nodes, clusters[-1])
            await start_nodes(clusters[-1])
        yield clusters


async def measure_idle(cluster: Peercron, samples: Samples) -> None:
    await asyncio.sleep(SETTLE_S)
    leader = cluster.nodes.index(await wait_until_ready(cluster))
    pids = [node.process.pid for node in cluster.nodes if node.process]
    percents = await core_percents(pids, IDLE_S)
    samples["idle leader, % of a core"].append(percents.pop(leader))
    samples["idle follower, % of a core"].append(mean(percents))
    samples["idle node, MiB resident"].append(max(memory_mib(pid, "Rss") for pid in pids))
    trees_mib = [sum(memory_mib(each, "Rss") for each in with_descendants(pid)) for pid in pids]
    samples["idle node with its guardian, MiB resident"].append(max(trees_mib))


async def measure_failover(clusters: list[Peercron], columns: list[Samples], trials: int) -> None:
    for name in ("KILL", "STOP") * trials:
        for cluster, samples in zip(clusters, columns, strict=True):
            trial = await failover.trial(cluster, name, PACE_S, None)
            samples[f"write gap after {name}, ms"].append(trial.gap_ms)
            await wait_until_ready(cluster)  # a node that starts would slow the other cluster down


async def measure_death(clusters: list[Peercron], columns: list[Samples], trials: int) -> None:
    for number in range(trials):
        moves = MOVES | (SLOW_MOVES if number < SLOW_TRIALS else {})
        for cluster, samples in zip(clusters, columns, strict=True):
            gaps_ms = await moved_runs.trial(cluster, list(moves.values()), kills_leader=number % 2 == 0)
            for title, gap_ms in zip(moves, gaps_ms, strict=True):
                samples[title].append(gap_ms)
    jobs = FrequentJobs(2)
    for cluster in clusters:
        await jobs.create(cluster.nodes)
    for _ in range(trials):
        for cluster, samples in zip(clusters, columns, strict=True):
            trial = await failover.trial(cluster, "KILL", PACE_S, jobs)
            if trial.slots_missing:
                raise BenchmarkFailed(f"{trial.slots_missing} slots got no process with {cluster.checkout}")
            samples["write gap after the leader's death, ms"].append(trial.gap_ms)
            samples["longest time from a new slot to its process, ms"].append(max(trial.started_lag_ms))
            await wait_until_ready(cluster)


async def measure_lateness(checkout: Path, samples: Samples) -> None:
    found = command_start_latency.Figures()
    await command_start_latency.measure_peercron(found, LATENESS_RATE, LATENESS_S, 0, checkout)
    if found.missing:
        raise BenchmarkFailed(f"{found.missing} slots got no process with {checkout}")
    samples["lateness of a start, median, ms"].append(median(found.lateness_ms))
    samples["lateness of a start, 99 %, ms"].append(percentile(found.lateness_ms, 99))


async def measure_start(folder: Path, checkout: Path, samples: Samples, *, size: int, runs: int) -> None:
    async with cluster_and_fleet(folder, size, checkout) as (cluster, fleet):
        await fleet.start()
        await fleet.add_job("long", "exec sleep 3600")
        await fleet.add_job("large", f"exec sleep 3600 # {secrets.token_hex(SCRIPT_BYTES // 2)}")
        await fleet.spread_evenly()
        for _ in range(runs):
            await asyncio.sleep(SETTLE_S)
            began_s, before_s = time.monotonic(), sum(map(cpu_s, cluster.pids()))
            run_id, started_s = await fleet.start_everywhere("long")
            samples[f"a run has started on {size:,} workers, s"].append(started_s)
            samples["the state has all starts, s"].append(time.monotonic() - began_s)
            samples["the same, CPU s of the voters"].append(sum(map(cpu_s, cluster.pids())) - before_s)
            await fleet.cancel(run_id)
        await fleet.start_everywhere("large")
        snapshot = await cluster.get(await wait_until_ready(cluster), "/v1/snapshot")
        samples[f"snapshot file with {size:,} live parts of a 30 KB script, MB"].append(len(snapshot) / 1e6)


async def measure_burst(
    clusters: list[Peercron], columns: list[Samples], part: str, options: argparse.Namespace
) -> None:
    jobs, kind = options.jobs or BURSTS[part][0], "http" if part == "http" else "command"
    title, due_s = f"{jobs:,} {BURSTS[part][1]}", job_burst.instant_for(jobs * len(clusters))
    bursts = [job_burst.burst(c, jobs, kind, due_s, prints=part == "outputs", after_s=options.after) for c in clusters]
    for samples, found in zip(columns, await asyncio.gather(*bursts), strict=True):
        samples[f"{title} until the last has ended, {PER_RUN}"].append(found.cpu_ms)
        samples[f"{title} and the next {options.after:g} s, {PER_RUN}"].append(found.later_cpu_ms)
        samples[f"{title}, lost attempts and elections"].append(found.lost + found.elections)


async def measure(folder: Path, options: argparse.Namespace) -> list[Samples]:
    checkouts, parts = [options.checkout.resolve(), THIS_CHECKOUT], options.only or PARTS
    columns = [Samples(list) for _ in checkouts]
    if "idle" in parts or "failover" in parts:
        async with plain_clusters(folder, checkouts) as clusters:
            if "idle" in parts:
                await asyncio.gather(*map(measure_idle, clusters, columns))
            if "failover" in parts:
                await measure_failover(clusters, columns, options.trials)
    if "death" in parts:
        async with plain_clusters(folder / "death", checkouts) as clusters:
            await measure_death(clusters, columns, options.trials)
    for _ in range(options.runs if "lateness" in parts else 0):
        for checkout, samples in zip(checkouts, columns, strict=True):
            await measure_lateness(checkout, samples)
    if "start" in parts:
        for at, (checkout, samples) in enumerate(zip(checkouts, columns, strict=True)):
            await measure_start(folder / f"fleet-{at}", checkout, samples, size=options.workers, runs=options.runs)
    for part in BURSTS:
        for trial in range(options.runs if part in parts else 0):
            order = -1 if trial % 2 else 1
            async with plain_clusters(folder / f"{part}-{trial}", checkouts[::order]) as clusters:
                await measure_burst(clusters, columns[::order], part, options)
    return columns


def ratio(title: str, *, other: list[float], this: list[float]) -> float | None:
    """Return this checkout's figure as a multiple of the other one's, or None if that is 0."""
    if title.endswith(PER_RUN):
        return median(new / old for old, new in zip(other, this, strict=True)) if all(other) else None
    return median(this) / median(other) if median(other) else None


def _cell(values: list[float]) -> str:
    return f"{median(values):,.2f}" + (f" ({min(values):,.2f} to {max(values):,.2f})" if len(values) > 1 else "")


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=Path, help="the folder with the other checkout, release 0.4.0 or later")
    parser.add_argument("--only", choices=PARTS, action="append", help="repeatable (all)")
    parser.add_argument("--workers", type=int, default=2_000, metavar="N", help="number of workers (2,000)")
    parser.add_argument(
        "--runs", type=int, default=3, metavar="N", help="number of runs on all workers, of bursts and of rounds (3)"
    )
    parser.add_argument("--trials", type=int, default=10, metavar="N", help="number of failovers of each kind (10)")
    parser.add_argument("--jobs", type=int, metavar="N", help="size of each burst (3,000 commands, 10,000 HTTP calls)")
    parser.add_argument("--after", type=float, default=AFTER_BURST_S, metavar="S", help="time after a burst (40)")
    options, load = parser.parse_args(arguments), os.getloadavg()[0]
    if not (options.checkout / "peercron" / "__main__.py").is_file():  # Python would take the installed code instead
        parser.error(f"{options.checkout} is no checkout of peercron")
    if "start" in (options.only or PARTS) and not (options.checkout / "benchmarks").is_dir():
        parser.error(f"the part `start` needs {options.checkout}/benchmarks; name a whole checkout, or use --only")
    if options.workers < REAL_WORKERS:
        parser.error(f"--workers must be at least {REAL_WORKERS}")
    with temporary_folder() as folder:
        other, this = asyncio.run(measure(folder, options))
    ratios = {title: ratio(title, other=other[title], this=this[title]) for title in this}
    hand_over({title: {"before": other[title], "this": this[title], "ratio": ratios[title]} for title in this})
    rows = [[t, _cell(other[t]), _cell(this[t]), "" if each is None else f"{each:.2f}"] for t, each in ratios.items()]
    print(markdown_table([["median (range)", options.checkout.name, "this checkout", "ratio"], *rows]))
    print(f"\nLoad average before the run: {load:.1f}, on {os.cpu_count()} cores.")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
