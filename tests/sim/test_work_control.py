"""Rates, priorities, keys and parts keep their promises under faults, and each check uncovers a broken rule."""

from __future__ import annotations

import pytest

from tests.sim.nodes.control import scenes
from tests.sim.nodes.control.course import ControlWork
from tests.sim.nodes.control.mutants import MUTANTS
from tests.sim.nodes.run import plan_of, run

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
SEEDS, QUICK_SEEDS = 500, 3


def simulate(seed):
    return run(plan_of(seed, seconds=ControlWork.seconds, work="control"))


@pytest.mark.parametrize(
    "seed", [seed if seed < QUICK_SEEDS else pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(SEEDS)]
)
def test_work_stays_under_control_through_faults_edits_and_repairs(seed) -> None:
    result = simulate(seed)
    assert result.findings == []
    assert result.faults > 0
    assert result.attempts > 0


def test_the_same_seed_gives_the_same_history() -> None:
    assert simulate(1).trace == simulate(1).trace


@pytest.mark.parametrize("on_workers", [False, pytest.param(True, marks=pytest.mark.exhaustive)])
@pytest.mark.parametrize("kind", ["runs", "items", "parts"])
def test_a_backlog_on_healthy_nodes_reaches_nine_tenths_of_its_rate(kind: str, on_workers: bool) -> None:
    scene = scenes.a_backlog(kind, 6 * 14, on_workers=on_workers)
    assert scene.violations() == set()
    starts_s = [ran.start_s for ran in scene.cluster.ran]
    assert 5 * 14 / (starts_s[5 * 14] - starts_s[0]) >= 0.9 * 14


@pytest.mark.usefixtures("any_seed")
@pytest.mark.parametrize("scene", list(dict.fromkeys(mutant.scene for mutant in MUTANTS.values())))
def test_a_scene_ends_well(scene) -> None:
    assert scene().violations() == set()


@pytest.mark.usefixtures("any_seed")
@pytest.mark.parametrize("name", MUTANTS)
def test_a_broken_rule_is_found(name: str) -> None:
    broken, scene, violation = MUTANTS[name]
    with broken():
        assert violation in scene().violations()
