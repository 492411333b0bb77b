"""A coroutine that blocks the event loop is reported. After that, only a longer block is reported."""

from __future__ import annotations

import asyncio

import pytest

from peercron.clock import ManualClock
from peercron.embedded import job_runs
from peercron.embedded.job_runs import BLOCK_MS, Watched


async def test_only_steps_that_block_the_loop_longer_than_before_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, reports = ManualClock(), list[int]()
    monkeypatch.setattr(job_runs, "SystemClock", lambda: clock)

    async def busy() -> str:
        for step_ms in (BLOCK_MS, 300, 200, 400):
            clock.advance(step_ms / 1000)
            await asyncio.sleep(0)
        return "done"

    assert await Watched(busy(), reports.append) == "done"
    assert reports == [300, 400]


async def test_a_watched_coroutine_can_handle_its_cancellation() -> None:
    async def waits() -> str:
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            await asyncio.sleep(0)
        return "cleaned up"

    async def watched() -> str:
        return await Watched(waits(), lambda _: None)

    task = asyncio.create_task(watched())
    await asyncio.sleep(0)
    task.cancel()
    assert await task == "cleaned up"
