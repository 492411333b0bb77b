"""Real voters and workers under an operator who makes everyday mistakes, and the mutants that he must uncover."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.operator.course import OperatorWork
from tests.sim.nodes.operator.mistakes import MISTAKES
from tests.sim.nodes.operator.mutants import MUTANTS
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


#: Mutant -> the mistake that uncovers it, and the violations that it may cause.
UNCOVERED_BY = {
    "leads without a session": ("copy_name_to_voter", {"no progress"}),
    "is healthy without a session": ("mix_up_names_of_voters", {"healthy without planning"}),
    "tries dead addresses in turn": ("stop_voter_behind_dead_addresses", {"ended by a stop"}),
    "exits as a member without a report": ("remove_live_node", {"blocked by a removal"}),
    "exits as a worker without a report": ("remove_live_node", {"blocked by a removal"}),
    "awaits no worker after a recovery": ("recover_from_survivor", {"two attempts", "overlap"}),
    "awaits no worker after a restore": ("restore_into_new_cluster", {"two attempts", "overlap"}),
    "loses the attempts of a snapshot": ("restore_into_new_cluster", {"two attempts", "overlap"}),
}
QUICK_MUTANTS = (
    "is healthy without a session",
    "exits as a worker without a report",
)


@pytest.mark.parametrize(
    "name", [name if name in QUICK_MUTANTS else pytest.param(name, marks=pytest.mark.exhaustive) for name in MUTANTS]
)
def test_one_mistake_without_other_faults_uncovers_a_broken_rule(name) -> None:
    mistake, violations = UNCOVERED_BY[name]
    plans = (
        replace(plan_of(seed, faults="", seconds=0, work="operator"), families=(mistake,)) for seed in range(SEEDS)
    )
    with MUTANTS[name]():
        plan, findings = next(((plan, found) for plan in plans if (found := run(plan).findings)), (None, []))
    assert violations & {finding.kind for finding in findings}
    assert run(plan).findings == []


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
