"""Measures what a lone node costs at its start and while it is idle, beside another release.

    python -m zipfile -e tests/upgrade/releases/peercron-0.7.0-py3-none-any.whl ../release
    python -m benchmarks.applications.weight ../release      # about three minutes; needs pip install '.[bench]'

first job  The application of `benchmarks.applications.footprint` with one worker: the processor time of all its
           processes until the job has run, and their anonymous memory a few seconds later.
ready      The processor time of `peercron node` and its guardian, until `/readyz` answers with 200.
idle       How often the threads of a lone node and of its guardian are woken, as the kernel counts it. The node of an
           application has one yearly job, and `peercron node` has none.

Each trial has an empty data directory. The releases take turns, and both have their bytecode.
"""

from __future__ import annotations

import argparse
import http.client
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks.applications import footprint
from benchmarks.applications.programs import Programs, adopt_orphans, processes, programs_of, release_folder, wait_until
from benchmarks.support.cluster import THIS_CHECKOUT, free_peers, free_ports
from benchmarks.support.process_usage import cpu_s, ended_children_cpu_s, wake_ups
from benchmarks.support.report import hand_over, markdown_table
from peercron.client.node_directory import DEFAULT_FOLDER, RECORD

YEARLY: Final = """
import signal, sys, peercron

@peercron.cron("0 3 1 1 *")
def yearly():
    pass

if __name__ == "__main__":
    peercron.start_in_thread(jobs=["yearly"], peers=sys.argv[1], in_process=True)
    signal.pause()
"""
#: A node counts as idle this long after its start.
SETTLE_S: Final = 10.0

#: Pairs of a row's title and one sample.
Found = Iterator[tuple[str, float]]


def first_job(programs: Programs, scheduler: str) -> Found:
    found, name = footprint.trial(scheduler, 1, programs), footprint.SCHEDULERS[scheduler]
    yield f"{name}: CPU s to the first job", found.cpu_s
    yield f"{name}: anonymous memory, MiB", found.anonymous_mib


def is_ready(port: int) -> bool:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == 200
    except OSError:
        return False
    finally:
        connection.close()


def ready(programs: Programs) -> Found:
    (peer,), (port,) = free_peers(1), free_ports(1)
    options = ("--peers", peer, "--self", peer, "--http", f"127.0.0.1:{port}", "--data-dir", "data")
    programs.start("node", sys.executable, "-m", "peercron", "node", *options)
    wait_until(lambda: is_ready(port), "the node")
    yield "`peercron node`: CPU s until it is ready", sum(cpu_s(pid) + ended_children_cpu_s(pid) for pid in processes())


def wake_ups_a_second(seconds: float, *, without: int = 0) -> float:
    time.sleep(min(SETTLE_S, seconds))
    pids = [pid for pid in processes() if pid != without]
    before = sum(map(wake_ups, pids))
    time.sleep(seconds)
    return (sum(map(wake_ups, pids)) - before) / seconds


def idle_node(programs: Programs, seconds: float) -> Found:
    list(ready(programs))
    yield "`peercron node`, idle: wake-ups a second", wake_ups_a_second(seconds)


def idle_application(programs: Programs, seconds: float) -> Found:
    (programs.folder / "yearly.py").write_text(YEARLY, encoding="utf-8")
    application = programs.start("application", sys.executable, "-m", "yearly", free_peers(1)[0])
    wait_until((programs.folder / DEFAULT_FOLDER / RECORD).exists, "the node")
    yield "the node of an application, idle: wake-ups a second", wake_ups_a_second(seconds, without=application.pid)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("release", type=release_folder, help="the folder with the other release")
    parser.add_argument("--trials", type=int, default=5, help="the table has the medians of this many starts")
    parser.add_argument("--seconds", type=float, default=20, help="how long an idle node is watched")
    options = parser.parse_args()
    adopt_orphans()
    starts: list[Callable[[Programs], Found]] = [
        lambda programs: first_job(programs, "node"),
        lambda programs: first_job(programs, "contrib"),
        ready,
    ]
    idle: list[Callable[[Programs], Found]] = [
        lambda programs: idle_application(programs, options.seconds),
        lambda programs: idle_node(programs, options.seconds),
    ]
    checkouts: dict[str, Path] = {"before": options.release, "this": release_folder(str(THIS_CHECKOUT))}
    samples: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for measure in starts * options.trials + idle:
        for column, checkout in checkouts.items():
            with programs_of(checkout) as programs:
                for title, value in measure(programs):
                    samples[title][column].append(value)
    table = [["median", options.release.name, "this checkout", "ratio"]]
    figures = {}
    for title, row in samples.items():
        before, this = median(row["before"]), median(row["this"])
        table.append([title, f"{before:.2f}", f"{this:.2f}", f"{this / before:.2f}"])
        figures[title] = {**row, "ratio": this / before}
    print(markdown_table(table))
    hand_over(figures)


if __name__ == "__main__":
    main()
