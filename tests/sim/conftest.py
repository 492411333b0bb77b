"""Fixtures of the simulator's tests."""

from __future__ import annotations

import gc

import pytest

from tests.sim.nodes import faultless_cluster

FURTHER_SEEDS = range(100, 110)


@pytest.fixture(
    params=[faultless_cluster.SEED, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in FURTHER_SEEDS)],
    ids="seed{}".format,
)
def any_seed(request, monkeypatch) -> int:
    """The seed of a fixed scene. Its result must not depend on it, because each new message shifts all dice."""
    monkeypatch.setattr(faultless_cluster, "SEED", request.param)
    return request.param


@pytest.fixture(scope="module", autouse=True)
def _collect_dead_nodes(request):
    """Finalize the coroutines of killed nodes while their warnings are ignored, and not during another test."""
    yield
    if request.node.get_closest_marker("filterwarnings"):
        gc.collect()
