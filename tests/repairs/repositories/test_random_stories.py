"""A revert undoes a commit, and `apply` hides nothing, whatever two teams do. `model` and `notes` have the rules.

Each team has a repository. A story draws commits, reverts, partial applies, prunes, renames, hot fixes, pauses by hand,
files without an owner, renamed owners, copied jobs and edited exports. Each `apply` goes through the real command line.
At the end all days are backfilled. Then each step must have succeeded once for each slot, each item must be done or
have had all its deliveries, and `report` must name no further repair.
"""

from __future__ import annotations

from collections import Counter

import pytest

from tests.repairs.model import Broken
from tests.repairs.repositories import scenes
from tests.repairs.repositories.mutants import MUTANTS
from tests.repairs.repositories.story import play

SEEDS, ALL_SEEDS = range(30), range(2_000)
#: The first seeds must reach all of these.
SITUATIONS = """
    revert, apply some files, prune, prune a live run, hot fix, a job returns with successes,
    a job returns with its pause, a pause ends with its key, a pause by hand meets paused = false,
    a foreign job is refused, a foreign calendar is refused, take over, only the owner changes, a file renames a job,
    moved_from names a job of the other owner, a repair has a new default, a repair has given params,
    a step inherits a default, a waiting slot is excluded, a join runs, a job takes an item, a rename is reverted,
    follow report: backfill, follow report: retry_run, follow report: retry_flow,
    apply without prune, a job of the owner needs --keep,
    a copied job stays, a renamed owner is reverted, an exported calendar is edited,
    advice: take over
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
    scenes.play(mutant.scene)
    with mutant.installed(), pytest.raises(Broken) as caught:
        scenes.play(mutant.scene)
    assert caught.value.statement == mutant.statement
