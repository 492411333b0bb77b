"""Periodic duties share one tick, never come late, and do not depend on each other."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from itertools import pairwise

import pytest

from peercron.system.periodic import EARLY_S, TICK_S, pause, repeating, tick_within
from tests.manual_time_loop import run_in_manual_time


def noting(instants: list[float], takes_s: float = 0.0) -> Callable[[], Awaitable[None]]:
    async def action() -> None:
        instants.append(asyncio.get_running_loop().time())
        await asyncio.sleep(takes_s)

    return action


def test_duties_that_start_at_any_time_share_the_ticks_and_keep_their_intervals() -> None:
    async def scenario() -> None:
        calls: dict[float, list[float]] = {1: [], 2: [], 5: [], 10: []}
        async with AsyncExitStack() as stack:
            for every_s, instants in calls.items():
                await stack.enter_async_context(repeating(noting(instants, takes_s=0.01), every_s))
                await asyncio.sleep(0.3)
            await asyncio.sleep(59.3)
        assert len({round(instant, 6) for instants in calls.values() for instant in instants}) == 60
        for every_s, instants in calls.items():
            assert {round(later - earlier, 6) for earlier, later in pairwise(instants)} == {every_s}

    run_in_manual_time(scenario())


def test_a_pause_never_lasts_longer_than_asked_and_at_most_a_tick_less() -> None:
    async def scenario() -> None:
        rng, now_s = random.Random(1), asyncio.get_running_loop().time
        for _ in range(500):
            await asyncio.sleep(rng.random())
            began_s, longest_s = now_s(), rng.choice([0, 0.25, 1, 2, 2.5, 600])
            await pause(longest_s)
            assert longest_s - TICK_S < now_s() - began_s <= longest_s + EARLY_S

    run_in_manual_time(scenario())


def test_a_duty_whose_timer_has_fired_early_does_not_get_the_same_tick_again() -> None:
    async def scenario() -> None:
        first_s = tick_within()
        await asyncio.sleep(TICK_S - EARLY_S / 2)
        assert tick_within() == first_s + TICK_S

    run_in_manual_time(scenario())


def test_an_event_ends_a_pause_at_once() -> None:
    async def scenario() -> None:
        loop, event = asyncio.get_running_loop(), asyncio.Event()
        loop.call_later(2.5, event.set)
        await pause(2, unless=event.wait)
        assert loop.time() == 2
        await pause(2, unless=event.wait)
        assert loop.time() == 2.5

    run_in_manual_time(scenario())


def test_a_duty_that_fails_or_hangs_stops_no_other(caplog: pytest.LogCaptureFixture) -> None:
    async def fail() -> None:
        raise ZeroDivisionError

    async def scenario() -> None:
        calls: list[float] = []
        async with repeating(fail, 1), repeating(asyncio.Event().wait, 1), repeating(noting(calls), 1):
            await asyncio.sleep(3.5)
        assert calls == [1, 2, 3]

    run_in_manual_time(scenario())
    assert [record.message for record in caplog.records] == ["background_action_failed"] * 3
