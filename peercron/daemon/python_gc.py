"""Keeps Python's garbage collector from scanning a large state again and again.

The rows of the state are immutable and hold no reference cycles, so the collector finds garbage only among young
objects. A full collection takes longer the more objects there are, and stops the event loop. So long-lived objects are
frozen (`gc.freeze`), which excludes them from collections. This happens after the state was read from disk, when the
node has started, and after each slow collection.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from peercron.clock import thread_seconds

#: Arguments of `gc.set_threshold`. They limit a collection of the younger generations to a few milliseconds, and a
#: full collection to about 60,000 new objects. The first is above the number of objects that a node's HTTP calls in
#: progress hold, or each batch of calls would be scanned in vain.
THRESHOLDS: Final = (10_000, 1, 1)
#: The same while a node imports its modules.
IMPORT_THRESHOLDS: Final = (10_000, 1_000, 1_000)
#: If a full collection takes longer than this, it has scanned many long-lived objects, so they are frozen afterwards.
SLOW_S: Final = 0.004


@contextmanager
def gc_paused() -> Iterator[None]:
    """Pause the collector while many long-lived objects are created, and freeze them afterwards."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


@contextmanager
def few_collections() -> Iterator[None]:
    """Collect only young objects while modules are imported. Unlike `gc_paused`, this still frees most garbage."""
    before = gc.get_threshold()
    gc.set_threshold(*IMPORT_THRESHOLDS)
    try:
        yield
    finally:
        gc.set_threshold(*before)


class GcTuning:
    """Keeps garbage collections short between `start` and `stop`. Freezes all objects after a slow full collection."""

    def __init__(self, seconds: Callable[[], float] = thread_seconds) -> None:
        self._seconds = seconds
        self._started_s = 0.0
        self._thresholds_before = gc.get_threshold()

    def start(self) -> None:
        gc.freeze()
        gc.set_threshold(*THRESHOLDS)
        gc.callbacks.append(self._on_collection)

    def stop(self) -> None:
        gc.callbacks.remove(self._on_collection)
        gc.set_threshold(*self._thresholds_before)

    def _on_collection(self, phase: str, info: dict[str, int]) -> None:
        if info["generation"] < len(THRESHOLDS) - 1:
            return
        if phase == "start":
            self._started_s = self._seconds()
        elif self._seconds() - self._started_s > SLOW_S:
            gc.freeze()
