"""Real voters and workers under an operator who makes everyday mistakes, and the mutants that he must uncover."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.operator.course import OperatorWork
from tests.sim.nodes.operator.mistakes import MISTAKES
from tests.sim.nodes.operator.mutants import MUTANTS
from tests.sim.nodes.operator.scenes import play
from tests.sim.nodes.run import plan_of, run

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
SEEDS = 300
#: These begin with a copied name, a removal, a recovery and a restore.
QUICK_SEEDS = (0, 8, 10, 11)


def simulate(seed, *mistakes):
    return run(replace(plan_of(seed, seconds=OperatorWork.seconds, work="operator"), families=mistakes))


@pytest.mark.parametrize(
    "seed", [seed if seed in QUICK_SEEDS else pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(SEEDS)]
)
def test_the_fleet_survives_the_mistakes_of_its_operator(seed) -> None:
    result = simulate(seed)
    assert result.findings == []
    assert result.tally[MISTAKES[seed % len(MISTAKES)].__name__] > 0
    assert result.attempts > 15


@pytest.mark.usefixtures("any_seed")
@pytest.mark.parametrize("name", MUTANTS)
def test_a_scene_ends_well_unless_its_rule_is_broken(name: str) -> None:
    broken, scene, violation = MUTANTS[name]
    assert play(scene) == set()
    with broken():
        assert violation in play(scene)


def test_the_same_seed_gives_the_same_history_also_when_nodes_join() -> None:
    assert simulate(1, "recover_from_survivor").trace == simulate(1, "recover_from_survivor").trace


def test_a_leader_whose_session_is_refused_does_not_fill_the_log_with_plans() -> None:
    scene = QuietCluster()
    scene.put_job()
    for host, name in zip(scene.cluster.up, ("n2", "n3", "n1"), strict=True):
        host.kill()
        host.node_name = name
        host.start()
    scene.run(10)
    before = scene.cluster.commit_index
    scene.run(10)
    assert scene.cluster.commit_index - before < 40  # each node asks for a session every two seconds
