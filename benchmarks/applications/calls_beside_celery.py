"""Measures the processor time of a call, beside Celery with a Redis that syncs each write.

    python -m benchmarks.applications.calls_beside_celery    # needs pip install '.[bench]', and redis-server

A call adds two numbers: the caller enqueues it, and fetches its result. The time is that of all processes. For peercron
these are the caller, the application, its node, the guardian, shepherds and class processes. For Celery they are the
caller, the worker with its pool, and Redis. Both run two calls at a time, and have otherwise their default settings.

The caller enqueues 1 or 100 calls at once. Both systems store results, and are measured in turns. Celery's task has
`time_limit` where the function has `timeout`. For each call, the node commits three entries and keeps a run.
"""

from __future__ import annotations

import argparse
import ctypes
import os
import shutil
import signal
import statistics
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from itertools import product
from pathlib import Path
from typing import Final

from benchmarks.applications.caller import CONCURRENCY
from benchmarks.applications.footprint import PR_SET_CHILD_SUBREAPER, processes, reap, wait_until
from benchmarks.support.cluster import THIS_CHECKOUT, BenchmarkFailed, free_peers, free_ports, temporary_folder
from benchmarks.support.process_usage import cpu_s, ended_children_cpu_s
from benchmarks.support.report import hand_over, markdown_table
from peercron.client.node_directory import DEFAULT_FOLDER, RECORD

#: Name of a function -> its row in the table, and its target as a multiple of Celery's time.
FUNCTIONS: Final = {"plain": ("in the process", 1), "with_timeout": ("with `timeout`", 3)}
#: How many calls the caller enqueues before it fetches their results.
AT_ONCE: Final = (1, 100)
#: These calls come before each measurement, so that it includes no start of a process.
WARM_UP_CALLS: Final = 10
_PACKAGE: Final = "benchmarks.applications"
_NAMES: Final = {"peercron-guard": "guardian", "peercron-run": "shepherds", "peercron-work": "class processes"}

#: Milliseconds of processor time for each call, by the kind of process.
Times = dict[str, float]


class Programs:
    """The processes of one system. They run in `folder`, and write their output to a log there."""

    def __init__(self, folder: Path) -> None:
        path = os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), str(THIS_CHECKOUT)]))
        self.folder, self._log, self.environ = folder, folder / "log", os.environ | {"PYTHONPATH": path}
        self._started: dict[str, subprocess.Popen[str]] = {}

    def start(self, name: str, *command: str) -> None:
        with self._log.open("ab") as log:
            output = subprocess.PIPE if name == "caller" else log
            self._started[name] = subprocess.Popen(
                command,
                cwd=self.folder,
                env=self.environ,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=log,
                text=True,
            )

    def measure(self, function: str, calls: int, at_once: int) -> Times:
        self._call(function, WARM_UP_CALLS, WARM_UP_CALLS)
        before_s = self._used_s()
        self._call(function, calls, at_once)
        return {name: (used_s - before_s.get(name, 0)) * 1_000 / calls for name, used_s in self._used_s().items()}

    def _call(self, function: str, calls: int, at_once: int) -> None:
        caller = self._started["caller"]
        assert caller.stdout is not None
        print(function, calls, at_once, file=caller.stdin, flush=True)
        if not caller.stdout.readline():
            raise BenchmarkFailed(f"the caller has failed:\n{self._log.read_text(encoding='utf-8')}")

    def _used_s(self) -> dict[str, float]:
        """Return the time so far. That of an ended process counts for its parent, so only the sum always grows."""
        names = {process.pid: name for name, process in self._started.items()}
        used_s = dict.fromkeys([*self._started, *_NAMES.values()], 0.0)
        others = "pool" if "worker" in self._started else "node"
        try:
            for pid in processes():
                command = Path(f"/proc/{pid}/comm").read_text(encoding="utf-8").strip()
                name = names.get(pid) or _NAMES.get(command, others)
                used_s[name] = used_s.get(name, 0) + cpu_s(pid) + ended_children_cpu_s(pid)
        except OSError:  # a process has ended meanwhile
            return self._used_s()
        return used_s

    def end(self) -> None:
        for pid in processes():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        for process in self._started.values():
            process.communicate()
        wait_until(reap, "the end of all processes")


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


def trial(start: Callable[[Programs], None], cases: list[tuple[str, int]], calls: int) -> list[Times]:
    """Start a system, and return its times for each case: (function, calls at once)."""
    with temporary_folder() as folder:
        programs = Programs(folder)
        try:
            start(programs)
            return [programs.measure(function, calls, at_once) for function, at_once in cases]
        finally:
            programs.end()


def details(trials: list[Times]) -> str:
    means: Counter[str] = Counter()
    for times in trials:
        means.update(times)
    return ", ".join(f"{name} {sum_ms / len(trials):.2f}" for name, sum_ms in means.items() if sum_ms)


def row(function: str, at_once: int, celery: list[Times], own: list[Times]) -> list[str]:
    name, target = FUNCTIONS[function]
    celery_ms, own_ms = (statistics.median(sum(times.values()) for times in trials) for trials in (celery, own))
    ratio = f"{own_ms / celery_ms:.2f}{' **missed**' if own_ms > target * celery_ms else ''}"
    return [name, str(at_once), f"{celery_ms:.2f}", f"{own_ms:.2f}", ratio, str(target)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trials", type=int, default=3, help="the table has the medians of this many trials")
    parser.add_argument("--calls", type=int, default=1_000, help="calls of each row in one trial; a multiple of 100")
    parser.add_argument("--only", choices=FUNCTIONS, help="measure only this function")
    parser.add_argument("--details", action="store_true", help="print the mean time of each kind of process")
    options = parser.parse_args()
    if options.calls < 1 or options.calls % max(AT_ONCE):
        parser.error(f"--calls must be a multiple of {max(AT_ONCE)}")
    if not shutil.which("redis-server"):
        raise BenchmarkFailed("Redis is not installed; install the Debian package redis-server")
    if ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        raise BenchmarkFailed("cannot adopt the orphans of the application, so they would not be counted")
    cases = list(product([options.only] if options.only else FUNCTIONS, AT_ONCE))
    # In turns, so that the load of the machine affects both alike.
    trials = [
        [trial(each, cases, options.calls) for each in (start_celery, start_peercron)] for _ in range(options.trials)
    ]
    table = [["function", "calls at once", "Celery, ms", "peercron, ms", "ratio", "target"]]
    figures = []
    for index, case in enumerate(cases):
        celery, own = ([both[system][index] for both in trials] for system in range(2))
        table.append(row(*case, celery, own))
        figures.append({"function": FUNCTIONS[case[0]][0], "at_once": case[1], "celery": celery, "peercron": own})
        if options.details:
            print(f"{case[0]}, {case[1]} at once\n  Celery: {details(celery)}\n  peercron: {details(own)}")
    print(markdown_table(table))
    hand_over(figures)


if __name__ == "__main__":
    main()
