from __future__ import annotations

from peercron.clock import ManualClock
from peercron.overview.reused_results import RESULTS_MAX, REUSE_FACTOR, ReusedResults


async def test_only_an_expensive_result_is_reused_and_only_for_a_while() -> None:
    clock, numbers = ManualClock(), iter(range(9))
    results = ReusedResults(clock)

    async def compute(took_s: float) -> int:
        clock.advance(took_s)
        return next(numbers)

    assert [await results.get("cheap", lambda: compute(0.01)) for _ in range(2)] == [0, 1]
    assert [await results.get("expensive", lambda: compute(2)) for _ in range(2)] == [2, 2]
    clock.advance(2 * REUSE_FACTOR + 0.1)
    assert await results.get("expensive", lambda: compute(2)) == 3


async def test_the_cheap_results_of_many_teams_do_not_push_out_an_expensive_one() -> None:
    clock = ManualClock()
    results = ReusedResults(clock)

    async def compute(took_s: float) -> float:
        clock.advance(took_s)
        return took_s

    await results.get("expensive", lambda: compute(2))
    for team in range(2 * RESULTS_MAX):
        await results.get(team, lambda: compute(0))
    assert await results.get("expensive", lambda: compute(3)) == 2
