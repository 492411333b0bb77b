"""Accepted work is done with its input, or is a problem. `tests.accepted_work.model` has the rules."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.accepted_work.mutants import MUTANTS
from tests.accepted_work.story import SOURCES, play
from tests.repairs.model import Broken

SEEDS, ALL_SEEDS = range(60), range(1_000)
#: The first seeds must reach all of these.
SITUATIONS = {
    *(f"{source} {kind}" for source in SOURCES for kind in ("alone", "begins a flow")),
    *(f"{source} at its limit is accepted" for source in ("call", "item", "event", "webhook", "request")),
    *(f"{source} is refused as too large" for source in ("call", "item", "event", "webhook", "request")),
    *(f"{source} is refused as busy" for source in ("event", "webhook", "request")),
    *(f"undone work of {source} is a problem" for source in ("call", "item", "event", "webhook", "file")),
    *(f"repair: {kind}" for kind in ("retry_run", "retry_flow", "replay_queue")),
    *("pause a first job", "pause a step", "pause the cluster", "the leader changes"),
    *("a stop ends an attempt", "a file comes during a run"),
}


def test_the_first_stories_keep_the_rules_and_reach_all_situations() -> None:
    seen = sum((play(seed) for seed in SEEDS), Counter())
    assert SITUATIONS - seen.keys() == set()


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
