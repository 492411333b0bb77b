"""Fixtures of the simulator's tests."""

from __future__ import annotations

import gc

import pytest


@pytest.fixture(scope="module", autouse=True)
def _collect_dead_nodes(request):
    """Finalize the coroutines of killed nodes while their warnings are ignored, and not during another test."""
    yield
    if request.node.get_closest_marker("filterwarnings"):
        gc.collect()
