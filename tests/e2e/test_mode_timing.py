"""The modes "contend" and "parallel" keep their promised times on real nodes, even if a node is killed."""

from __future__ import annotations

import math
import statistics
from pathlib import Path

import pytest

from tests.e2e.mode_timing import (
    QUORUMS,
    TOGETHER_LOADED_MS,
    WHEN,
    add_contend_job,
    add_sync_job,
    kill_at_barrier,
    kill_holder,
    start_together,
)
from tests.e2e.processes import cluster_in

# A stopped node must be continued within its lease, and other tests could delay that.
pytestmark = pytest.mark.alone


def test_the_next_contender_starts_within_the_lease_and_a_second_after_the_holder_dies(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        add_contend_job(cluster)
        trials = [kill_holder(cluster) for _ in range(2)]
        print(*trials, sep="\n")
        assert not any(trial.wrong for trial in trials), trials


def test_synchronized_shards_start_together_and_the_quorum_decides_the_outcome(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=5) as cluster:
        add_sync_job(cluster)
        starts = [start_together(cluster, limit_ms=math.inf) for _ in range(5)]
        print(*starts, sep="\n")
        assert not any(trial.wrong for trial in starts), starts
        assert statistics.median(trial.measured for trial in starts) < TOGETHER_LOADED_MS
        trial = kill_at_barrier(cluster, "in", "majority")
        assert not trial.wrong, trial


def test_the_quorum_decides_the_outcome_when_a_node_dies_around_the_barrier(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=5) as cluster:
        trials = [kill_at_barrier(cluster, when, quorum) for when in WHEN for quorum in QUORUMS]
        print(*trials, sep="\n")
        assert not any(trial.wrong for trial in trials), trials
