"""A job with a condition runs once per crossing of its threshold, while leaders are killed or replaced."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from tests.e2e.condition_triggers_under_leader_changes import count_crossings, run, values_with_crossings
from tests.e2e.processes import cluster_in

pytestmark = pytest.mark.timeout(120)


def test_the_values_cross_the_threshold_the_requested_number_of_times() -> None:
    for seed in range(20):
        values = list(values_with_crossings(random.Random(seed), 1_000, 37))
        assert (len(values), count_crossings(values)) == (1_000, 37)


async def test_each_crossing_triggers_one_run_while_leaders_change(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        report = await run(cluster, writes=160, crossings=15, changes=2, seed=4)
    assert report.good, str(report)
    assert (report.writes, report.runs, report.kills, len(report.leaders)) == (160, 15, 1, 3)
