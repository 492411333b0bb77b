"""The troubles. Each one hits a host of peercron and the host of cron together, and returns what it has drawn."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Final

from benchmarks.faults.beside_cron.hosts import Host
from benchmarks.faults.beside_cron.sites import Site
from tests.e2e import netns

CUT_S: Final = 10.0
#: Each of the two lengths of a slow sync holds for this long.
SLOW_S: Final = 8.0
LIMIT_S: Final = 20.0
#: A process gets as much time as in half a core beside 34 others, and several hosts fit into one machine.
LIMIT_CORES, LIMIT_LOOPS = 0.1, 6
FULL_S, LONG_FULL_S, FILL_EVERY_S = 15.0, 300.0, 3.0
#: The slots of a long trouble: the one at which it begins, five more, and that of the cleaning job.
LONG_MINUTES: Final = 7


def _pause(site: Site, host: Host, seconds: float) -> str:
    with host.paused(), site.cron.paused():
        time.sleep(seconds)
    return f"{seconds:.1f} s"


def short_pauses(site: Site, host: Host, rng: Random) -> str:
    drawn = []
    for _ in range(3):
        drawn.append(_pause(site, host, rng.uniform(0.5, 3)))
        time.sleep(rng.uniform(0.5, 3))
    return ", ".join(drawn)


def long_pause(site: Site, host: Host, rng: Random) -> str:
    return _pause(site, host, rng.choice([20, rng.uniform(3, 20)]))


def slow_syncs(site: Site, host: Host, rng: Random) -> str:
    drawn_s = rng.sample([rng.uniform(0.3, 1), rng.choice([5, rng.uniform(1, 5)])], 2)
    for seconds in drawn_s:
        with host.slow_syncs(seconds), site.cron.slow_syncs(seconds):
            time.sleep(SLOW_S)
    return ", then ".join(f"{seconds:.1f} s" for seconds in drawn_s)


def cut(site: Site, host: Host, _: Random) -> str:
    site.network.cut(netns.between([host.link, site.cron.link], site.network.hosts))
    time.sleep(CUT_S)
    site.network.heal()
    return f"{CUT_S:g} s"


def cpu_limit(site: Site, host: Host, _: Random) -> str:
    with host.limited(cores=LIMIT_CORES, loops=LIMIT_LOOPS), site.cron.limited(cores=LIMIT_CORES, loops=LIMIT_LOOPS):
        time.sleep(LIMIT_S)
    return f"{LIMIT_S:g} s"


def full_disk(lack: str, seconds: float, site: Site, host: Host, _: Random) -> str:
    """Take all free "bytes" or "inodes" again and again. After a long time, a single host must clean its own disk."""
    disks, end_s = (host.disk, site.cron.disk), time.monotonic() + seconds
    while (left_s := end_s - time.monotonic()) > 0:
        for disk in disks:
            disk.fill(lack)
        time.sleep(min(left_s, FILL_EVERY_S))
    if seconds == LONG_FULL_S and site.has_cleaning_job:
        return f"{seconds:g} s, and {site.await_cleaning():.0f} s until both cleaning jobs had run"
    for disk in disks:
        disk.free()
    return f"{seconds:g} s"


Trouble = Callable[[Site, Host, Random], str]
#: These last for LONG_MINUTES slots, and come after the others.
LONG_TROUBLES: Final[dict[str, Trouble]] = {
    f"no-{lack}-long": partial(full_disk, lack, LONG_FULL_S) for lack in ("bytes", "inodes")
}
TROUBLES: Final[dict[str, Trouble]] = {
    **{each.__name__.replace("_", "-"): each for each in (short_pauses, long_pause, slow_syncs, cut, cpu_limit)},
    **{f"no-{lack}": partial(full_disk, lack, FULL_S) for lack in ("bytes", "inodes")},
    **LONG_TROUBLES,
}
