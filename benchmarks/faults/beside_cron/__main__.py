"""Runs the same jobs under cron and under peercron with default settings, and gives both the same troubles.

    python -m benchmarks.faults.beside_cron                          # about 24 minutes
    python -m benchmarks.faults.beside_cron --python OLD/bin/python  # the release in that environment

All set-ups run side by side. Their jobs are due each minute, and each minute has one trouble. The exit status is 0 if
peercron has finished each run that cron has finished, and has started none twice.

Each set-up has 30 jobs, which sleep for 0.5 to 20 s and write their own starts and ends to a file. They use neither
syncs nor the network, so slow syncs and the cut cost cron nothing. Each set-up has a cron on a further host. A trouble
hits that host and one of peercron together:

    one-node                              that node
    follower-of-three, leader-of-three    that one of three nodes
    worker, voter-of-a-worker             a worker that runs the jobs, or its only voter
    application, application-on-three     any host of an application that has the jobs as coroutines

`--seed` decides the order of the troubles, their lengths, and their moments: up to 12 s after the slot, and in half of
the cases from 0.5 s before it to 1 s after it.

    short-pauses    SIGSTOP to all processes of the host, three times for 0.5 to 3 s
    long-pause      the same, once for 3 to 20 s
    slow-syncs      a preloaded library delays `fsync` and `fdatasync`: by 0.3 to 1 s for 8 s, and by 1 to 5 s for 8 s
    cut             a bridge drops the host's packets for 10 s
    cpu-limit       the host shares a cgroup of 0.1 cores with six busy loops for 20 s
    no-bytes        another program takes all free space of the host's ext4 for 15 s; no-inodes: all free inodes
    no-bytes-long   the same for five minutes; also no-inodes-long. On one node, a job of each scheduler then ends it
    busy loops      they compete with each process of all hosts, in the whole last minute

A host is a network namespace with a small disk. cron also has a mount namespace, which hides the machine's crontabs.
Its spool and /tmp are not on that disk, so a full one costs cron nothing. The slots of the set-ups are 3 s apart, so
that they do not all start at once. The library shifts cron's clock for that.

It needs root, Debian's cron, iproute2, a C compiler, loop devices, and cgroups with the controller `cpu`.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import Final

from benchmarks.faults.beside_cron.hosts import Machine, busy_loops, cgroup
from benchmarks.faults.beside_cron.records import Comparison
from benchmarks.faults.beside_cron.sites import SET_UPS, Site
from benchmarks.faults.beside_cron.troubles import LONG_MINUTES, LONG_TROUBLES, TROUBLES
from benchmarks.support.cluster import THIS_CHECKOUT, BenchmarkFailed, temporary_folder
from benchmarks.support.report import hand_over, markdown_table
from tests.e2e import netns

JOBS: Final = 30
JOB_S_MAX: Final = 20.0
#: The host of a trouble is chosen this long before the slot.
AHEAD_S: Final = 3.0
BUSY_S: Final = 60.0
#: The runs must have ended this long after the last slot.
END_S: Final = 120.0


@dataclass(frozen=True, slots=True)
class Minute:
    site: Site
    slot_s: int
    trouble: str
    details: str


def _sleep_until(when_s: float) -> None:
    time.sleep(max(0.0, when_s - time.time()))


def _disturb(site: Site, slot_s: int, trouble: str, rng: Random) -> Minute:
    _sleep_until(slot_s - AHEAD_S)
    host = site.victim(rng)
    # Half of the troubles come while the runs are being granted and started.
    _sleep_until(slot_s + rng.choice([rng.uniform(-0.5, 1), rng.uniform(1, 12)]))
    after_s = time.time() - slot_s
    return Minute(site, slot_s, trouble, f"{host.name} at {after_s:+.1f} s: {TROUBLES[trouble](site, host, rng)}")


def _run_minutes(sites: list[Site], machine: Machine, options: argparse.Namespace) -> list[Minute]:
    rngs = [Random(f"{options.seed} {site.name}") for site in sites]
    short = [name for name in options.troubles if name not in LONG_TROUBLES]
    long = [name for name in options.troubles if name in LONG_TROUBLES]
    orders = [[*rng.sample(short, len(short)), *rng.sample(long, len(long))] for rng in rngs]
    minutes: list[Minute] = []
    with ThreadPoolExecutor(len(sites)) as threads:
        list(threads.map(Site.start, sites))
        slot_s = int(time.time() + AHEAD_S) // 60 * 60
        for troubles in zip(*orders, strict=True):
            count, slots_s = LONG_MINUTES if troubles[0] in long else 1, [slot_s + 60 + site.second for site in sites]
            for minute in threads.map(_disturb, sites, slots_s, troubles, rngs):
                print(_title(minute), file=sys.stderr)
                minutes += [replace(minute, slot_s=minute.slot_s + 60 * later) for later in range(count)]
            slot_s += 60 * count
    if options.busy_loops:
        slot_s += 60
        _sleep_until(slot_s - Random(options.seed).uniform(0, 5))
        with busy_loops(options.busy_loops, machine.group):
            time.sleep(BUSY_S)
        minutes += [Minute(site, slot_s + site.second, "busy-loops", str(options.busy_loops)) for site in sites]
    return minutes


def _wait_for_ends(minutes: list[Minute]) -> None:
    """Wait until cron has finished all runs, and peercron can start none of them again."""
    for site, last_s in {minute.site: minute.slot_s for minute in minutes}.items():
        while True:
            is_live, last = site.has_live_runs(last_s), site.compare(last_s)
            is_complete = len(last.finished_by_cron) == JOBS and not last.unfinished
            if (is_complete and not is_live) or time.time() > last_s + END_S:
                break
            time.sleep(2)
        if is_live:
            raise BenchmarkFailed(f"{site.name} still has live runs {END_S:g} s after the last slot")
        for host in site.hosts:
            host.check()


def _title(minute: Minute) -> str:
    at = time.strftime("%H:%M", time.gmtime(minute.slot_s))
    return f"{at} {minute.site.name}, {minute.trouble} ({minute.details})"


def _totals(found: list[Comparison]) -> dict[str, float]:
    counts = {n: sum(len(getattr(each, n)) for each in found) for n in ("finished_by_cron", "unfinished", "repeated")}
    return counts | {
        f"latest_{name}_s": max((run.starts_s[0] for each in found for run in getattr(each, name).values()), default=0)
        for name in ("cron", "peercron")
    }


def _row(title: str, found: list[Comparison]) -> list[str]:
    *counts, cron_s, peercron_s = _totals(found).values()
    return [title, *map(str, counts), f"{cron_s:.1f} / {peercron_s:.1f}"]


def _report(minutes: list[Minute]) -> bool:
    """Print the tables. Returns whether peercron has done no worse than cron."""
    found = {minute: minute.site.compare(minute.slot_s) for minute in minutes}
    head = ["cron finished", "of these, peercron did not", "started twice", "latest start, s: cron / peercron"]
    for title, key in (("set-up", lambda minute: minute.site.name), ("trouble", lambda minute: minute.trouble)):
        rows = [_row(name, [found[m] for m in minutes if key(m) == name]) for name in sorted(set(map(key, minutes)))]
        print(markdown_table([[title, *head], *rows, _row("all", list(found.values()))]), end="\n\n")
    faults = [
        f"{_title(minute)}: {what}: {' '.join(jobs)}"
        for minute, each in found.items()
        for what, jobs in (("not finished", each.unfinished), ("started twice", each.repeated))
        if jobs
    ]
    faults += [f"{_title(m)}: cron has finished nothing to compare" for m in minutes if not found[m].finished_by_cron]
    print("\n".join(faults) or "peercron has finished each run that cron has finished, and has started none twice")
    return not faults


def _measure(folder: Path, options: argparse.Namespace) -> None:
    library, rng = folder / "preload.so", Random(options.seed)
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("preload.c")], check=True)
    lengths_s = [round(rng.uniform(0.5, JOB_S_MAX), 1) for _ in range(JOBS)]
    python, checkout = (str(options.python.absolute()), None) if options.python else (sys.executable, THIS_CHECKOUT)
    with cgroup("all") as group, ExitStack() as stack:
        machine = Machine(cron=options.cron, python=python, checkout=checkout, library=library, group=group)
        sites = [stack.enter_context(closing(Site(n, folder / n, machine, lengths_s))) for n in options.set_ups]
        minutes = _run_minutes(sites, machine, options)
        try:
            _wait_for_ends(minutes)
        finally:
            has_passed = _report(minutes)
    hand_over([{"set_up": m.site.name, "trouble": m.trouble} | _totals([m.site.compare(m.slot_s)]) for m in minutes])
    if not has_passed:
        raise BenchmarkFailed("the comparison has failed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--python", type=Path, help="the interpreter of an environment with another release")
    parser.add_argument("--cron", type=os.path.abspath, default="/usr/sbin/cron", help="its program (/usr/sbin/cron)")
    parser.add_argument("--seed", type=int, default=1, help="decides the jobs, and the troubles with their moments (1)")
    parser.add_argument("--set-ups", nargs="+", choices=SET_UPS, default=list(SET_UPS))
    parser.add_argument("--troubles", nargs="*", choices=TROUBLES, default=list(TROUBLES))
    parser.add_argument("--busy-loops", type=int, default=60, metavar="N", help="in a last minute; 0: none (60)")
    parser.add_argument("--keep", action="store_true", help="keep records and logs, as after a failure")
    options = parser.parse_args()
    if missing := [name for name in (options.cron, "cc", "ip", "unshare", "mkfs.ext4") if not shutil.which(name)]:
        parser.error(f"needs {', '.join(missing)}")
    if reason := netns.unavailable_reason():
        parser.error(reason)
    if not options.troubles and not options.busy_loops:
        parser.error("needs a trouble or busy loops")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that no host is left behind
    try:
        with temporary_folder(options.keep) as folder:
            print(f"records and logs: {folder}", file=sys.stderr)
            _measure(folder, options)
    except BenchmarkFailed as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
