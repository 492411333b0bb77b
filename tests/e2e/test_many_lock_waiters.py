"""A short run of many_lock_waiters: clients of three nodes get the lock in the order of its queue."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.many_lock_waiters import run
from tests.e2e.processes import cluster_in

pytestmark = pytest.mark.timeout(120)


async def test_waiters_at_three_nodes_get_the_lock_in_the_order_of_the_queue(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=["--profile", "wan"]) as cluster:  # a lease that grows would be a log entry
        report = await run(cluster, waiters=120, leaving=12, seconds=1.0)
    assert report.good, str(report)
    assert len(report.turns_ms) == 104
