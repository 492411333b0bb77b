"""A short run of the chaos program: clients and jobs use five nodes while nodes are cut off, killed and stopped."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.chaos import Chaos
from tests.e2e.netns import unavailable_reason

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason()),
    pytest.mark.timeout(240),
]


def test_histories_are_linearizable_under_partitions_kills_and_stops(tmp_path: Path) -> None:
    report = Chaos(tmp_path, nodes=5, seed=20261124, kills=True, stops=True).run(14)
    assert report.good, str(report)
    assert report.faults.total() >= 2
    assert min(len(log) for log in report.history.logs.values()) > 100
    assert report.ledgers.attempts > 20
