"""An idle cluster writes nothing. `python -m tests.e2e.idle_cost` also measures CPU time."""

from __future__ import annotations

from pathlib import Path

from tests.e2e.idle_cost import measure
from tests.e2e.processes import cluster_in


def test_an_idle_cluster_writes_nothing(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        assert {cost.name: cost.changed for cost in measure(cluster, seconds=4)} == {"n1": (), "n2": (), "n3": ()}
