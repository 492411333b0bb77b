"""Rates and keys, judged by the processes that the hosts have started and by the variables that these got."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

from tests.sim.nodes.control.log_model import Grant
from tests.sim.nodes.guardian import AttemptRecord

Violations = Iterator[tuple[str, str]]
#: The log has whole milliseconds.
ROUNDING_S = 0.001


def check_rates(
    ran: Sequence[AttemptRecord], grants: Mapping[int, Grant], skew_s: float, tally: Counter[str]
) -> Violations:
    """No period has more starts than the rate under which the last of them was granted.

    `skew_s`: how far the clocks of the leaders differ. They measure the period, so it can be that much shorter.
    """
    by_pool: dict[str, list[AttemptRecord]] = defaultdict(list)
    for one in sorted(ran, key=lambda one: one.token):
        pool, limits = grants[one.token].job.pool, grants[one.token].limits
        if limits is None or limits.rate is None:
            continue
        by_pool[pool].append(one)
        period_s = limits.rate.period_ms / 1000 - skew_s - ROUNDING_S
        near = [e for e in by_pool[pool] if e.token > limits.since_index and abs(e.start_s - one.start_s) < period_s]
        periods = ([e for e in near if 0 <= e.start_s - first.start_s < period_s] for first in near)
        fullest = max((starts for starts in periods if one in starts), key=len, default=[])
        tally["full_periods"] += len(fullest) == limits.rate.count
        if len(fullest) > limits.rate.count:
            starts = ", ".join(f"{each.run_id} (token {each.token}) at {each.start_s:.3f}s" for each in fullest)
            yield "rate exceeded", f"pool {pool} has {limits.rate}, but started {starts}"


def check_keys(ran: Sequence[AttemptRecord], grants: Mapping[int, Grant], tally: Counter[str]) -> Violations:
    """Attempts with the same lock and value, or with items of one group, are never alive together."""
    holders: dict[tuple[str, ...], list[AttemptRecord]] = defaultdict(list)
    for one in ran:
        job = grants[one.token].job
        if job.lock:
            value = [one.variables[f"PEERCRON_PARAM_{job.lock_per.upper()}"]] if job.lock_per else []
            holders["lock", job.lock, *value].append(one)
        if group := json.loads(one.variables.get("PEERCRON_ITEM", "{}")).get("group"):
            holders["group", job.queue, group].append(one)
    for key, attempts in holders.items():
        for earlier, later in pairwise(attempts):
            tally[f"{key[0]}_handovers"] += 1
            if later.start_s < earlier.end_s:
                yield "key held twice", f"{key}: {earlier} was alive when {later} started"
            if key[0] == "group" and item_id(later) < item_id(earlier):
                yield "group out of order", f"{key}: item {item_id(later)} started after item {item_id(earlier)}"


def item_id(ran: AttemptRecord) -> int:
    return int(ran.variables.get("PEERCRON_ITEM_ID", 0))
