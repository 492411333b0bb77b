"""Long-lived objects are excluded from garbage collection. Garbage among new objects is still found."""

from __future__ import annotations

import gc
import weakref
from collections.abc import Iterator

import pytest

from peercron.daemon.python_gc import SLOW_S, GcTuning, gc_paused


class Cycle:
    """An object that refers to itself, so that only the garbage collector frees it."""

    def __init__(self) -> None:
        self.me = self


@pytest.fixture(scope="module", autouse=True)
def _freeze_again() -> Iterator[None]:
    """Otherwise each full collection would walk all modules, and stall a later test."""
    yield
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def _restore_thresholds() -> Iterator[None]:
    before = gc.get_threshold()
    yield
    gc.set_threshold(*before)
    gc.unfreeze()


def test_objects_created_during_a_pause_are_frozen() -> None:
    with gc_paused():
        assert not gc.isenabled()
        made = [[n] for n in range(1_000)]
    assert gc.isenabled()
    assert not any(each is made for each in gc.get_objects())


def test_the_collector_runs_again_after_an_error() -> None:
    with pytest.raises(ValueError, match="unreadable"), gc_paused():
        raise ValueError("unreadable")
    assert gc.isenabled()


@pytest.mark.parametrize(("took_s", "frozen"), [(2 * SLOW_S, True), (SLOW_S / 2, False)])
def test_objects_that_make_a_collection_slow_are_frozen(took_s: float, frozen: bool) -> None:
    now_s = iter(n * took_s for n in range(100))
    tuning = GcTuning(lambda: next(now_s))
    tuning.start()
    try:
        stays = [[n] for n in range(10)]
        gc.collect()
        assert any(each is stays for each in gc.get_objects()) is not frozen
    finally:
        tuning.stop()
    assert tuning._on_collection not in gc.callbacks


def test_garbage_among_new_objects_is_found() -> None:
    tuning = GcTuning()
    tuning.start()
    try:
        left = weakref.ref(Cycle())
        gc.collect()
        assert left() is None
    finally:
        tuning.stop()
