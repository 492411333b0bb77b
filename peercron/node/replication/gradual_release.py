"""Frees large tables in short steps. Python frees all rows of a table at once, which would block the event loop."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from peercron.core.apply.restores.snapshot_restore import taken
from peercron.core.cluster_state import ClusterState

#: Number of rows that one turn of the event loop frees.
ROWS_PER_TURN: Final = 2_000


def replaceable_tables(state: ClusterState) -> list[Any]:
    """Return what a restore replaces in this state."""
    return [*(getattr(state, name) for name in taken()), state.queue_indexes, state.key_orders]


def release_gradually(held: list[Any]) -> None:
    """Empty this list of tables and rows during the next turns of the running event loop.

    No table is changed, because a request or a snapshot may still read it. Its rows only move to the list, which keeps
    them alive when the table is dropped.
    """
    asyncio.get_running_loop().call_soon(_release_some, held)


def _release_some(held: list[Any]) -> None:
    left = ROWS_PER_TURN
    while held and left > 0:
        last = held.pop()
        left -= 1
        if isinstance(last, dict):
            held += last.keys()
            held += last.values()
        if isinstance(last, dict | tuple):
            left -= len(last)
    if held:
        release_gradually(held)
