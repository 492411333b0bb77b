"""The troubles of an ordinary day start no run twice, and each check of that work uncovers a broken rule."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import patch

import pytest

from tests.sim.nodes.days.course import UPGRADE_EVERY, DaysWork
from tests.sim.nodes.run import plan_of, run

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
SEEDS, QUICK_SEEDS = 500, 3
MUTANT_SEEDS = 40


def simulate(seed, *troubles, members=None):
    return run(replace(plan_of(seed, seconds=DaysWork.seconds, members=members, work="days"), families=troubles))


@pytest.mark.parametrize(
    "seed", [seed if seed < QUICK_SEEDS else pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(SEEDS)]
)
def test_the_cluster_gets_through_an_ordinary_day(seed) -> None:
    result = simulate(seed)
    assert result.findings == []
    assert result.faults > 0


def test_a_day_with_both_releases_has_an_upgrade_and_is_repeatable() -> None:
    first, again = (simulate(UPGRADE_EVERY - 1, "stall_host", members=3) for _ in range(2))
    assert (first.findings, first.trace) == ([], again.trace)
    assert all(first.tally[each] for each in ("troubles_with_both_releases", "upgrades"))


#: Name -> the rule and its broken form, the trouble and the number of members that uncover it, and the violation.
MUTANTS = {
    "has no default patience": ("core.reconciler.lost_after.DEFAULT_MS", 0, "stall_host", 3, "run started twice"),
    "counts a lease when alone": (
        "node.member_sessions.NodeSessions._needs_no_lease",
        lambda _: False,
        "stall_host",
        1,
        "run started twice",
    ),
    "frees a granted attempt": (
        "core.apply.disconnected_attempts._may_have_started",
        lambda *_: False,
        "cut",
        3,
        "lost while alive",
    ),
    "overlooks a time that is ahead": (
        "consensus.clock_offsets.ClockOffsets.time_ahead_ms",
        lambda *_: 0,
        "jump_most_clocks",
        1,
        "healthy without planning",
    ),
}
QUICK_MUTANTS = ("has no default patience", "overlooks a time that is ahead")


@pytest.mark.parametrize(
    "name", [name if name in QUICK_MUTANTS else pytest.param(name, marks=pytest.mark.exhaustive) for name in MUTANTS]
)
def test_the_checks_uncover_a_broken_rule(name) -> None:
    rule, broken, trouble, members, violation = MUTANTS[name]
    with patch(f"peercron.{rule}", broken):
        results = (simulate(UPGRADE_EVERY * number, trouble, members=members) for number in range(MUTANT_SEEDS))
        found = next((each for each in results if violation in {finding.kind for finding in each.findings}), None)
    assert found is not None
    assert simulate(found.seed, trouble, members=members).findings == []
