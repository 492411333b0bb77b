"""Measures the processor time of a call, beside Celery with a Redis that syncs each write.

    python -m benchmarks.applications.calls_beside_celery    # needs pip install '.[bench]', and redis-server

A call adds two numbers: the caller enqueues it, and fetches its result. The time is that of all processes. For peercron
these are the caller, the application, its node, the guardian, shepherds and class processes. For Celery they are the
caller, the worker with its pool, and Redis. Both run two calls at a time, and have otherwise their default settings.

The caller enqueues 1 or 100 calls at once. All systems store results, and are measured in turns. Celery's task has
`time_limit` where the function has `timeout`. The node keeps a run for each call.
"""

from __future__ import annotations

import argparse
import shutil
import statistics
import sys
from collections import Counter
from collections.abc import Callable
from itertools import product
from pathlib import Path
from typing import Final

from benchmarks.applications.caller import CONCURRENCY
from benchmarks.applications.programs import Programs, adopt_orphans, processes, programs_of, release_folder, wait_until
from benchmarks.support.cluster import THIS_CHECKOUT, BenchmarkFailed, free_peers, free_ports
from benchmarks.support.process_usage import cpu_s, ended_children_cpu_s
from benchmarks.support.report import hand_over, markdown_table
from peercron.client.node_directory import DEFAULT_FOLDER, RECORD

#: Name of a function -> its row in the table.
FUNCTIONS: Final = {"plain": "in the process", "with_timeout": "with `timeout`"}
#: How many calls the caller enqueues before it fetches their results.
AT_ONCE: Final = (1, 100)
#: These calls come before each measurement, so that it includes no start of a process.
WARM_UP_CALLS: Final = 10
_PACKAGE: Final = "benchmarks.applications"
_NAMES: Final = {"peercron-guard": "guardian", "peercron-run": "shepherds", "peercron-work": "class processes"}

#: Milliseconds of processor time for each call, by the kind of process.
Times = dict[str, float]


def measure(programs: Programs, function: str, calls: int, at_once: int) -> Times:
    _call(programs, function, WARM_UP_CALLS, WARM_UP_CALLS)
    before_s = _used_s(programs)
    _call(programs, function, calls, at_once)
    return {name: (used_s - before_s.get(name, 0)) * 1_000 / calls for name, used_s in _used_s(programs).items()}


def _call(programs: Programs, function: str, calls: int, at_once: int) -> None:
    caller = programs.started["caller"]
    assert caller.stdout is not None
    print(function, calls, at_once, file=caller.stdin, flush=True)
    if not caller.stdout.readline():
        raise BenchmarkFailed("the caller has failed")


def _used_s(programs: Programs) -> dict[str, float]:
    """Return the time so far. That of an ended process counts for its parent, so only the sum always grows."""
    names = {process.pid: name for name, process in programs.started.items()}
    used_s = dict.fromkeys([*programs.started, *_NAMES.values()], 0.0)
    others = "pool" if "worker" in programs.started else "node"
    try:
        for pid in processes():
            command = Path(f"/proc/{pid}/comm").read_text(encoding="utf-8").strip()
            name = names.get(pid) or _NAMES.get(command, others)
            used_s[name] = used_s.get(name, 0) + cpu_s(pid) + ended_children_cpu_s(pid)
    except OSError:  # a process has ended meanwhile
        return _used_s(programs)
    return used_s


def start_celery(programs: Programs) -> None:
    port, module = str(free_ports(1)[0]), f"{_PACKAGE}.called_with_celery"
    programs.environ["BENCHMARK_REDIS"] = f"redis://127.0.0.1:{port}"
    durable = ("--appendonly", "yes", "--appendfsync", "always", "--save", "")
    programs.start("Redis", "redis-server", "--port", port, "--bind", "127.0.0.1", *durable)
    programs.start("worker", sys.executable, "-m", "celery", "-A", module, "worker", f"--concurrency={CONCURRENCY}")
    programs.start("caller", sys.executable, "-m", f"{_PACKAGE}.caller", module)


def start_peercron(programs: Programs) -> None:
    module = f"{_PACKAGE}.called_with_peercron"
    programs.start("application", sys.executable, "-m", module, free_peers(1)[0])
    wait_until((programs.folder / DEFAULT_FOLDER / RECORD).exists, "the node")
    programs.start("caller", sys.executable, "-m", f"{_PACKAGE}.caller", module)


def trial(start: Callable[[Programs], None], checkout: Path, cases: list[tuple[str, int]], calls: int) -> list[Times]:
    """Start a system, and return its times for each case: (function, calls at once)."""
    with programs_of(checkout) as programs:
        start(programs)
        return [measure(programs, function, calls, at_once) for function, at_once in cases]


def details(trials: list[Times]) -> str:
    means: Counter[str] = Counter()
    for times in trials:
        means.update(times)
    return ", ".join(f"{name} {sum_ms / len(trials):.2f}" for name, sum_ms in means.items() if sum_ms)


def row(function: str, at_once: int, found: dict[str, list[Times]]) -> list[str]:
    """Return peercron's time, and then that of each other system with peercron's as a multiple of it."""
    ms = {name: statistics.median(sum(times.values()) for times in trials) for name, trials in found.items()}
    own = ms.pop("peercron")
    others = (f"{each:.2f}" for other in ms.values() for each in (other, own / other))
    return [FUNCTIONS[function], str(at_once), f"{own:.2f}", *others]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trials", type=int, default=3, help="the table has the medians of this many trials")
    parser.add_argument("--calls", type=int, default=1_000, help="calls of each row in one trial; a multiple of 100")
    parser.add_argument("--release", type=release_folder, help="also measure the release in this folder")
    parser.add_argument("--only", choices=FUNCTIONS, help="measure only this function")
    parser.add_argument("--details", action="store_true", help="print the mean time of each kind of process")
    options = parser.parse_args()
    if options.calls < 1 or options.calls % max(AT_ONCE):
        parser.error(f"--calls must be a multiple of {max(AT_ONCE)}")
    if not shutil.which("redis-server"):
        raise BenchmarkFailed("Redis is not installed; install the Debian package redis-server")
    adopt_orphans()
    cases = list(product([options.only] if options.only else FUNCTIONS, AT_ONCE))
    this = release_folder(str(THIS_CHECKOUT))
    systems = {"peercron": (start_peercron, this), "celery": (start_celery, this)}
    systems |= {"before": (start_peercron, options.release)} if options.release else {}
    # In turns, so that the load of the machine affects all alike.
    trials = [
        {name: trial(*system, cases, options.calls) for name, system in systems.items()} for _ in range(options.trials)
    ]
    table = [["function", "calls at once", "peercron, ms", "Celery, ms", "ratio"]]
    table[0] += [f"{options.release.name}, ms", "ratio"] if options.release else []
    figures = []
    for index, (function, at_once) in enumerate(cases):
        found = {name: [each[name][index] for each in trials] for name in systems}
        table.append(row(function, at_once, found))
        figures.append({"function": FUNCTIONS[function], "at_once": at_once, **found})
        if options.details:
            print(f"{function}, {at_once} at once", *(f"  {name}: {details(found[name])}" for name in found), sep="\n")
    print(markdown_table(table))
    hand_over(figures)


if __name__ == "__main__":
    main()
