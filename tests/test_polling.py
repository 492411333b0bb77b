"""If `until` times out, its error names the condition."""

from __future__ import annotations

import asyncio

import pytest

from tests.polling import until, until_idle


async def test_a_timeout_names_the_condition_and_its_last_value() -> None:
    seen: list[int] = []
    with pytest.raises(TimeoutError, match=r"still \[\] after 0.01 s: .*until\(lambda: seen, 0.01\)"):
        await until(lambda: seen, 0.01)


async def test_the_result_of_the_condition_is_returned() -> None:
    results = iter([0, None, 3])
    assert await until(lambda: next(results)) == 3


async def test_the_loop_is_idle_only_after_the_last_turn_of_a_task() -> None:
    async def work() -> None:
        for _ in range(50):
            await asyncio.sleep(0)

    task = asyncio.create_task(work())
    await until_idle()
    assert task.done()
