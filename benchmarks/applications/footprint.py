"""Measures memory, processes and processor time of a FastAPI application with one job, beside APScheduler.

    python -m benchmarks.applications.footprint            # about three minutes; needs pip install '.[bench]'

Each trial starts Uvicorn with an empty data directory. The processor time is that of all its processes, until all
workers have started and the job has run. Memory and processes are counted a few seconds later.

peercron adds one process, the node. PSS is lower while other Python processes share the libraries.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.applications.programs import PATIENCE_S, Programs, adopt_orphans, processes, programs_of, wait_until
from benchmarks.support.cluster import free_peers, free_ports
from benchmarks.support.process_usage import cpu_s, ended_children_cpu_s, memory_mib
from benchmarks.support.report import hand_over, markdown_table

#: Value of BENCHMARK_SCHEDULER -> its name in the table. The first one is the baseline.
SCHEDULERS: Final = {
    "apscheduler": "APScheduler",
    "node": "`Node(in_process=True)`",
    "contrib": "`peercron.contrib.apscheduler`",
}
APPLICATION: Final = "benchmarks.applications.fastapi_with_one_job:app"
#: The targets: memory and processes beyond those of APScheduler, and the processor time with one worker.
HOST_MIB, WORKER_MIB, PROCESSES, CPU_S = 65, 2, 1, 2.2
#: Time from the first run until memory is read.
SETTLE_S: Final = 3.0


class Footprint(NamedTuple):
    pss_mib: float
    processes: float
    cpu_s: float
    anonymous_mib: float = 0.0


def trial(scheduler: str, workers: int, programs: Programs, *, details: bool = False) -> Footprint:
    folder = programs.folder
    command = [sys.executable, "-m", "uvicorn", APPLICATION, "--workers", str(workers), "--port", str(free_ports(1)[0])]
    command += ["--log-level", "warning", "--timeout-worker-healthcheck", str(round(PATIENCE_S))]
    programs.environ |= {"BENCHMARK_SCHEDULER": scheduler, "BENCHMARK_FOLDER": str(folder)}
    programs.environ["BENCHMARK_PEERS"] = free_peers(1)[0]
    programs.start("server", *command)
    wait_until(lambda: (folder / "ran").exists() and len([*folder.glob("*.worker")]) == workers, "the first run")
    used_s = {pid: cpu_s(pid) + ended_children_cpu_s(pid) for pid in processes()}
    time.sleep(SETTLE_S)
    pss_mib = {pid: memory_mib(pid, "Pss") for pid in processes() if command_of(pid)}
    anonymous_mib = sum(memory_mib(pid, "Anonymous") for pid in pss_mib)
    for pid in pss_mib if details else ():
        print(f"  {pss_mib[pid]:5.1f} MiB {used_s.get(pid, 0):5.2f} s  {command_of(pid)[:80]}", flush=True)
    return Footprint(sum(pss_mib.values()), len(pss_mib), sum(used_s.values()), anonymous_mib)


def command_of(pid: int) -> str:
    """Return the arguments of a process, or "" for a zombie."""
    return " ".join(Path(f"/proc/{pid}/cmdline").read_text(encoding="utf-8").split("\0")[1:])


def median(trials: Sequence[Footprint]) -> Footprint:
    return Footprint(*map(statistics.median, zip(*trials, strict=True)))


def rows(workers: int, found: dict[str, Footprint]) -> list[list[str]]:
    """Return a row for each scheduler, and one with the targets. A figure that misses its target says so."""
    base = found["apscheduler"]
    pss_mib, count = base.pss_mib + HOST_MIB + WORKER_MIB * workers, base.processes + PROCESSES
    target = Footprint(pss_mib, count, CPU_S if workers == 1 else float("inf"))
    named = {SCHEDULERS[scheduler]: each for scheduler, each in found.items()} | {"target": target}
    return [[str(workers), name, *map(cell, each, target, (0, 0, 2))] for name, each in named.items()]


def cell(value: float, target: float, digits: int) -> str:
    return "" if value == float("inf") else f"{value:.{digits}f}{' **missed**' if value > target else ''}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trials", type=int, default=3, help="the table has the medians of this many trials")
    parser.add_argument("--workers", type=int, nargs="+", default=[1, 4], help="numbers of Uvicorn's workers")
    parser.add_argument("--details", action="store_true", help="print the figures of each process")
    options = parser.parse_args()
    adopt_orphans()
    table = [["workers", "scheduler", "PSS, MiB", "processes", "CPU s to the first job"]]
    figures = []
    for workers in options.workers:
        found: dict[str, list[Footprint]] = {scheduler: [] for scheduler in SCHEDULERS}
        for _ in range(options.trials):  # in turns, so that the load of the machine affects all alike
            for scheduler, trials in found.items():
                with programs_of() as programs:
                    trials.append(trial(scheduler, workers, programs, details=options.details))
        table += rows(workers, {scheduler: median(trials) for scheduler, trials in found.items()})
        figures += [{"workers": workers, "scheduler": SCHEDULERS[n]} | median(found[n])._asdict() for n in found]
    print(markdown_table(table))
    hand_over(figures)


if __name__ == "__main__":
    main()
