"""The troubles of an ordinary day start no run twice, and each check of that work uncovers a broken rule."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.consensus.clock_offsets import ClockOffsets
from peercron.core.apply.runs import disconnected_attempts
from peercron.core.reconciler import lost_after
from peercron.node.membership.member_sessions import NodeSessions
from tests.sim.nodes.days import scenes
from tests.sim.nodes.days.course import UPGRADE_EVERY, DaysWork
from tests.sim.nodes.mutants import Mutant, instead
from tests.sim.nodes.run import plan_of, run

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
SEEDS, QUICK_SEEDS = 500, 3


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


MUTANTS = {
    "has no default patience": Mutant(
        instead(lost_after, "DEFAULT_MS", 0), scenes.a_busy_host_stalls, "run started twice"
    ),
    "counts a lease when alone": Mutant(
        instead(NodeSessions, "_needs_no_lease", lambda _: False), scenes.a_lone_host_sleeps, "run started twice"
    ),
    "frees a granted attempt": Mutant(
        instead(disconnected_attempts, "_is_worth_a_wait", lambda *_: False),
        scenes.a_host_is_cut_off_as_its_attempt_starts,
        "lost while alive",
    ),
    "overlooks a time that is ahead": Mutant(
        instead(ClockOffsets, "time_ahead_ms", lambda *_: 0),
        scenes.a_clock_jumps_and_returns,
        "healthy without planning",
    ),
}


@pytest.mark.usefixtures("any_seed")
@pytest.mark.parametrize("name", MUTANTS)
def test_a_scene_ends_well_unless_its_rule_is_broken(name: str) -> None:
    broken, scene, violation = MUTANTS[name]
    assert scene().violations() == set()
    with broken():
        assert violation in scene().violations()
