"""Simulated nodes run jobs in every mode under faults, and each mode keeps its promises.

Some tests break a rule on purpose. The simulation must notice this.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.sim.nodes.modes.jobs import FAMILIES
from tests.sim.nodes.modes.mutants import MUTANTS
from tests.sim.nodes.modes.scenes import play
from tests.sim.nodes.modes.workload import PROGRAMS
from tests.sim.nodes.run import plan_of, run

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
#: Virtual time of a simulation. To run 100 simulations of 600 s: `python -m tests.sim --work modes --seeds 100`.
SECONDS = 60.0
#: (seed, family, seconds) that once found a bug -> the bug.
FOUND = {
    (
        105,
        "slices",
        100.0,
    ): "a clock was five minutes ahead for four seconds, and its node skipped five minutes of slots",
    (
        112,
        "slices",
        100.0,
    ): "one of two clocks was five minutes ahead and set the time of the log: no node started a run for five minutes",
}


@pytest.mark.parametrize("family", [*FAMILIES, *PROGRAMS])
def test_each_job_mode_keeps_its_promises(family: str) -> None:
    seed = 1 + [*FAMILIES, *PROGRAMS].index(family)
    result = run(replace(plan_of(seed, seconds=SECONDS, work="modes"), families=(family,)))
    assert result.findings == []
    # A simulation in which little happened would prove nothing.
    assert result.attempts + result.tally["items acknowledged"] + result.tally["holds of locks"] > 3
    assert result.faults > 0


@pytest.mark.parametrize(("seed", "family", "seconds"), FOUND)
def test_seeds_that_once_found_a_bug_find_none(seed: int, family: str, seconds: float) -> None:
    assert run(replace(plan_of(seed, seconds=seconds, work="modes"), families=(family,))).findings == []


def test_all_job_modes_keep_their_promises_together() -> None:
    result = run(plan_of(0, seconds=SECONDS, work="modes"))
    assert result.findings == []
    assert result.attempts > 100


@pytest.mark.usefixtures("any_seed")
@pytest.mark.parametrize("name", MUTANTS)
def test_a_scene_ends_well_unless_its_rule_is_broken(name: str) -> None:
    broken, scene, violation = MUTANTS[name]
    assert play(scene) == set()
    with broken():
        assert violation in play(scene)
