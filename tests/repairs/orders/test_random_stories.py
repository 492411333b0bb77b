"""Each order is shipped and billed once, whatever fails. `tests.repairs.orders.model` has the rules."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.repairs.model import Broken
from tests.repairs.orders.mutants import MUTANTS
from tests.repairs.orders.story import play

SEEDS, ALL_SEEDS = range(12), range(2_000)
#: The first seeds must reach all of these.
SITUATIONS = """
    a call begins a flow, an item begins a flow, a webhook begins a flow, a request with params begins a flow,
    three flows begin in one instant, split fails, ship fails, bill fails, overlap skips a step,
    many successes follow a failure, deploy, pause a step, retry a flow, retry the failed parts alone,
    cancel a repair, dismiss a flow, follow report: retry_flow
"""


def test_the_first_stories_keep_the_rules_and_reach_all_situations() -> None:
    seen = sum((play(seed) for seed in SEEDS), Counter())
    assert {each.strip() for each in SITUATIONS.split(",")} - seen.keys() == set()


@pytest.mark.parametrize("seed", [pytest.param(n, marks=pytest.mark.exhaustive) if n else n for n in ALL_SEEDS])
def test_a_story_keeps_the_rules(seed: int) -> None:
    play(seed)


@pytest.mark.parametrize("name", MUTANTS)
def test_the_model_notices_a_broken_rule(name: str) -> None:
    mutant = MUTANTS[name]
    mutant.scene()
    with mutant.installed(), pytest.raises(Broken) as caught:
        mutant.scene()
    assert caught.value.statement == mutant.statement
