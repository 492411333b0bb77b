"""Stops the leader of a cluster again and again, and measures how long clients are affected.

    python benchmarks/failover.py --trials 50 --signals KILL,TERM,STOP --nodes 3
    python benchmarks/failover.py --etcd --etcd-heartbeat 20 --etcd-election 200
    python benchmarks/failover.py --busy         # other processes keep all cores busy

Two figures are measured, while small writes go to the surviving nodes at a steady pace:

write gap   The longer of two times. The first is from the signal to the first accepted write that was sent after it.
            The second is the longest pause between accepted writes in that time. If this pause began before the signal,
            it still counts in full.
slot lag    Jobs run every 200 ms. The slots of the first second after the signal are measured. If the writes are
            interrupted for longer, all slots of that time are measured. Each trial gives the longest time from a slot
            to the creation of its run, to the start of its first process, and from the new leader's first write to
            that start. For a slot that came due after this write, the last figure counts from the slot.
            Runs that the node had been given before the signal, and had not started, are shown apart.

The nodes have default settings (`--profile lan`), and sync their writes to disk. They talk over loopback; a network
adds its round trips. KILL and TERM close the leader's connections, as a crash does, so the others notice at once. A
power failure or a pulled cable closes nothing: that looks like STOP, and takes the election timeout.

etcd (Debian package etcd-server) runs with its own defaults, which are made for slower networks.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import signal
import sys
import time
from contextlib import nullcontext
from dataclasses import asdict, dataclass, field
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Any

if __package__ in (None, ""):  # started by its file name, so Python does not find `benchmarks`
    sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from rich.console import Console
from rich.progress import MofNCompleteColumn, Progress, TimeRemainingColumn

from benchmarks.faults.write_prober import Accepted, Prober
from benchmarks.support.busy_cores import busy_cores
from benchmarks.support.cluster import (
    BenchmarkFailed,
    Cluster,
    Node,
    Peercron,
    start_nodes,
    stop_nodes,
    temporary_folder,
    wait_until_ready,
)
from benchmarks.support.etcd_cluster import Etcd, etcd_installed
from benchmarks.support.report import Series, hand_over, machine_facts, percentile, plot, table, write_json
from benchmarks.throughput.slot_lag import EVERY_MS, FrequentJobs, SlotLag

WARM_UP_S = 0.4
#: The signal is delayed by a random time up to this, so that it hits all phases of the heartbeat equally.
SIGNAL_DELAY_S_MAX = 0.15
#: After the interruption, a trial continues for this long, to detect further interruptions.
RECOVERED_S = 1.0
TIMEOUT_S = 30.0
#: Title of a table -> the field of Trial whose largest values it shows.
LAGS = {
    "longest time from a slot to its run, ms": "created_lag_ms",
    "slots due after the signal: longest time from a slot to its process, ms": "started_lag_ms",
    "the same, from the new leader's first write, ms": "after_write_ms",
    "runs that the node already had: longest time from a slot to its process, ms": "held_lag_ms",
}


@dataclass(slots=True)
class Trial:
    """The result of one signal to the leader."""

    signal: str
    node: str
    #: Time from the signal to the first accepted write that was sent after it. This write ends the interruption.
    since_signal_ms: float
    #: The longest time between two consecutive accepted writes. Only these writes count: the last one before the
    #: signal, the one that ends the interruption, and those between them.
    interruption_ms: float
    #: The longest time between two accepted writes in the RECOVERED_S seconds after the interruption.
    later_interruption_ms: float
    #: 99th percentile of the time between two accepted writes before the signal. Shorter gaps cannot be measured.
    resolution_ms: float
    created_lag_ms: list[float] = field(default_factory=list)
    started_lag_ms: list[float] = field(default_factory=list)
    #: As `started_lag_ms`, but from the first accepted write if the slot was due before it.
    after_write_ms: list[float] = field(default_factory=list)
    #: From slot to process, for the runs that the node had at the signal and that began after it.
    held_lag_ms: list[float] = field(default_factory=list)
    #: Number of slots that came due after the signal, and whose run was given to the node all the same.
    given_to_node: int = 0
    slots_missing: int = 0

    @property
    def gap_ms(self) -> float:
        return max(self.since_signal_ms, self.interruption_ms)


def intervals_ms(accepted: list[Accepted], signal_ns: int, first: Accepted) -> tuple[float, float, float, float]:
    """Return since_signal_ms, interruption_ms, later_interruption_ms and resolution_ms of a Trial."""
    times = sorted(write.accepted_ns for write in accepted)
    before = [t for t in times if t <= signal_ns]
    around = [*before[-1:], *(t for t in times if signal_ns < t <= first.accepted_ns)]
    after = [t for t in times if t >= first.accepted_ns]
    since = (first.accepted_ns - signal_ns) / 1e6
    resolution = percentile(spans_ms(before) or [0.0], 99)
    return since, max(spans_ms(around), default=since), max(spans_ms(after), default=0.0), resolution


def spans_ms(times_ns: list[int]) -> list[float]:
    return [(b - a) / 1e6 for a, b in pairwise(times_ns)]


async def trial(cluster: Cluster, name: str, pace_s: float, jobs: FrequentJobs | None) -> Trial:
    """Send the signal `name` to the leader, measure the interruption, and let the node run again."""
    leader = await wait_until_ready(cluster)
    survivors = [node for node in cluster.nodes if node is not leader]
    prober = Prober([node.http for node in survivors], cluster.write_request, pace_s=pace_s)
    prober.start()
    try:
        await asyncio.sleep(WARM_UP_S + random.uniform(0, SIGNAL_DELAY_S_MAX))
        signal_ms = time.time_ns() / 1e6
        signal_ns = leader.signal(signal.Signals[f"SIG{name}"])
        first = await prober.first_sent_after(signal_ns, TIMEOUT_S)
        if first is None:
            raise BenchmarkFailed(f"no write was accepted within {TIMEOUT_S:g} s after SIG{name} to {leader.name}")
        await asyncio.sleep(RECOVERED_S)
    finally:
        await prober.close()
    intervals = intervals_ms(prober.accepted, signal_ns, first)
    result = Trial(name, leader.name, *intervals)
    if jobs is not None:
        lag = await jobs.lag(
            survivors, signal_ms - EVERY_MS, signal_ms + max(result.since_signal_ms, RECOVERED_S * 1e3)
        )
        add_lag(result, lag, signal_ms)
    await restart(leader, name)
    return result


def add_lag(result: Trial, lag: SlotLag, signal_ms: float) -> None:
    """Sort the slots into those that came due after the signal, and those whose runs the node already had."""
    result.created_lag_ms, result.slots_missing = lag.created_ms, lag.missing
    write_ms = signal_ms + result.since_signal_ms
    for slot_ms, lag_ms, node in zip(lag.slots_ms, lag.started_ms, lag.first_nodes, strict=True):
        if slot_ms > signal_ms:
            result.started_lag_ms.append(lag_ms)
            result.after_write_ms.append(slot_ms + lag_ms - max(slot_ms, write_ms))
            result.given_to_node += node == result.node
        elif node == result.node and slot_ms + lag_ms > signal_ms:
            result.held_lag_ms.append(lag_ms)


async def restart(node: Node, name: str) -> None:
    """Let the node run again after the signal."""
    if name == "STOP":
        node.signal(signal.SIGCONT)
        return
    await node.wait_until_ended()
    node.spawn()


async def measure(cluster: Cluster, options: argparse.Namespace, folder: Path) -> list[Trial]:
    """Run all trials of a cluster. The signals alternate, so that a temporary load affects all of them equally."""
    jobs = None
    names = options.signals * options.trials
    try:
        await start_nodes(cluster)
        if isinstance(cluster, Peercron) and options.jobs:
            jobs = FrequentJobs(options.jobs)
            await jobs.create(cluster.nodes)
        with progress() as bar, busy_cores() if options.busy else nullcontext():
            task = bar.add_task(cluster.label, total=len(names))
            trials = []
            for name in names:
                trials.append(await trial(cluster, name, options.pace_ms / 1e3, jobs))
                bar.advance(task)
            return trials
    finally:
        await stop_nodes(cluster)


def progress() -> Progress:
    columns = (*Progress.get_default_columns()[:2], MofNCompleteColumn(), TimeRemainingColumn())
    return Progress(*columns, console=Console(stderr=True))


def clusters(options: argparse.Namespace, folder: Path) -> list[Cluster]:
    chosen: list[Cluster] = []
    if not options.only_etcd:
        chosen.append(Peercron(folder, options.nodes, options.flag))
    if options.etcd or options.only_etcd:
        if etcd_installed():
            chosen.append(Etcd(folder, options.nodes, options.etcd_heartbeat, options.etcd_election))
        else:
            print("etcd is not installed (Debian package etcd-server): skipped", file=sys.stderr)
    return chosen


def summary(results: dict[str, list[Trial]], signals: list[str]) -> str:
    """Return the tables with the results."""
    gaps, later = [], []
    lags: dict[str, list[Series]] = {title: [] for title in LAGS}
    for label, trials in results.items():
        for name in signals:
            selected = [t for t in trials if t.signal == name]
            gaps.append(Series(f"{label}, {name}", [t.gap_ms for t in selected]))
            later.append(Series(f"{label}, {name}", [t.later_interruption_ms for t in selected]))
            for title, attribute in LAGS.items():
                if longest := [max(values) for t in selected if (values := getattr(t, attribute))]:
                    lags[title].append(Series(f"{label}, {name}", longest))
    tables = [table("write gap, ms", gaps), table("longest interruption in the second after the write gap, ms", later)]
    tables += [table(title, series) for title, series in lags.items() if series]
    given = sum(t.given_to_node for trials in results.values() for t in trials)
    missing = sum(t.slots_missing for trials in results.values() for t in trials)
    usual = (f"{label} {median(t.resolution_ms for t in trials):.1f} ms" for label, trials in results.items())
    notes = f"time between two writes before the signal, p99: {', '.join(usual)}; slots without a process: {missing}"
    notes += f"; slots due after the signal that were given to that node: {given}"
    return "\n\n".join([*tables, notes])


def options_of(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trials", type=int, default=50, help="number of trials of each signal (50)")
    parser.add_argument("--signals", type=lambda text: text.upper().split(","), default=["KILL", "TERM", "STOP"])
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--pace-ms", type=float, default=2.0, help="time between two writes to a node (2)")
    parser.add_argument("--jobs", type=int, default=4, help="number of jobs that run every 200 ms (4)")
    parser.add_argument("--busy", action="store_true", help="keep all cores busy with other processes")
    parser.add_argument("--flag", action="append", default=[], metavar="--X=Y", help="option for every node")
    parser.add_argument("--etcd", action="store_true", help="also measure etcd")
    parser.add_argument("--only-etcd", action="store_true", help="measure only etcd")
    parser.add_argument("--etcd-heartbeat", type=int, default=0, metavar="MS", help="heartbeat interval of etcd (100)")
    parser.add_argument("--etcd-election", type=int, default=0, metavar="MS", help="election timeout of etcd (1000)")
    parser.add_argument(
        "--out", type=Path, default=Path(__file__).parent / "results", help="folder for the JSON file and the diagram"
    )
    parser.add_argument("--plot", choices=["png", "svg"], default="svg")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    return parser.parse_args(arguments)


def write_out(options: argparse.Namespace, results: dict[str, list[Trial]], facts: dict[str, Any]) -> None:
    document = {
        "machine": facts,
        "options": {key: str(value) for key, value in vars(options).items()},
        "trials": {label: [asdict(t) | {"gap_ms": t.gap_ms} for t in trials] for label, trials in results.items()},
    }
    write_json(options.out / "failover.json", document)
    hand_over(document["trials"])
    panels = {
        name: [Series(label, [t.gap_ms for t in trials if t.signal == name]) for label, trials in results.items()]
        for name in options.signals
    }
    image = options.out / f"failover.{options.plot}"
    plotted = plot(image, f"write gap after a signal to the leader, {options.nodes} nodes", panels)
    print(f"\n{options.out / 'failover.json'}, {image if plotted else 'no diagram: matplotlib is not installed'}")


def main(arguments: list[str]) -> int:
    options = options_of(arguments)
    facts = machine_facts()
    results: dict[str, list[Trial]] = {}
    with temporary_folder(options.keep) as folder:
        for cluster in clusters(options, folder):
            results[cluster.label] = asyncio.run(measure(cluster, options, folder))
    if not results:
        return 1
    print(summary(results, options.signals))
    write_out(options, results, facts)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
