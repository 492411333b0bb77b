"""The tables of the state and of the planner have size limits, so they stop growing.

`_small_bounds` lowers the limits, so that a few simulated minutes are enough to reach them.
`benchmarks/scale/memory_growth.py` uses the real limits.
"""

from __future__ import annotations

from typing import Any

import pytest

from benchmarks.scale.memory_growth import SimulatedCluster, grown
from peercron.core import apply
from peercron.core.apply.runs import runs
from peercron.core.apply.slots import ledger
from peercron.core.planner import planner
from peercron.core.queries.runs import lookups as run_queries
from tests.core.invariants import violations

JOBS, FEW_JOBS = 60, 20
BOUNDS = {
    "RUNS_KEPT_PER_JOB": (ledger, 4),
    "LEDGER_KEPT_PER_JOB": (ledger, 12),
    "DELETED_JOBS_KEPT": (ledger, 6),
}


@pytest.fixture(autouse=True)
def _small_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, (module, most) in BOUNDS.items():
        monkeypatch.setattr(module, name, most)
    for module in (run_queries, runs):
        monkeypatch.setattr(module, "RECENT_RUNS_KEPT", 50)


def sizes_by_minute(minutes: int, jobs: int = JOBS) -> list[dict[str, int]]:
    cluster, sizes = SimulatedCluster(jobs), []
    for _ in range(minutes):
        for _ in range(60):
            cluster.pass_second()
        sizes.append(cluster.sizes())
    return sizes


def test_tables_stop_growing_during_an_hour_of_runs() -> None:
    sizes = sizes_by_minute(60)
    assert sizes[-1]["index"] == 1
    assert sizes[-1]["ledger"] > 10 * JOBS, "the limits must be reached"
    assert grown(sizes) == {}


def do_nothing(_: Any, *__: Any) -> None:
    return None


#: Table -> (module, name, replacement that removes the limit).
BROKEN: dict[str, tuple[Any, str, Any]] = {
    "ledger": (ledger, "LEDGER_KEPT_PER_JOB", 10_000),
    "ended_runs": (ledger, "RUNS_KEPT_PER_JOB", 10_000),
    "deleted_jobs": (ledger, "drop_oldest_deleted_jobs", do_nothing),
    "results": (apply, "_raise_floor", do_nothing),
    "recent_runs": (runs, "RECENT_RUNS_KEPT", 10_000),
}


def test_these_tables_do_not_grow_with_their_limits() -> None:
    assert BROKEN.keys().isdisjoint(grown(sizes_by_minute(24, FEW_JOBS)))


@pytest.mark.parametrize("table", BROKEN)
def test_a_table_without_a_limit_is_noticed(table: str, monkeypatch: pytest.MonkeyPatch) -> None:
    where, name, instead = BROKEN[table]
    monkeypatch.setattr(where, name, instead)
    assert table in grown(sizes_by_minute(24, FEW_JOBS))


def test_the_simulated_cluster_keeps_the_invariants(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.undo()
    monkeypatch.setattr(planner, "JOBS_SEEN_PER_PLAN_MAX", 3)
    cluster = SimulatedCluster(jobs=24, seed=2)
    for second in range(240):
        cluster.pass_second()
        if second % 10 == 0:
            assert violations(cluster.state) == []
