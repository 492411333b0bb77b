"""Measures what the backlog of one group costs: the wait of a call of another group, and the time for each start.

    python -m benchmarks.applications.group_backlog

An application and its node work through the calls of one group as fast as they can. The processor time is that of all
their processes. While they go on, calls of other groups are timed from `enqueue` to the first line of the function.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir
from typing import Final

from benchmarks.applications.called_in_groups import sync_account
from benchmarks.applications.programs import Programs, adopt_orphans, processes, wait_until
from benchmarks.support.cluster import BenchmarkFailed, free_peers, temporary_folder
from benchmarks.support.process_usage import cpu_s
from benchmarks.support.report import markdown_table
from peercron.client.node_directory import DEFAULT_FOLDER, read_record

#: So many starts of the large group are measured, after as many to warm up.
STARTS: Final = 300
OTHER_CALLS: Final = 50
#: Further calls, so that the backlog stays above its size while the other calls are timed.
SPARE_CALLS: Final = 400
RESULT_S: Final = 60


def used_s() -> float:
    return sum(map(cpu_s, processes()))


def measure(backlog: int) -> list[str]:
    """Return a row of the table."""
    gate, large = sync_account.using(group="large", delay="1d").enqueue_sync(), sync_account.using(group="large")
    with ThreadPoolExecutor(8) as threads:
        calls = sorted(threads.map(lambda _: large.enqueue_sync(), range(backlog + 2 * STARTS + SPARE_CALLS)))
    sync_account.cancel_sync(gate)
    first_s, before_s = calls[STARTS].result_sync(RESULT_S), used_s()
    last_s, after_s = calls[2 * STARTS].result_sync(RESULT_S), used_s()
    waits_ms = []
    for number in range(OTHER_CALLS):
        put_s = time.monotonic()
        waits_ms.append((sync_account.using(group=number).enqueue_sync().result_sync(RESULT_S) - put_s) * 1_000)
    if calls[-backlog].status_sync() != "queued":
        raise BenchmarkFailed(f"fewer than {backlog} calls were left at the end; raise SPARE_CALLS")
    starts = [call.result_sync(RESULT_S) for call in calls[: 2 * STARTS]]
    if starts != sorted(starts):
        raise BenchmarkFailed("the calls of the group have started out of order")
    waits = [f"{statistics.median(waits_ms):.1f}", f"{max(waits_ms):.1f}"]
    return [
        f"{backlog:,}",
        *waits,
        f"{(after_s - before_s) * 1_000 / STARTS:.2f}",
        f"{STARTS / (last_s - first_s):.0f}",
    ]


def trial(backlog: int) -> list[str]:
    with temporary_folder() as folder:
        programs = Programs(folder)
        try:
            programs.start("application", sys.executable, "-m", sync_account.__module__, free_peers(1)[0])
            wait_until(lambda: read_record(folder / DEFAULT_FOLDER)[1], "the node")
            with chdir(folder):
                return measure(backlog)
        finally:
            programs.end()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--backlogs", type=int, nargs="+", default=[1_000, 10_000], help="waiting calls of each row")
    options = parser.parse_args()
    adopt_orphans()
    os.environ.pop("PEERCRON_ADDR", None)  # it would send the calls to another cluster
    head = ["waiting calls", "other group, median ms", "longest, ms", "processor ms for each start", "starts a second"]
    print(markdown_table([head, *map(trial, options.backlogs)]))


if __name__ == "__main__":
    main()
