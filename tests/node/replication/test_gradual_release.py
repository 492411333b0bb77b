"""Replaced tables are freed over several turns of the event loop, and stay whole for their readers."""

from __future__ import annotations

import asyncio
from weakref import WeakSet

from peercron.node.replication.gradual_release import ROWS_PER_TURN, release_gradually

ROWS = 3 * ROWS_PER_TURN


class Row:
    pass


async def test_a_turn_frees_only_some_rows_and_all_are_freed_in_the_end() -> None:
    held = [{n: Row() for n in range(ROWS)}, {"inner": {n: Row() for n in range(ROWS)}}]
    alive = WeakSet([*held[0].values(), *held[1]["inner"].values()])
    release_gradually(held)
    for _ in range(20):
        before = len(alive)
        await asyncio.sleep(0)
        assert before - len(alive) <= ROWS_PER_TURN
    assert not alive


async def test_a_table_stays_whole_for_its_reader() -> None:
    table = {"inner": {1: "a"}}
    held = [table]
    release_gradually(held)
    await asyncio.sleep(0)
    assert (held, table) == ([], {"inner": {1: "a"}})
