"""A cluster that restores another cluster's snapshot stays above the fencing tokens that the snapshot does not know."""

from __future__ import annotations

import copy

import pytest

from peercron.core.commands.shared_state import PutKey
from peercron.core.limits import GENERATION_SHIFT, UNKNOWN_GENERATIONS
from tests.core.apply.restores.test_snapshot_restore import restored
from tests.core.builders import NOW, SECOND, cluster, done

#: In this millisecond, the time no longer fits into half a generation.
WRAP_MS = 4 << (GENERATION_SHIFT - 1)


def new_cluster_with(snapshot, at_ms):
    state = cluster(f"new-{at_ms}")
    state.now_ms = at_ms
    return restored(snapshot, state)


@pytest.mark.parametrize("restores", [1, 2, UNKNOWN_GENERATIONS])
def test_the_old_cluster_has_restored_the_snapshot_itself(restores):
    old = cluster("a")
    snapshot = copy.deepcopy(old)
    for _ in range(restores):
        restored(snapshot, old, force=True)
    assert old.generation == 1 + restores
    assert new_cluster_with(snapshot, NOW + SECOND).index > old.index


@pytest.mark.parametrize("at_ms", [NOW, WRAP_MS - SECOND // 2])
def test_another_new_cluster_has_restored_the_snapshot_before(at_ms):
    snapshot = cluster("a")
    first = new_cluster_with(snapshot, at_ms)
    for number in range(500):
        done(first, PutKey("default", "k", b"1"), at_ms + number)
    second = new_cluster_with(snapshot, at_ms + SECOND)
    assert second.index > first.index
    assert second.index >> GENERATION_SHIFT == second.generation - 1


def test_a_cluster_that_restores_such_snapshots_regularly_uses_one_generation_each():
    snapshot = cluster("a")
    copy_for_tests = new_cluster_with(snapshot, NOW)
    before = copy_for_tests.generation
    assert restored(snapshot, copy_for_tests, force=True).generation == before + 1


def test_at_level_6_the_next_generation_begins(monkeypatch):
    monkeypatch.setattr("tests.core.builders.LEVEL", 6)
    snapshot, state = cluster("a"), cluster("p")
    assert (restored(snapshot, state).generation, state.index) == (2, 1 << GENERATION_SHIFT)


def test_a_thousand_moves_to_new_clusters_each_begin_a_generation():
    """A container without a volume restores its last snapshot at each start."""
    state = cluster("a")
    for move in range(1_000):
        before, state = state.generation, new_cluster_with(state, NOW + move * SECOND)
        assert state.generation > before, move
